// The racks side by side, each with its machines.

import { welcome } from './add.js';
import { ask, count, drawer, el, fleetLink, heading, machines, node, section } from './draw.js';
import { lastKnown, perishable } from './freshness.js';
import { CARE, POWER, legend, mark, marked } from './status.js';

/** With more machines, the racks show only their numbers, and are read less often. */
const MACHINES_MAX = 2000;
const LARGE_EVERY_MS = 15000;
/** A rack has 42 to 48 units. The default rack, which is an address block, can have more machines. */
const SLOTS_MAX = 48;

/** The indexes of the machines of each rack, by name. If they do not all fit, those that need attention come first. */
const slots = (all) => {
  const racks = new Map(all.racks.map((name) => [name, []]));
  for (const at of all.name.keys()) racks.get(all.racks[all.rack[at]]).push(at);
  for (const places of racks.values()) {
    const isFull = places.length > SLOTS_MAX;
    places.sort((a, b) => (isFull && all.care[b] - all.care[a]) || all.name[a].localeCompare(all.name[b], 'en', { numeric: true }));
  }
  return racks;
};

const slot = (all) => (at) => el('li', {},
  mark(CARE[all.care[at]]), node(all.name[at]), el('span', { class: 'heard' }, perishable(CARE[all.care[at]].word)),
  el('span', { class: 'sub' }, `${all.states[all.state[at]]} · `, lastKnown(POWER[all.power[at]].word)));

const rack = (one, all, places = []) => {
  const unknown = one.nodes - one.on - one.off;
  const power = [`${count(one.on)} on`, `${count(one.off)} off`, unknown > 0 && `${count(unknown)} unknown`, one.queued > 0 && `${count(one.queued)} queued`];
  return el('li', { class: 'rack' },
    el('h3', {}, el('a', { href: fleetLink(`rack=${one.name}`) }, one.name), el('small', {}, machines(one.nodes))),
    el('p', {}, lastKnown(power.filter(Boolean).join(' · '))),
    one.metered > 0 && el('p', {}, lastKnown(`${count(one.watts)} W`), one.metered < one.nodes && ` from ${count(one.metered)} of ${machines(one.nodes)}`),
    el('p', {}, one.attention > 0 ? marked(CARE[3], `${count(one.attention)} with problems`) : perishable('no problems')),
    places.length > 0 && el('ul', {}, places.slice(0, SLOTS_MAX).map(slot(all))),
    places.length > SLOTS_MAX && el('p', {}, `and ${count(places.length - SLOTS_MAX)} more`));
};

export const racks = ({ root }) => {
  const content = el('div', { class: 'contents' });
  const draw = drawer();
  let due = 0;
  root.replaceChildren(heading('Racks'), content);
  return {
    async refresh() {
      if (Date.now() < due) return;
      const { racks: found } = await ask('/admin/v1/racks');
      const total = found.reduce((sum, one) => sum + one.nodes, 0);
      const all = total <= MACHINES_MAX && await ask('/admin/v1/fleet');
      if (!all) due = Date.now() + LARGE_EVERY_MS;
      draw([found, all], () => {
        const places = all ? slots(all) : new Map();
        found.sort((a, b) => (!all && b.attention - a.attention) || a.name.localeCompare(b.name, 'en', { numeric: true }));
        content.replaceChildren(total === 0 ? welcome() : section('Racks', `${count(found.length)} with ${machines(total)}`,
          all && el('div', { class: 'controls' }, legend(CARE)),
          el('ul', { class: 'racks' }, found.map((one) => rack(one, all, places.get(one.name)))),
          el('p', { class: 'none for-admin' }, 'To move machines to another rack, select them in the fleet.')));
      });
    },
  };
};
