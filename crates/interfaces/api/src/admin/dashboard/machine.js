// One machine: what it does, what it waits for, what happened, and what differs from another one.

import { ACTIONS, actionButton, classes } from './bulk.js';
import { serialConsole } from './console.js';
import { DEPLOY } from './deploy.js';
import { diskSize, disks, eventSource, imageOnDisk, loadDetails, memory } from './details.js';
import { ask, capitalized, confirm, deadline, drawer, el, fleetLink, menu, prose, section, span, table, tag, trouble } from './draw.js';
import { firmwareAndRaid } from './firmware.js';
import { age, growing, lastKnown } from './freshness.js';
import { historyList, removalList } from './history.js';
import { panels } from './progress.js';
import { healthTag, sensors } from './sensors.js';
import { CARE, marked, stage } from './status.js';

const VERBS = {
  enroll: ['manage'], manageable: ['inspect'], available: ['manage'], 'clean failed': ['manage'],
  'inspect failed': ['manage'], 'adopt failed': ['manage'], 'deploy failed': ['active'],
  'clean hold': ['unhold'], 'deploy hold': ['unhold'], 'service hold': ['unhold'],
};

const LABELS = { manage: 'Make manageable', inspect: 'Inspect hardware', unhold: 'Continue', active: 'Retry deployment' };
const DANGERS = { active: { destroys: true, note: 'This overwrites its root disk.' } };
/** Power requests go to the Bare Metal API, because a bulk action skips a machine in maintenance. */
const POWER_TARGETS = { on: 'power on', 'soft-off': 'soft power off', 'soft-reboot': 'soft rebooting', off: 'power off', reboot: 'rebooting' };
/** The states in which the bulk action `deploy` begins. */
const DEPLOYABLE = new Set(['enroll', 'manageable', 'available', 'active', 'deploy failed', 'inspect failed']);
/** In other states, the bulk actions `rescue` and `unrescue` would wait for the running work, and then fail. */
const RESCUABLE = new Set(['active', 'rescue failed', 'unrescue failed', 'service failed']);
const IN_RESCUE = new Set(['rescue', 'rescue failed', 'unrescue failed']);

/** The actions that this view offers, in the order of their buttons. */
const OFFERED = [
  'end-maintenance', 'abort', 'unrescue', 'unretire', 'deploy', 'on', 'soft-off', 'soft-reboot', 'set-maintenance',
  'edit', 'adopt', 'rescue', 'retire', 'off', 'reboot', 'release', 'erase', 'remove',
].map((name) => [DEPLOY, ...ACTIONS].find((action) => action.name === name));
/** The other actions are in the menu. */
const PRIMARY = new Set(['end-maintenance', 'abort', 'unrescue', 'unretire', 'on', 'soft-off', 'soft-reboot', 'set-maintenance']);

/** The actions that would change something. The conductor says which of them it would refuse. */
const useful = ({ provision_state: state, power_state: power, retired, maintenance }) => {
  const isOff = power === 'power off';
  const isPointless = { rescue: !RESCUABLE.has(state), unrescue: !IN_RESCUE.has(state), release: state === 'available', retire: retired, unretire: !retired,
    abort: !/wait|hold/.test(state), adopt: !['manageable', 'adopt failed'].includes(state), deploy: !DEPLOYABLE.has(state),
    on: power === 'power on', 'soft-off': isOff, 'soft-reboot': isOff, off: isOff, reboot: isOff,
    'set-maintenance': maintenance, 'end-maintenance': !maintenance };
  return OFFERED.filter((action) => !isPointless[action.name]);
};

/** Deploy is in the menu if the machine has a system, or may be running one. */
const isPrimary = (action, { provision_state: state, power_state: power }) =>
  (action === DEPLOY ? state === 'available' || (state !== 'active' && power === 'power off') : PRIMARY.has(action.name));

const fact = (name, ...value) => [el('dt', {}, name), el('dd', {}, value)];

/** The system that `baton deploy` has installed. */
const system = ({ address, started_at: at, port }) => [
  address ? ['came up at ', el('span', { class: 'mono' }, address), ' ', age(at), ' ago'] : 'has not reported a start',
  port && [', port ', el('span', { class: 'mono' }, port)],
];

