// All machines at once, a cell for each, and what can be done to those that are selected.

import { welcome } from './add.js';
import { $, ask, count, el, events, heading, pauseAfter, prose, section } from './draw.js';
import { nodeTable } from './nodes.js';
import { panels } from './progress.js';
import { CARE, POWER, STAGES, legend, stage } from './status.js';

const GAP = 14;
const HEAD = 18;
const CELL_MAX = 22;
/** As in style.css. */
const PHONE_WIDTH_MAX = 600;
/** A smaller cell has no room for a symbol. */
const SYMBOL_CELL_MIN = 9;
const COLOURS = {
  attention: { of: (all, at) => CARE[all.care[at]], statuses: CARE },
  power: { of: (all, at) => POWER[all.power[at]], statuses: POWER },
  state: { of: (all, at) => stage(all.states[all.state[at]]), statuses: STAGES },
};
const GROUPS = { rack: ['rack', 'racks'], conductor: ['conductor', 'conductors'], group: ['group', 'groups'], state: ['state', 'states'] };
/** With more machines, the table changes only every `READ_EVERY_MS`. */
const FOLLOWED_MAX = 2000;
/** More cells than this take a browser seconds to draw. */
const SHOWN_MAX = 100000;
/** More groups than this make a picture that no browser draws. */
const GROUPS_MAX = 300;
/** The whole fleet is asked for again after so long; changes come at once. */
const READ_EVERY_MS = 15000;
/** For up to `FOLLOWED_MAX` machines. A problem that only a conductor knows, such as a silent BMC, does not come as a change. */
const SMALL_EVERY_MS = 3000;

/** The heading of a group is the filter that selects it. */
const filter = (key, value) => `${key}=${value.replaceAll(' ', '-') || (key === 'conductor' ? 'none' : '')}`;
const tone = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

