'use strict';
// ask sends a query to the library and returns a promise of the result. It uses
// the embedded WebAssembly build if there is one, and the server otherwise.
const ask = (() => {
  const library = document.getElementById('library');
  if (!library) {
    return async question => {
      const answer = await fetch('/scene', {method: 'POST', headers: {'Content-Type': 'application/json'}, body: JSON.stringify(question)});
      if (!answer.ok && answer.status !== 400) throw new Error(await answer.text());
      return answer.json();
    };
  }
  const ready = new Promise((done, fail) => {
    window.libraryIsReady = done;
    setTimeout(() => start(library).catch(fail)); // let the page render first
  });
  return async question => {
    await ready;
    return new Promise(done => window.askLibrary(JSON.stringify(question), answer => done(JSON.parse(answer))));
  };
})();

async function start(library) {
  const packed = new Blob([unwrap(library.textContent)]).stream();
  const program = await new Response(packed.pipeThrough(new DecompressionStream('gzip'))).arrayBuffer();
  library.remove();
  const go = new Go();
  const {instance} = await WebAssembly.instantiate(program, go.importObject);
  await go.run(instance);
  window.askLibrary = (_, answer) => answer('{"wrong": {"field": "simulator stopped", "want": "a page reload"}}');
}

// unwrap reverses wrap in single.go. Each character is one windows-1252 byte.
function unwrap(text) {
  const high = '\u20ac\x81\u201a\u0192\u201e\u2026\u2020\u2021\u02c6\u2030\u0160\u2039\u0152\x8d\u017d\x8f' +
    '\x90\u2018\u2019\u201c\u201d\u2022\u2013\u2014\u02dc\u2122\u0161\u203a\u0153\x9d\u017e\u0178';
  const bytes = new Uint8Array(text.length);
  let n = 0;
  for (let i = 0; i < text.length; i++) {
    let c = text.charCodeAt(i);
    if (c === 0x5c) c = text.charCodeAt(++i) ^ 0x20;
    else if (c > 0xff) c = 0x80 + high.indexOf(text[i]);
    bytes[n++] = c;
  }
  return bytes.subarray(0, n);
}