/** A document as paths with their values. */
const flat = (value, path = '') => (value !== null && typeof value === 'object' && !Array.isArray(value)
  ? Object.entries(value).flatMap(([key, inner]) => flat(inner, path ? `${path}/${key}` : key))
  : [[path, JSON.stringify(value)]]);

/** `inventory` is that of the last inspection. It needs a login, and only adds to the details. */
const hardware = (details, inventory) => {
  const drives = inventory?.disks?.map((disk) => el('div', {}, [disk.name, disk.model, disk.size && diskSize(disk.size)].filter(Boolean).join(', ')));
  const cards = inventory?.interfaces?.map((one) => el('div', {}, `${one.name ?? ''} `, el('span', { class: 'mono' }, one.mac_address ?? '')));
  const serial = inventory?.system_vendor?.serial_number;
  return [
    fact('Model', details.model ?? 'unknown'),
    serial && fact('Serial number', serial),
    fact('CPUs', [details.cpus, details.cpu_model].filter(Boolean).join(' × ') || 'unknown'),
    fact('Memory', memory(details) || 'unknown'),
    fact('Disks', drives?.length > 0 ? drives : disks(details) || 'unknown'),
    cards?.length > 0 && fact('Network', cards),
    fact('Image', imageOnDisk(details) ?? 'none'),
  ].flat().filter(Boolean);
};

/** The same error has other durations at each attempt. */
const withoutNumbers = (text) => text?.replaceAll(/\d/g, '');

const NOTE = { kind: 'idle', symbol: 'i' };

const notice = (status, name, text) => text && el('p', { class: `notice ${status.kind}` }, marked(status, [el('b', {}, `${name}: `), prose(text)]));

const problem = ({ what, since: began, error, help }) => el('div', { class: 'notice alarm' },
  marked(CARE[3], [el('b', {}, capitalized(what)), began && el('span', { class: 'sub' }, ' · began ', age(began), ' ago')]),
  error && el('p', { class: 'error' }, prose(error)), el('p', {}, prose(help)));

/** Errors that are no problem by themselves, such as that of one request, are shown unless a problem has them. */
const noticesOf = ({ attention, error }, live) => {
  const shown = new Set(attention.map((one) => withoutNumbers(one.error)));
  const once = (text) => !shown.has(withoutNumbers(text)) && shown.add(withoutNumbers(text)) && text;
  return [
    ...attention.map(problem),
    notice(NOTE, 'Boot', once(live?.boot_problem)),
    notice(NOTE, 'Last error of the BMC', once(live?.bmc_error)),
    notice(NOTE, 'Last error', once(error)),
    notice(CARE[1], 'Waiting for', live?.waiting_for),
  ].filter(Boolean);
};

/** What differs by nature between any two nodes. */
const OWN = /^(uuid|name|links|ports|portgroups|states|volume|created_at|updated_at|provision_updated_at|.*_(started|finished)_at|driver_internal_info)(\/|$)/;

const differences = (one, other) => {
  const [ours, theirs] = [new Map(flat(one)), new Map(flat(other))];
  return [...new Set([...ours.keys(), ...theirs.keys()])].sort()
    .filter((key) => !OWN.test(key) && ours.get(key) !== theirs.get(key))
    .map((key) => [key, ours.get(key) ?? '–', theirs.get(key) ?? '–']);
};

