// The table of machines, with check boxes that choose the machines for the bulk actions.

import { ACTIONS, classes, run, selector, setRack } from './bulk.js';
import { DEPLOY } from './deploy.js';
import { disks, imageOnDisk, loadDetails, memory } from './details.js';
import { count, drawer, el, fleetLink, machines, menu, node, section, table } from './draw.js';
import { lastKnown, perishable } from './freshness.js';
import { CARE, POWER, marked } from './status.js';

/** Details are read only for these rows, so their cost does not depend on the size of the fleet. */
const ROWS_MAX = 200;
const NOT_FOUND = 'No node matches. An IP address must be whole. A MAC address needs its last 4 digits with their colon, or any 6 in a row.';

const attention = (care, details) => (care === 3 && details?.problems.length > 0
  ? el('span', { class: 'problem', title: details.attention.find((one) => one.error)?.error }, marked(CARE[care], details.problems.join(', ')))
  : marked(CARE[care], perishable(CARE[care].word)));

const address = (all, at) => all.address[at] ?? (all.silentSet.has(at) ? 'not reported' : '–');

/** `key` sorts the whole fleet, and is also the text unless there is a `cell`. A column without `key` needs the details. */
const COLUMNS = [
  { title: 'Node', kind: 'long', key: (all, at) => all.name[at], cell: (all, at) => node(all.name[at]) },
  { title: 'Attention', kind: 'attention', key: (all, at) => -all.care[at], cell: (all, at, details) => attention(all.care[at], details) },
  { title: 'State', key: (all, at) => all.states[all.state[at]] },
  { title: 'Power', key: (all, at) => POWER[all.power[at]].word, cell: (all, at) => lastKnown(POWER[all.power[at]].word) },
  { title: 'Address', key: address, isShown: (all) => all.silent.length > 0 || all.address.some(Boolean) },
  { title: 'Rack', key: (all, at) => all.racks[all.rack[at]] },
  { title: 'Model', detail: (one) => one.model, kind: 'long model' },
  { title: 'CPUs', detail: (one) => one.cpus && count(one.cpus), kind: 'number' },
  { title: 'Memory', detail: memory, kind: 'number' },
  { title: 'Disks', detail: disks, kind: 'disks' },
  { title: 'Image', detail: imageOnDisk, kind: 'long' },
  { title: 'Conductor', kind: 'long', key: (all, at) => all.conductors[all.conductor[at]] || 'none' },
  { title: 'Group', key: (all, at) => all.groups[all.group[at]] || '–', isShown: (all) => all.groups.some(Boolean) },
];

const isDaily = (action) => action.role === 'power' && !action.destroys;

/** The choice that the next table takes over. */
let kept = [];

