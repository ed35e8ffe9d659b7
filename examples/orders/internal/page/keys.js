'use strict';
// Drives the retry demo. The library keeps no state, so each query replays all
// steps.
(() => {
  const form = document.getElementById('send'), rows = document.getElementById('exchanges');
  const send = (user, body) => ({do: 'send', user, body});
  let steps = [send('u1001', 'one'), send('u1001', 'turned'), send('u1001', 'two'), send('u1002', 'one')], answered = steps;

  // el creates an element. String children are inserted as text, never as HTML.
  function el(name, ...inside) {
    const e = document.createElement(name);
    e.append(...inside);
    return e;
  }

  function row(e) {
    return el('tr',
      el('td', el('b', e.user), ' ', el('code', e.sent)),
      el('td', el('code', e.store)),
      el('td', el('b', e.status), e.draft === e.status ? ' ' : ` (${e.draft} in the IETF draft) `, e.answer, el('small', e.headers)),
      el('td', e.ran ? 'yes' : 'no'));
  }

  function apart(text) {
    const cell = el('td', text), line = el('tr', cell);
    cell.colSpan = 4;
    line.className = 'apart';
    return line;
  }

  const refused = apart('');

  async function show() {
    const asked = steps; // steps may change while the query is in flight
    const {keys, wrong} = await ask({keys: {steps: asked}});
    if (!keys) {
      if (steps === asked) steps = answered;
      refused.firstChild.textContent = 'Expected ' + wrong.want;
      rows.append(refused); // moves the row if it is already present
      return;
    }
    answered = asked;
    const left = [...keys.exchanges];
    rows.replaceChildren(...asked.map(s => s.do === 'send' ? row(left.shift()) : apart(s.do === 'wait' ? s.text : `Starting with ${form.there.selectedOptions[0].text}.`)));
    document.getElementById('records').replaceChildren(...keys.records.map(r => el('p',
      el('code', el('b', r.key)), ` is ${r.state}, attempt ${r.attempt}, `, r.lease && `lease expires in ${r.lease}, `, `retained for ${r.kept}, fingerprint `, el('code', r.fingerprint))));
    form.hidden = false;
  }

  form.addEventListener('submit', event => {
    event.preventDefault();
    steps = [...steps, send(form.user.value, form.body.value)];
    show();
  });
  form.there.addEventListener('change', () => {
    steps = form.there.value ? [{do: form.there.value}] : [];
    steps.push(send(form.user.value, form.body.value));
    show();
  });
  form.addEventListener('click', event => {
    const seconds = Number(event.target.dataset.later);
    if (!seconds) return;
    steps = [...steps, {do: 'wait', seconds, text: event.target.textContent}, send(form.user.value, form.body.value)];
    show();
  });
  if (window.WebAssembly && window.DecompressionStream) show().catch(() => {}); // on failure, keep the prerendered rows
})();
