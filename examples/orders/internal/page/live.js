'use strict';
// Drives the live demo: sends user actions to the shop and polls its state
// every second.
(() => {
  const $ = id => document.getElementById(id);
  const live = $('live'), user = 'u' + Math.floor(Math.random() * 9000 + 1000);
  let key, orders = 0, since;

  function el(name, properties, ...inside) {
    const e = Object.assign(document.createElement(name), properties);
    e.append(...inside);
    return e;
  }

  async function post(path, what) {
    const body = JSON.stringify(what);
    $('curl').textContent = `curl -H 'Content-Type: application/json' -d '${body}' ${location.origin}/demo/${path}`;
    const answer = await fetch('/demo/' + path, {method: 'POST', headers: {'Content-Type': 'application/json'}, body});
    if (!answer.ok) $('curl').textContent = await answer.text();
    look();
  }

  // Disable a button until its response arrives, the simplest defense against
  // double clicks.
  live.addEventListener('click', async event => {
    const button = event.target.closest('button');
    if (!button) return;
    const {order, node, stop, kill} = button.dataset;
    button.disabled = true;
    try {
      if (order) {
        if (order === 'new' || !key) key = `page-${++orders}`;
        await post('orders', {
          user, key: order === 'nokey' ? '' : key, quantity: order === 'other' ? 2 : 1,
          times: {hundred: 100, nokey: 2}[order] || 1,
        });
      } else if (node) await post('node', {node: Number(node)});
      else if (stop) await post('instance', {name: stop, do: 'stop'});
      else if (kill) await post('instance', {name: kill, do: 'kill'});
      else if (key) await post('forget', {user, key});
    } catch { /* look() reports the outage */ }
    button.disabled = false;
  });

  const button = (text, label, data) => {
    const b = el('button', {type: 'button'}, text);
    b.setAttribute('aria-label', label);
    Object.assign(b.dataset, data);
    return b;
  };

  function draw(state) {
    const many = (n, one, more) => [el('b', {}, n), ` ${n === 1 ? one : more}`];
    $('counts').replaceChildren(...many(state.orders, 'order', 'orders'), ', ', ...many(state.stock, 'item left', 'items left'), ', ', ...many(state.charges, 'payment', 'payments'));
    update($('nodes'), state.nodes.map((n, i) => {
      const says = n.votes ? 'up' : n.wait ? `quarantined for ${Math.ceil(n.wait)} s` : n.up ? 'cannot vote' : 'down';
      return [n.up, `n${i + 1} ${says}`, [n.up ? ['kill', `kill node ${i + 1}`, {node: i + 1}] : ['restart empty', `restart node ${i + 1}`, {node: i + 1}]]];
    }));
    update($('instances'), ['a', 'b', 'c'].map(name => {
      const runs = state.instances.includes(name);
      return [runs, `instance ${name}${runs ? '' : ' restarting'}`, runs ? [['pause 5 s', `pause instance ${name} for 5 seconds`, {stop: name}], ['kill', `kill instance ${name}`, {kill: name}]] : []];
    }));
    const rows = state.runs.flatMap(run => {
      const title = el('tr', {className: 'apart'}, el('td', {colSpan: 7}, run.title));
      return [title, ...run.paths.map(path => {
        const cells = [0, 1, 2, 3, 4].map(i => el('td', {className: i === path.layers.length - 1 ? 'end' : 'past'}, path.layers[i] || ''));
        const row = el('tr', {}, el('td', {}, path.times > 1 ? `${path.times} \u00d7` : ''), ...cells, el('td', {}, path.status));
        // Narrow screens label each cell instead of showing the header.
        for (const th of $('runs').tHead.rows[0].cells) row.cells[th.cellIndex].dataset.label = th.textContent;
        return row;
      })];
    });
    $('runs').tBodies[0].replaceChildren(...rows);
    $('runs').hidden = $('paths').hidden = !rows.length;
  }

  // update rebuilds parent only if its content has changed, to preserve
  // keyboard focus.
  function update(parent, things) {
    const now = JSON.stringify(things);
    if (parent.dataset.now === now) return;
    parent.dataset.now = now;
    parent.replaceChildren(...things.map(([on, text, buttons]) =>
      el('span', {className: on ? 'thing' : 'thing off'}, text, ...buttons.map(b => button(...b)))));
  }

  // Each button reruns its row's experiments in temporary schemas.
  $('layers').addEventListener('click', async event => {
    const {without} = event.target.dataset;
    if (!without) return;
    const all = $('layers').querySelectorAll('button'), row = event.target.closest('tr');
    all.forEach(b => b.disabled = true);
    event.target.textContent = 'running';
    event.target.nextSibling?.remove(); // clear the previous error
    try {
      const answer = await fetch('/demo/layers', {method: 'POST', headers: {'Content-Type': 'application/json'}, body: JSON.stringify({without})});
      if (!answer.ok) throw new Error(await answer.text());
      (await answer.json()).cells.forEach((cell, i) => {
        row.cells[i + 1].className = cell.harm ? 'harm' : '';
        row.cells[i + 1].replaceChildren(cell.text, cell.note ? el('small', {}, cell.note) : '');
      });
      event.target.textContent = 'rerun';
    } catch (error) {
      event.target.textContent = 'run';
      event.target.after(el('small', {}, error.message));
    }
    all.forEach(b => b.disabled = false);
  });

  let looking = false;
  async function look() {
    if (looking) return;
    looking = true;
    try {
      const answer = await fetch('/demo/state');
      if (!answer.ok) throw new Error(answer.status);
      draw(await answer.json());
      since = null;
    } catch {
      since = since || new Date();
      $('counts').textContent = `The shop has not responded since ${since.toLocaleTimeString()}.`;
    }
    live.classList.toggle('gone', Boolean(since));
    looking = false;
  }
  look();
  setInterval(look, 1000);
})();