/** `select` is the selector of the view. `onChange` is called after an action. */
export const nodeTable = (select, onChange) => {
  const chosen = new Set(kept);
  kept = [];
  /** All chosen machines have left the view. The actions must not silently apply to the whole view then. */
  let isLost = false;
  const rows = el('div', { class: 'nodes' });
  const scope = el('span', { role: 'status' });
  const draw = drawer();
  let all = null;
  let details = new Map();
  let shown = [];
  // The entry in the browser's history has the order, so that Back restores it.
  let by = COLUMNS.find(({ title }) => title === history.state?.by) ?? COLUMNS[0];
  let down = Boolean(history.state?.down);
  /** The name in the row that was clicked last, where a range begins. */
  let anchor = null;

  const target = () => (chosen.size > 0 ? selector([...chosen]) : !isLost && select);
  const button = (title, kind, act) => el('button', { type: 'button', class: kind, disabled: true, onclick: () => act().then(onChange) }, title);
  const bulk = (action) => button(action.title, classes(action), () => run(action, target(), chosen));
  const daily = [DEPLOY, ...ACTIONS.filter(isDaily)].map(bulk);
  const rare = [...ACTIONS.filter((one) => !isDaily(one)).map(bulk), button('Set rack', 'for-admin', () => setRack(target(), chosen))];
  const buttons = [...daily, ...rare];
  const toolbar = el('div', { class: 'actions bulk for-power' }, daily, menu('for-power', rare));

  const choose = (names, isChosen) => {
    for (const name of names) if (isChosen) chosen.add(name); else chosen.delete(name);
    isLost = false;
    showChoice();
  };
  const clear = el('button', { type: 'button', class: 'link', hidden: true, onclick: () => choose([...chosen], false) }, 'Clear');
  const everything = el('a', { href: fleetLink('*'), hidden: true });
  const header = el('input', { type: 'checkbox', id: 'choose-all', 'aria-label': 'Select all rows', onclick: () => choose(shown, header.checked) });
  const box = (name) => el('input', {
    type: 'checkbox', id: `choose:${name}`, value: name, 'aria-label': `Select ${name}`,
    onclick: (event) => {
      const ends = [name, event.shiftKey && shown.includes(anchor) ? anchor : name].map((one) => shown.indexOf(one));
      anchor = name;
      choose(shown.slice(Math.min(...ends), Math.max(...ends) + 1), event.target.checked);
    },
  });

  function showChoice() {
    for (const input of rows.querySelectorAll('tbody input')) input.checked = chosen.has(input.value);
    header.checked = shown.every((name) => chosen.has(name));
    header.indeterminate = !header.checked && chosen.size > 0;
    for (const one of buttons) one.disabled = !target() || all.name.length === 0;
    clear.hidden = chosen.size === 0 && !isLost;
    everything.hidden = Boolean(select) || all.name.length <= shown.length;
    everything.textContent = `Select all ${count(all.matching)}`;
    if (chosen.size > 0) scope.textContent = `${machines(chosen.size)} selected`;
    else if (isLost) scope.textContent = 'the selected machines have left this view';
    else scope.textContent = select ? `actions apply to ${machines(all.matching)} matching ${select}` : 'select machines for an action; shift-click selects a range';
  }

  const head = (column) => {
    const sort = () => {
      down = by === column && !down;
      by = column;
      history.replaceState({ by: by.title, down }, '');
      list();
      onChange();
    };
    return [column.key ? el('button', { type: 'button', id: `sort:${column.title}`, onclick: sort }, column.title, by === column && (down ? ' ↓' : ' ↑')) : column.title, column.kind];
  };

  /** Draws the first machines in the order of a column, which a click on its head chooses. */
  function list() {
    const keys = all.name.map((_, at) => by.key(all, at));
    const before = (a, b) => (keys[a] === keys[b] ? all.name[a] < all.name[b] : (keys[a] < keys[b]) !== down);
    const first = [...all.name.keys()].sort((a, b) => (before(a, b) ? -1 : 1)).slice(0, ROWS_MAX);
    shown = first.map((at) => all.name[at]);
    const columns = COLUMNS.filter((one) => one.isShown?.(all) ?? true);
    const cells = (at) => {
      const known = details.get(all.name[at]);
      return [box(all.name[at]), ...columns.map(({ key, cell = key, detail }) => (detail ? (known && detail(known)) || '–' : cell(all, at, known)))];
    };
    const more = all.matching - first.length;
    draw([by.title, down, more, [...details], first.map((at) => columns.map((one) => one.key?.(all, at)))], () => {
      // The table changes while machines are deployed, which must not move the focus or the columns.
      const [focused, left] = [rows.contains(document.activeElement) && document.activeElement.id, rows.firstChild?.scrollLeft];
      rows.replaceChildren(table([[header, 'choice for-power'], ...columns.map(head)], first.map(cells), select.includes('find=') ? NOT_FOUND : 'No node matches.'),
        more > 0 ? el('p', { class: 'none' }, `and ${count(more)} more`) : '');
      rows.firstChild.scrollLeft = left;
      if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
    });
    showChoice();
  }

  return {
    root: section('Nodes', el('span', { class: 'for-power' }, scope, ' ', clear, ' ', everything), toolbar, rows),
    show(fleet) {
      if (fleet !== all) {
        fleet.silentSet = new Set(fleet.silent);
        const names = new Set(fleet.name);
        const had = chosen.size;
        for (const name of chosen) if (!names.has(name)) chosen.delete(name);
        isLost ||= had > 0 && chosen.size === 0;
      }
      all = fleet;
      list();
    },
    keepChoice() {
      kept = [...chosen];
    },
    async readDetails() {
      details = await loadDetails(shown);
      list();
    },
  };
};
