// Which machines have BMC events, and why the others have none.

import { NO_IPMI_EVENTS, eventSource } from './details.js';
import { ask, count, el, fleetLink, heading, machines, node, prose, section, table } from './draw.js';

/** The names that fit on one line. */
const NAMES = 8;
/** Only its conductor knows whether a machine has events, so each one takes a request. */
const CHECKED_MAX = 1000;
/** A browser has six connections to a host, and the regular refresh needs one too. */
const REQUESTS_MAX = 4;

const sourceRow = ([source, names]) => [count(names.length), prose(source), [
  names.sort().slice(0, NAMES).map((name) => [node(name), ' ']),
  names.length > NAMES && el('details', {}, el('summary', {}, `and ${count(names.length - NAMES)} more`), names.slice(NAMES).map((name) => [node(name), ' ']))]];

/** The machines that match a selector, grouped by how their events arrive or why none do. It is read once, and again on request. */
export const bmcEvents = ({ root, query }) => {
  const select = query.get('select') ?? '';
  const note = el('span', {});
  const result = el('div', {});
  const again = el('button', { type: 'button', onclick: check }, 'Check again');
  let isClosed = false;
  root.replaceChildren(heading('BMC events'), section('BMC events', note, result,
    el('p', { class: 'none' }, prose('Without events, a change at a machine is noticed at the next power sync. A BMC that offers no stream needs a subscription: set `[redfish] event_url` and `[deploy] tls_listen`.')),
    el('div', { class: 'actions bulk' }, again)));

  const list = (filter, limit) => ask(`/admin/v1/fleet?${new URLSearchParams({ select: `${select} ${filter}`, limit })}`);

  async function read() {
    const all = await list('', 0);
    const others = await list('driver!=ipmi', CHECKED_MAX).catch((error) => {
      // A selector must not name a driver that no node has.
      if (error.status !== 404) throw error;
      return list('', CHECKED_MAX);
    });
    const waiting = [...others.name];
    const groups = new Map();
    const work = async () => {
      while (waiting.length > 0) {
        if (isClosed) return;
        const name = waiting.pop();
        const source = await ask(`/admin/v1/nodes/${encodeURIComponent(name)}`).then(eventSource, (error) => `unknown: ${error.message}`);
        if (!groups.has(source)) groups.set(source, []);
        groups.get(source).push(name);
      }
    };
    note.textContent = `checking ${machines(waiting.length)}…`;
    await Promise.all(Array.from({ length: REQUESTS_MAX }, work));
    const rows = [...groups].sort((a, b) => b[1].length - a[1].length).map(sourceRow);
    const ipmi = all.matching - others.matching;
    if (ipmi > 0) rows.push([count(ipmi), NO_IPMI_EVENTS, el('a', { href: fleetLink(`${select} driver=ipmi`.trim()) }, 'Show in the fleet')]);
    const unchecked = others.matching - others.name.length;
    if (unchecked > 0) rows.push([count(unchecked), 'not checked', 'Search for fewer machines, such as rack=NAME, and choose BMC events in the fleet.']);
    note.textContent = `${machines(all.matching)}${select && ` matching ${select}`}, at ${new Date().toLocaleTimeString()}`;
    return table([['Nodes', 'number'], ['Events', 'wrap'], ['Names', 'wrap']], rows, 'No node matches.');
  }

  async function check() {
    again.disabled = true;
    note.textContent = '';
    result.replaceChildren(await read().catch((error) => el('p', { class: 'none' }, prose(error.message))));
    again.disabled = false;
  }

  check();
  return { close() { isClosed = true; } };
};
