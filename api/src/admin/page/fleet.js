// All machines at once, a cell for each, and what can be done to those that are selected.

import { ACTIONS, run } from './bulk.js';
import { $, ask, count, el, events, heading, node, section, table } from './draw.js';

const GAP = 14;
const HEAD = 18;
const CELL_MAX = 22;
const POWER = ['unknown', 'off', 'on'];
const CARE = ['OK', 'busy', 'in maintenance', 'needs attention'];
const COLOURS = {
  attention: { of: (all, at) => all.care[at], words: () => CARE, tones: ['--fine', '--accent', '--warn', '--bad'] },
  power: { of: (all, at) => all.power[at], words: () => POWER, tones: ['--unknown', '--off', '--on'] },
  state: { of: (all, at) => all.state[at], words: (all) => all.states, tones: null },
};
const GROUPS = { rack: ['rack', 'racks'], conductor: ['conductor', 'conductors'], group: ['group', 'groups'], state: ['state', 'states'] };
/** What the table says of a machine. */
const COLUMNS = [
  ['Node', (all, at) => all.name[at]],
  ['State', (all, at) => all.states[all.state[at]]],
  ['Power', (all, at) => POWER[all.power[at]]],
  ['Attention', (all, at) => CARE[all.care[at]]],
  ['Rack', (all, at) => all.racks[all.rack[at]]],
  ['Conductor', (all, at) => all.conductors[all.conductor[at]] || 'none'],
  ['Group', (all, at) => all.groups[all.group[at]] || '–'],
];
const ROWS_MAX = 200;
/** With more machines, the table is sorted anew only when all are read again. */
const FOLLOWED_MAX = 2000;
/** More groups than this make a picture that no browser draws. */
const GROUPS_MAX = 300;
/** The whole fleet is asked for again after so long; changes come at once. */
const READ_EVERY_MS = 15000;

/** The heading of a group is the filter that selects it. */
const filter = (key, value) => `${key}=${value.replaceAll(' ', '-') || (key === 'conductor' ? 'none' : '')}`;
const tone = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const hue = (at) => `hsl(${(at * 137 + 40) % 360} 45% 55%)`;