export const machine = ({ root, rest: name }) => {
  const path = `/v1/nodes/${encodeURIComponent(name)}`;
  const facts = el('dl', { class: 'facts' });
  const [primary, more] = [el('div', { class: 'contents' }), menu('')];
  const buttons = el('div', { class: 'actions for-power' }, primary, more);
  const timeline = el('ol', { class: 'timeline', tabindex: 0, reversed: true });
  const history = historyList();
  const compared = el('div', {});
  const title = el('h1', {}, name);
  const drawButtons = drawer();
  const found = el('dl', { class: 'facts' });
  const inspected = el('span', {});
  const notices = el('div', {});
  const [drawInventory, drawTimeline] = [drawer(), drawer()];
  let inventory = null;
  const readings = sensors();
  const serial = serialConsole(path);
  const parts = firmwareAndRaid();
  let other = '';
  let [uuid, isClosed] = [null, false];

  const act = (action, method, where, body) => el('button', {
    type: 'button',
    class: classes(action),
    onclick: async () => {
      const { note = '', needsReason } = action;
      const agreed = await confirm(`${action.title}?`, `This applies to node ${name}. ${note}`, action.title, needsReason);
      if (!agreed) return;
      try {
        await ask(where, method, needsReason ? { reason: agreed } : body);
      } catch (error) {
        trouble(error.message);
      }
    },
  }, action.title);

  const compare = async () => {
    if (!other) return compared.replaceChildren();
    try {
      const both = await Promise.all([ask(path), ask(`/v1/nodes/${encodeURIComponent(other)}`)]);
      compared.replaceChildren(table([['Field', 'mono'], [name, 'mono wrap'], [other, 'mono wrap']], differences(...both), 'No differences.'));
    } catch (error) {
      compared.replaceChildren(el('p', { class: 'none' }, error.message));
    }
  };
  const form = el('form', { class: 'actions', onsubmit: (event) => { event.preventDefault(); other = event.target.other.value.trim(); compare(); } },
    el('label', {}, 'with ', el('input', { name: 'other', autocomplete: 'off', placeholder: 'another node' })), el('button', {}, 'Compare'));

  const button = (action) => {
    const target = POWER_TARGETS[action.name];
    if (target) return act(action, 'PUT', `${path}/states/power`, { target });
    if (action.name === 'set-maintenance') return act(action, 'PUT', `${path}/maintenance`);
    return action.name === 'end-maintenance' ? act(action, 'DELETE', `${path}/maintenance`) : actionButton(action, uuid);
  };
  const verbButton = (verb) => act({ title: LABELS[verb], role: 'member', ...DANGERS[verb] }, 'PUT', `${path}/states/provision`, { target: verb });

  const showButtons = (node, actions, allows) => {
    const verbs = (VERBS[node.provision_state] ?? []).filter(allows).map(verbButton);
    const [first, others] = [true, false].map((is) => actions.filter((action) => isPrimary(action, node) === is));
    // An available machine needs no step to become usable.
    const [next, back] = node.provision_state === 'available' ? [[], verbs] : [verbs, []];
    primary.replaceChildren(...next, ...first.map(button));
    more.lastChild.replaceChildren(...back, ...others.map(button));
    more.classList.toggle('for-member', !others.some(({ role }) => role === 'power'));
  };

  const content = el('div', { class: 'contents' },
    el('section', {}, title, notices, buttons, el('div', { class: 'columns' }, facts,
      el('div', {}, el('h2', {}, 'History', el('small', {}, 'newest first')), history.root))),
    section('Recent activity', 'what its conductor has done and seen', timeline),
    section('Hardware and image', inspected, found),
    ...parts.roots,
    serial.root,
    readings.root,
    section('Compare', 'only differences', form, compared));
  const removed = el('div', {});
  const drawRemovals = drawer();
  const missing = el('section', { hidden: true }, el('h1', {}, name), el('p', { class: 'none' }, 'There is no such node.'), removed);
  root.replaceChildren(panels, missing, content);

  return {
    close() {
      isClosed = true;
      serial.close();
    },
    async refresh() {
      const known = await ask(`/admin${path}`).catch((error) => { if (error.status !== 404) throw error; });
      uuid = known?.uuid ?? uuid;
      const [details] = (await loadDetails([uuid])).values();
      const isRenamed = details && !known;
      if (isRenamed && !isClosed) location.replace(`#/node/${encodeURIComponent(details.name)}`);
      [missing.hidden, content.hidden] = [Boolean(details), !details];
      if (!details) {
        const removals = await ask(`/admin/v1/removals/${encodeURIComponent(name)}`);
        drawRemovals(removals, () => removed.replaceChildren(removals.length > 0 ? removalList(removals) : ''));
      }
      if (!known || !details) return;
      const readAt = Date.now();
      // The Bare Metal API may want a token that this page does not have.
      let refused = null;
      const orNot = (asked) => asked.catch((error) => { refused = error.message; return null; });
      const [measured, record, events, ports, versions] = await Promise.all([ask(`/admin${path}/sensors`),
        orNot(ask(path)), orNot(ask(`${path}/history?detail=true`)), orNot(ask(`${path}/ports`)), ask(`${path}/firmware`).catch(() => null)]);
      parts.show(record, known.live, versions?.firmware);
      readings.show(measured);
      serial.show(record);
      const node = record ?? known;
      const bmc = node.driver_info?.redfish_address ?? node.driver_info?.ipmi_address;
      const macs = (ports?.ports ?? []).map((port) => port.address).join(', ');
      const { lock, live } = known;
      const state = node.provision_state;
      drawInventory(record?.inspection_finished_at ?? null, async () => {
        inventory = record?.inspection_finished_at && (await ask(`${path}/inventory`).catch(() => null))?.inventory;
      });
      found.replaceChildren(...hardware(details, inventory));
      inspected.replaceChildren(...(record?.inspection_finished_at ? ['inspected ', age(record.inspection_finished_at), ' ago'] : [record ? 'not inspected yet' : '']));
      // A fault has the last error as its reason.
      const reason = node.maintenance_reason === node.last_error ? '' : node.maintenance_reason;
      notices.replaceChildren(...noticesOf(details, live));
      title.textContent = node.name ?? node.uuid;
      facts.replaceChildren(...[
        fact('State', marked(stage(state), state), node.target_provision_state && `, target ${node.target_provision_state}`, ' for ', age(node.provision_updated_at)),
        fact('Power', lastKnown(node.power_state ?? 'unknown'), node.target_power_state && `, target ${node.target_power_state}`,
          live?.confirmed_age_ms == null ? ', of unknown age' : [', read ', growing(live.confirmed_age_ms + Date.now() - readAt), ' ago']),
        known.system && fact('System', ...system(known.system)),
        live && fact('BMC events', eventSource(known)),
        known.held && fact('Expected', `${known.held.expected}; not corrected because ${known.held.explanation}`, known.held.fault && `: ${known.held.fault}`),
        known.queued && fact('Queued', `${known.queued}, until its turn in the rack`),
        known.health && fact('Health', lastKnown(healthTag(known.health))),
        node.maintenance && fact('Maintenance', tag(node.fault ?? 'set manually', 'warn'), ` ${reason ?? ''}`),
        known.protections.length > 0 && fact('Protections', known.protections.map(({ kind, holder }) => (holder ? `${kind} by ${holder}` : kind)).join(', ')),
        lock && fact('Operation', `${lock.purpose} (${lock.action}${lock.step ? `, step ${lock.step}` : ''}) for `, growing(lock.age_ms),
          lock.overdue ? ', past its deadline' : deadline(lock.remaining_ms) && `, deadline ${deadline(lock.remaining_ms)}`),
        details.retired && fact('Retired', node.retired_reason ?? 'yes'),
        node.description && fact('Description', node.description),
        fact('Rack', el('a', { href: fleetLink(`rack=${known.rack}`) }, known.rack)),
        fact('Conductor', known.conductor ?? 'none', known.live_unknown_because && `: ${known.live_unknown_because}`),
        node.instance_uuid && fact('Instance', el('span', { class: 'mono' }, node.instance_uuid)),
        node.uuid && fact('UUID', el('span', { class: 'mono' }, node.uuid)),
        node.driver && fact('Driver', [node.driver, node.resource_class].filter(Boolean).join(', ')),
        bmc && fact('BMC address', el('span', { class: 'mono' }, bmc)),
        macs && fact('Ports', el('span', { class: 'mono' }, macs)),
        record?.owner && fact('Owner', el('span', { class: 'mono' }, record.owner)),
      ].flat().filter(Boolean));
      const allows = (action) => !known.refusals[action];
      const actions = useful(node).filter((action) => allows(action.name));
      more.hidden = Boolean(refused);
      drawButtons([uuid, actions, state, node.power_state, node.maintenance, known.refusals, refused],
        () => (refused ? primary.replaceChildren(refused) : showButtons(node, actions, allows)));
      const seen = live?.timeline ?? [];
      const all = seen.length && Date.parse(seen.at(-1).at) - Date.parse(seen[0].at);
      drawTimeline(seen, () => timeline.replaceChildren(...(seen.length ? seen.map(({ at, what }, number) => {
        const next = seen[number + 1];
        const took = next && Date.parse(next.at) - Date.parse(at);
        return el('li', {}, el('time', { datetime: at }, new Date(at).toLocaleTimeString()), ' ', prose(what),
          took >= 1000 && el('span', { class: 'sub' }, span(took), el('span', { class: 'bar', width: `${(100 * took) / all}%` })));
      }).reverse() : [el('li', {}, 'No events since this conductor took over the node.')])));
      history.show(events?.history ?? [], events ? 'No entries yet.' : refused);
    },
  };
};
