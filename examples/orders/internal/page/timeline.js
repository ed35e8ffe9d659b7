'use strict';
// Drives the timeline: turns user input into queries and renders the results.
(() => {
  const $ = id => document.getElementById(id);
  const picture = $('picture'), figure = picture.parentElement, switches = $('switches');
  const drawn = document.createElement('div'), grips = new Map(), nodes = [];
  const took = window.took = []; // latency of each query, in ms
  let scene, next, busy = false, drag, width, address;

  // show runs one query at a time. Of the queries that arrive meanwhile, it
  // keeps only the newest.
  async function show(question) {
    next = question;
    if (busy) return;
    busy = true;
    picture.dataset.idle = false;
    while (next) {
      const now = next;
      next = null;
      const before = performance.now();
      try {
        width = picture.clientWidth;
        const answer = await ask({scene: {width, ...now}});
        if (answer.scene) draw(answer.scene);
        else tell(answer.wrong.field + ': want ' + answer.wrong.want);
      } catch (error) {
        tell(`Could not update the timeline: ${error.message}`);
      }
      took.push(performance.now() - before);
    }
    busy = false;
    if (scene && picture.clientWidth !== width) change(); // resized during the query
    else picture.dataset.idle = true;
  }

  const change = more => show({settings: scene.settings, ...more});

  function draw(s) {
    const first = !scene;
    scene = s;
    if (first) {
      picture.replaceChildren(drawn);
      switches.hidden = $('take').hidden = false;
    }
    const p = s.picture;
    drawn.innerHTML = p.svg;
    const heights = `--redis: ${p.groups[0]}px; --shop: ${p.groups[1]}px`;
    if (figure.dataset.heights !== heights) figure.style.cssText = figure.dataset.heights = heights;
    if ($('headline').textContent !== s.headline) $('headline').textContent = s.headline;
    if ($('why').textContent !== s.why) $('why').textContent = s.why;
    $('headline').dataset.kind = s.kind;
    for (const input of switches.elements) {
      if (input.type === 'checkbox') input.checked = s.settings[input.name];
      if (input.type === 'radio') input.checked = String(s.settings[input.name]) === input.value;
    }
    for (const story of document.querySelectorAll('[data-link]')) story.setAttribute('aria-pressed', story.dataset.link === s.link);
    place(p);
    if (s.corrected) tell(s.corrected);
    picture.dataset.link = s.link;
    clearTimeout(address); // debounce, because browsers rate-limit URL updates
    address = setTimeout(() => history.replaceState(null, '', '#' + s.link), 400);
  }

  // place positions the handles. It reuses their elements to preserve focus and
  // pointer capture.
  function place(p) {
    const names = new Set(p.handles.map(h => h.name));
    for (const [name, grip] of grips) if (!names.has(name)) { grip.remove(); grips.delete(name); }
    for (const h of p.handles) {
      let grip = grips.get(h.name);
      if (!grip) {
        grip = document.createElement('div');
        grip.tabIndex = 0;
        grip.setAttribute('role', 'slider');
        grip.setAttribute('aria-label', h.label);
        grip.dataset.name = h.name;
        grips.set(h.name, grip);
        picture.append(grip);
      }
      grip.className = 'grip ' + h.class;
      grip.style.transform = `translate(${h.x}px, ${h.y}px)`;
      for (const [name, value] of [['valuemin', h.least], ['valuemax', h.most], ['valuenow', h.value], ['valuetext', h.says]]) {
        grip.setAttribute('aria-' + name, value);
      }
    }
    while (nodes.length > p.lanes.length) nodes.pop().remove();
    p.lanes.forEach((lane, i) => {
      if (!nodes[i]) {
        nodes[i] = document.createElement('button');
        nodes[i].type = 'button';
        nodes[i].className = 'node';
        nodes[i].dataset.node = lane.node;
        picture.prepend(nodes[i]);
      }
      nodes[i].style.top = lane.y + 'px';
      nodes[i].setAttribute('aria-label', lane.says);
    });
  }

  const handle = name => scene.picture.handles.find(h => h.name === name);

  // nearest returns the handle closest to the pointer, since hit areas can
  // overlap.
  function nearest(event) {
    const box = picture.getBoundingClientRect(), x = event.clientX - box.left, y = event.clientY - box.top;
    const far = h => Math.hypot(h.x - x, h.y - y);
    return scene.picture.handles.reduce((a, b) => far(b) < far(a) ? b : a);
  }

  picture.addEventListener('pointerdown', event => {
    if (!event.target.classList.contains('grip') || event.button) return;
    const h = nearest(event), grip = grips.get(h.name);
    event.preventDefault();
    grip.focus();
    grip.setPointerCapture(event.pointerId);
    grip.classList.add('held');
    drag = {h, grip, from: event.clientX, settings: scene.settings, span: scene.picture.span, perSecond: scene.picture.perSecond};
  });
  picture.addEventListener('pointermove', event => {
    if (!drag) return;
    const value = drag.h.value + (event.clientX - drag.from) / drag.perSecond;
    show({settings: drag.settings, turn: {[drag.h.name]: value}, span: drag.span});
  });
  const drop = () => {
    if (!drag) return;
    drag.grip.classList.remove('held');
    drag = null;
    if (next) delete next.span;
    else change();
  };
  picture.addEventListener('pointerup', drop);
  picture.addEventListener('pointercancel', drop);

  picture.addEventListener('keydown', event => {
    const name = event.target.dataset.name;
    if (!name) return;
    const h = handle(name), step = event.shiftKey ? 1 : 0.1;
    const to = {
      ArrowRight: h.value + step, ArrowUp: h.value + step, ArrowLeft: h.value - step, ArrowDown: h.value - step,
      PageUp: h.value + 1, PageDown: h.value - 1, Home: h.least, End: h.most,
    }[event.key];
    if (to === undefined) return;
    event.preventDefault();
    change({turn: {[name]: to}});
  });

  picture.addEventListener('click', event => {
    const node = event.target.dataset.node;
    if (!node) return;
    const p = scene.picture, x = event.clientX - picture.getBoundingClientRect().left;
    // A key press or a click on the label has no position in time; 0 selects
    // the default.
    const at = event.detail && x > p.left ? (x - p.left) / p.perSecond : 0;
    change({press: {node: Number(node), at}});
  });

  switches.addEventListener('change', event => {
    const {name, type, value, checked} = event.target;
    change({settings: {...scene.settings, [name]: type === 'checkbox' ? checked : name === 'nodes' ? Number(value) : value}});
  });
  switches.addEventListener('submit', event => event.preventDefault());
  document.querySelector('.stories').addEventListener('click', event => {
    if (event.target.dataset.link) show({link: event.target.dataset.link});
  });

  let silence;
  function tell(text) {
    $('told').textContent = text;
    clearTimeout(silence);
    silence = setTimeout(() => $('told').textContent = '', 8000);
  }

  async function copy(text, said) {
    try {
      await navigator.clipboard.writeText(text);
      tell(said);
    } catch {
      prompt('Copy this:', text);
    }
  }
  $('copylink').addEventListener('click', () => copy(location.href.split('#')[0] + '#' + scene.link, 'Link copied.'));
  $('copytest').addEventListener('click', () => copy(scene.script, 'Copied. Save it to FILE, then: go test ./test/sim -run TestScript -sim.script FILE -v'));

  const begin = () => show({link: location.hash.slice(1)});
  addEventListener('hashchange', begin);
  new ResizeObserver(() => { if (scene && picture.clientWidth !== width) change(); }).observe(picture);
  if (window.WebAssembly && window.DecompressionStream) begin();
})();