/** The selector with `find=` before each name. Patterns and host ranges are left alone: names add nodes, and a filter would remove theirs. */
const asSearch = (select) => {
  const terms = select.trim().split(/\s+/);
  const names = terms.filter((term) => !/[=<>]/.test(term));
  if (names.some((name) => /[*[]|^[!,]|,,|,$/.test(name))) return select;
  return terms.map((term) => (term && names.includes(term) ? `find=${term}` : term)).join(' ');
};

export const fleet = ({ root, query }) => {
  const select = query.get('select') ?? '';
  const choice = (name, options) => {
    const chosen = query.get(name) ?? Object.keys(options)[0];
    const change = (event) => {
      const all = new URLSearchParams(query);
      all.set(name, event.target.value);
      nodes.keepChoice();
      location.hash = `#/fleet?${all}`;
    };
    return el('label', {}, `${name} `, el('select', { onchange: change },
      Object.keys(options).map((option) => el('option', { selected: option === chosen }, option))));
  };
  const colour = COLOURS[query.get('colour')] ?? COLOURS.attention;
  const [column, words] = GROUPS[query.get('by')] ?? GROUPS.rack;
  const canvas = el('canvas', { role: 'img', 'aria-label': 'A cell for each machine', onmousemove: point, onclick: go });
  const under = el('p', { class: 'under', role: 'status' });
  const note = el('small', {});
  let all = null;
  let order = [];
  let cells = [];
  let size = 0;
  let width = 0;
  /** Draws the cell of one machine again. */
  let paint = null;
  let read = -Infinity;
  let pause = READ_EVERY_MS;
  let places = new Map();
  const nodes = nodeTable(select, () => { read = -Infinity; });
  // On a phone, the map would push the table off the first screen.
  const isMapOpen = innerWidth > PHONE_WIDTH_MAX || query.has('by') || query.has('colour');
  const content = [
    el('section', {}, el('h2', {}, 'Fleet', note), el('details', { class: 'map', open: isMapOpen }, el('summary', {}, 'Map'),
      el('div', { class: 'controls' }, choice('by', GROUPS), choice('colour', COLOURS), legend(colour.statuses),
        el('a', { href: `#/events?${new URLSearchParams({ select })}` }, 'BMC events')),
      canvas, under)),
    nodes.root];
  const instead = el('div', { class: 'contents' });
  root.replaceChildren(heading('Fleet'), panels, instead, ...content);

  /** Shows this in place of the fleet, or the fleet again. */
  function replace(...shown) {
    instead.replaceChildren(...shown);
    for (const part of content) part.hidden = shown.length > 0;
  }

  /** Groups and the machines in them, by name. */
  function arrange() {
    const groups = new Map();
    const byName = Uint32Array.from(all.name.keys()).sort((a, b) => (all.name[a] < all.name[b] ? -1 : 1));
    for (const at of byName) {
      const group = all[column][at];
      if (!groups.has(group)) groups.set(group, []);
      groups.get(group).push(at);
    }
    order = groups.size > GROUPS_MAX ? [[null, [...byName]]] : [...groups].sort((a, b) => all[words][a[0]].localeCompare(all[words][b[0]], 'en', { numeric: true }));
  }

  function draw() {
    if (!all?.total) return;
    width = canvas.parentElement.clientWidth - 32;
    // The largest cells with which everything is as high as a screen.
    for (size = CELL_MAX; size > 3; size -= 1) {
      const rows = order.reduce((sum, [, members]) => sum + Math.ceil(members.length / Math.floor(width / size)), 0);
      if (rows * size + order.length * (GAP + HEAD) < Math.max(400, innerHeight - 320)) break;
      // With many groups, the headings take most of the height, and smaller cells would save little.
      if (size <= SYMBOL_CELL_MIN && rows * size <= order.length * HEAD) break;
    }
    const across = Math.floor(width / size);
    const heights = order.map(([, members]) => HEAD + Math.ceil(members.length / across) * size + GAP);
    const ratio = devicePixelRatio || 1;
    const height = heights.reduce((sum, one) => sum + one, 0);
    canvas.width = width * ratio;
    canvas.height = height * ratio;
    canvas.style.width = `${width}px`;
    canvas.style.height = `${height}px`;
    const pen = canvas.getContext('2d');
    pen.scale(ratio, ratio);
    const tones = new Map(colour.statuses.map((one) => [one, [tone(`--${one.kind}`), tone(`--${one.kind}-ink`)]]));
    const ink = tone('--soft');
    const [xs, ys] = [new Uint32Array(all.name.length), new Uint32Array(all.name.length)];
    paint = (at) => {
      const status = colour.of(all, at);
      [pen.fillStyle] = tones.get(status);
      pen.fillRect(xs[at], ys[at], size - 1, size - 1);
      if (!status.symbol || size < SYMBOL_CELL_MIN) return;
      [, pen.fillStyle] = tones.get(status);
      pen.fillText(status.symbol, xs[at] + (size - 1) / 2, ys[at] + size / 2);
    };
    cells = [];
    let top = 0;
    order.forEach(([group, members], number) => {
      Object.assign(pen, { fillStyle: ink, font: '12px system-ui, sans-serif', textAlign: 'left', textBaseline: 'alphabetic' });
      pen.fillText(`${group === null ? `all, because there are more than ${GROUPS_MAX} ${words}` : filter(column, all[words][group])} · ${count(members.length)}`, 0, top + 12);
      Object.assign(pen, { font: `bold ${Math.ceil(size * 0.7)}px system-ui, sans-serif`, textAlign: 'center', textBaseline: 'middle' });
      members.forEach((at, place) => {
        xs[at] = (place % across) * size;
        ys[at] = top + HEAD + Math.floor(place / across) * size;
        paint(at);
      });
      cells.push({ top: top + HEAD, nodes: members, across });
      top += heights[number];
    });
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
      `${all.name[at]} · ${all.states[all.state[at]]} · power ${POWER[all.power[at]].word} · ${CARE[all.care[at]].word} · ${all.conductors[all.conductor[at]] || 'no conductor'}`;
  }
  function go(event) {
    const at = find(event);
    if (at === undefined) return;
    const place = `#/node/${encodeURIComponent(all.name[at])}`;
    if (event.ctrlKey || event.metaKey) window.open(place); else location.hash = place;
  }

  // Changes as they happen. Each draws only its cell, so its cost does not depend on the size of the fleet.
  const changes = new AbortController();
  events('/admin/v1/watch', 'node', changes.signal, (changed) => {
    const at = places.get(changed.name ?? changed.uuid);
    // A small fleet is read again at the next refresh, for new nodes and for the details.
    if (all?.total <= FOLLOWED_MAX && read < Infinity) read = -Infinity;
    if (at === undefined) return;
    const state = all.states.indexOf(changed.provision_state);
    all.state[at] = state < 0 ? all.states.push(changed.provision_state) - 1 : state;
    all.power[at] = { 'power on': 2, 'power off': 1 }[changed.power_state] ?? 0;
    all.care[at] = changed.care;
    paint(at);
  });
  const resized = new ResizeObserver(() => {
    if (canvas.parentElement.clientWidth - 32 !== width) draw();
  });
  resized.observe(root);

  async function refresh() {
    if (performance.now() - read < pause) return;
    const began = performance.now();
    read = began;
    try {
      all = await ask(`/admin/v1/fleet?${new URLSearchParams({ select, limit: SHOWN_MAX })}`);
      pause = pauseAfter(began, all.total <= FOLLOWED_MAX ? SMALL_EVERY_MS : READ_EVERY_MS);
    } catch (error) {
      read = -Infinity;
      // What was typed is wrong, and the conductor is well.
      if (error.status !== 400 && error.status !== 404) throw error;
      // Only at first: a view of a node that is then removed must not turn into one of similar nodes.
      if (error.status === 404 && !all && !changes.signal.aborted && asSearch(select) !== select) {
        location.replace(`#/fleet?${new URLSearchParams({ ...Object.fromEntries(query), select: asSearch(select) })}`);
        return;
      }
      replace(section('Fleet', null, el('p', { class: 'none' }, prose(error.message))));
      read = Infinity;
      return;
    }
    if (all.total === 0) replace(welcome()); else replace();
    places = new Map(all.name.map((name, at) => [name, at]));
    note.textContent = select ? `${count(all.matching)} of ${count(all.total)} nodes match ${select}${all.warning ? `; ${all.warning}` : ''}` : `${count(all.total)} nodes`;
    if (all.matching > all.name.length) note.append(`; this view has only ${count(all.name.length)} of them. Search to narrow it, such as rack=NAME`);
    arrange();
    nodes.show(all);
    draw();
    await nodes.readDetails();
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