export const fleet = ({ root, query }) => {
  const select = query.get('select') ?? '';
  const choice = (name, options) => {
    const chosen = query.get(name) ?? Object.keys(options)[0];
    const change = (event) => {
      const all = new URLSearchParams(query);
      all.set(name, event.target.value);
      location.hash = `#/fleet?${all}`;
    };
    return el('label', {}, `${name} `, el('select', { onchange: change },
      Object.keys(options).map((option) => el('option', { selected: option === chosen }, option))));
  };
  const colour = COLOURS[query.get('colour')] ?? COLOURS.attention;
  const [column, words] = GROUPS[query.get('by')] ?? GROUPS.rack;
  const canvas = el('canvas', { role: 'img', 'aria-label': 'A cell for each machine', onmousemove: point, onclick: go });
  const under = el('p', { class: 'under', role: 'status' });
  const legend = el('p', { class: 'legend' });
  const note = el('small', {});
  const progress = el('p', { class: 'under', role: 'status' });
  const listed = el('div', {});
  let all = null;
  let order = [];
  let cells = [];
  let size = 0;
  let read = -Infinity;
  let places = new Map();
  let [by, down] = [0, false];

  const button = (action) => el('button', {
    type: 'button',
    class: action.isEmergency && 'danger',
    onclick: async () => {
      await run(action, select, (text) => { progress.textContent = text; });
      read = -Infinity;
    },
  }, action.title);
  const buttons = el('div', { class: 'actions' },
    select ? ACTIONS.map(button) : 'For bulk actions, enter a selector in the search field, such as node[01-40], rack=r12 or state=available.');
  root.replaceChildren(
    heading('Fleet'),
    el('section', {}, el('h2', {}, 'Fleet', note), el('div', { class: 'controls' }, choice('by', GROUPS), choice('colour', COLOURS), legend),
      canvas, under),
    section(select ? 'Selected nodes' : 'Nodes', null, buttons, progress, listed));

  /** Groups and the machines in them, by name. */
  function arrange() {
    const groups = new Map();
    const byName = Uint32Array.from(all.name.keys()).sort((a, b) => (all.name[a] < all.name[b] ? -1 : 1));
    for (const at of byName) {
      const group = all[column][at];
      if (!groups.has(group)) groups.set(group, []);
      groups.get(group).push(at);
    }
    if (groups.size > GROUPS_MAX) groups.clear();
    order = groups.size === 0 ? [[null, [...byName]]] : [...groups].sort((a, b) => all[words][a[0]].localeCompare(all[words][b[0]]));
  }

  function draw() {
    if (!all) return;
    const width = canvas.parentElement.clientWidth - 32;
    // The largest cells with which everything is as high as a screen.
    for (size = CELL_MAX; size > 3; size -= 1) {
      const rows = order.reduce((sum, [, nodes]) => sum + Math.ceil(nodes.length / Math.floor(width / size)), 0);
      if (rows * size + order.length * (GAP + HEAD) < Math.max(400, innerHeight - 320)) break;
    }
    const across = Math.floor(width / size);
    const heights = order.map(([, nodes]) => HEAD + Math.ceil(nodes.length / across) * size + GAP);
    const ratio = devicePixelRatio || 1;
    const height = heights.reduce((sum, one) => sum + one, 0);
    canvas.width = width * ratio;
    canvas.height = height * ratio;
    canvas.style.width = `${width}px`;
    canvas.style.height = `${height}px`;
    const pen = canvas.getContext('2d');
    pen.scale(ratio, ratio);
    pen.font = '12px system-ui, sans-serif';
    const tones = colour.tones?.map(tone);
    const ink = tone('--soft');
    cells = [];
    let top = 0;
    order.forEach(([group, nodes], number) => {
      pen.fillStyle = ink;
      pen.fillText(`${group === null ? 'too many groups' : filter(column, all[words][group])} · ${count(nodes.length)}`, 0, top + 12);
      nodes.forEach((at, place) => {
        const x = (place % across) * size;
        const y = top + HEAD + Math.floor(place / across) * size;
        const value = colour.of(all, at);
        pen.fillStyle = tones ? tones[value] : hue(value);
        pen.fillRect(x, y, size - 1, size - 1);
      });
      cells.push({ top: top + HEAD, nodes, across });
      top += heights[number];
    });
    const shown = colour.words(all);
    legend.replaceChildren(...shown.flatMap((word, at) => {
      const box = el('i', { class: 'box' });
      box.style.background = tones ? tones[at] : hue(at);
      return [box, `${word} `];
    }));
  }

  /** The first machines in the order of a column, which a click on its head chooses. */
  function list() {
    const [, value] = COLUMNS[by];
    const values = all.name.map((_, at) => value(all, at));
    const before = (a, b) => (values[a] === values[b] ? all.name[a] < all.name[b] : (values[a] < values[b]) !== down);
    const first = [...all.name.keys()].sort((a, b) => (before(a, b) ? -1 : 1)).slice(0, ROWS_MAX);
    const head = COLUMNS.map(([title], number) => [el('button', {
      type: 'button',
      onclick: () => {
        down = by === number && !down;
        by = number;
        list();
      },
    }, title, by === number && (down ? ' ↓' : ' ↑'))]);
    const more = all.name.length - first.length;
    listed.replaceChildren(
      table(head, first.map((at) => COLUMNS.map(([, text], number) => (number ? text(all, at) : node(text(all, at))))), 'No node is enrolled.'),
      more > 0 ? el('p', { class: 'none' }, `and ${count(more)} more`) : '');
  }

  function follow() {
    if (all.name.length <= FOLLOWED_MAX && !listed.contains(document.activeElement)) list();
  }

  function find(event) {
    const { left, top } = canvas.getBoundingClientRect();
    const [x, y] = [event.clientX - left, event.clientY - top];
    const group = cells.findLast((one) => y >= one.top);
    const place = group && Math.floor((y - group.top) / size) * group.across + Math.floor(x / size);
    return x < (group?.across ?? 0) * size ? group?.nodes[place] : undefined;
  }
  function point(event) {
    const at = find(event);
    under.textContent = at === undefined ? '' :
      `${all.name[at]} · ${all.states[all.state[at]]} · power ${POWER[all.power[at]]} · ${all.conductors[all.conductor[at]] || 'no conductor'}`;
  }
  function go(event) {
    const at = find(event);
    if (at === undefined) return;
    const place = `#/node/${encodeURIComponent(all.name[at])}`;
    if (event.ctrlKey || event.metaKey) window.open(place); else location.hash = place;
  }

  // Changes as they happen; a picture of a hundred thousand cells is drawn at most ten times a second.
  const changes = new AbortController();
  let drawing = null;
  events('/admin/v1/watch', 'node', changes.signal, (changed) => {
    const at = places.get(changed.name ?? changed.uuid);
    if (at === undefined) return;
    const state = all.states.indexOf(changed.provision_state);
    all.state[at] = state < 0 ? all.states.push(changed.provision_state) - 1 : state;
    all.power[at] = { 'power on': 2, 'power off': 1 }[changed.power_state] ?? 0;
    all.care[at] = changed.care;
    drawing ??= setTimeout(() => { drawing = null; draw(); follow(); }, 100);
  });
  const resized = new ResizeObserver(() => draw());
  resized.observe(root);

  async function refresh() {
    if (performance.now() - read < READ_EVERY_MS) return;
    try {
      all = await ask(`/admin/v1/fleet?${new URLSearchParams({ select })}`);
    } catch (error) {
      // What was typed is wrong, and the conductor is well.
      if (error.status !== 400 && error.status !== 404) throw error;
      buttons.replaceChildren(error.message);
      read = Infinity;
      return;
    }
    read = performance.now();
    places = new Map(all.name.map((name, at) => [name, at]));
    note.textContent = select ? `${count(all.name.length)} of ${count(all.total)} nodes match ${select}${all.warning ? `; ${all.warning}` : ''}` : `${count(all.total)} nodes`;
    arrange();
    list();
    draw();
  }

  return {
    refresh,
    close() {
      changes.abort();
      resized.disconnect();
      $('select').blur();
    },
  };
};
