// One machine: what it does, what it waits for, what happened, and what differs from another one.

import { serialConsole } from './console.js';
import { ask, confirm, drawer, el, section, since, span, table, tag, trouble } from './draw.js';
import { firmwareAndRaid } from './firmware.js';
import { healthTag, sensors } from './sensors.js';

const VERBS = {
  enroll: ['manage'], manageable: ['provide', 'inspect'], available: ['manage'], 'clean failed': ['manage'],
  'inspect failed': ['manage'], 'adopt failed': ['manage'], 'clean wait': ['abort'], 'inspect wait': ['abort'],
  'deploy failed': ['active', 'deleted'], 'clean hold': ['abort', 'unhold'], 'deploy hold': ['unhold'], 'service hold': ['abort', 'unhold'], 'service wait': ['abort'],
};

/** Where Ironic's word does not say what a button does. */
const LABELS = { active: 'Deploy again', deleted: 'Undeploy' };

const fact = (name, ...value) => [el('dt', {}, name), el('dd', {}, value)];

/** A document as paths with their values. */
const flat = (value, path = '') => (value !== null && typeof value === 'object' && !Array.isArray(value)
  ? Object.entries(value).flatMap(([key, inner]) => flat(inner, path ? `${path}/${key}` : key))
  : [[path, JSON.stringify(value)]]);

const size = (n) => (n ? `${Math.round(n / 2 ** 30)} GiB` : 'unknown size');

/** What an inspection has found, in a few words. */
const hardware = ({ inventory }) => {
  const { system_vendor: maker, cpu, memory, disks, interfaces } = inventory;
  return [
    maker && fact('Machine', [maker.manufacturer, maker.product_name, maker.serial_number].filter(Boolean).join(', ')),
    cpu && fact('CPU', [cpu.count, cpu.model_name ?? cpu.architecture].filter(Boolean).join(' × ')),
    memory?.physical_mb && fact('Memory', `${Math.round(memory.physical_mb / 1024)} GiB`),
    disks?.length > 0 && fact('Disks', disks.map((disk) => [disk.name, disk.model, size(disk.size)].filter(Boolean).join(' ')).join(', ')),
    interfaces?.length > 0 && fact('Network', interfaces.map((one) => `${one.name ?? ''} ${one.mac_address ?? ''}`.trim()).join(', ')),
  ].flat().filter(Boolean);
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
  const buttons = el('div', { class: 'actions' });
  const timeline = el('ol', { class: 'timeline' });
  const history = el('div', {});
  const compared = el('div', {});
  const title = el('h1', {}, name);
  const drawButtons = drawer();
  const found = el('dl', { class: 'facts' });
  const inspected = section('Hardware', 'from the last inspection', found);
  inspected.hidden = true;
  const drawHardware = drawer();
  const readings = sensors();
  const serial = serialConsole(path);
  const parts = firmwareAndRaid();
  let other = '';

  const act = (text, method, where, body, needsReason) => el('button', {
    type: 'button',
    onclick: async () => {
      const agreed = await confirm(`${text}?`, `This applies to node ${name}.`, text, needsReason);
      if (!agreed) return;
      try {
        await ask(where, method, needsReason ? { reason: agreed } : body);
      } catch (error) {
        trouble(error.message);
      }
    },
  }, text);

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

  root.replaceChildren(
    el('section', {}, title, facts, buttons),
    ...parts.roots,
    serial.root,
    section('Timeline', null, timeline),
    readings.root,
    section('History', null, history),
    inspected,
    section('Compare', 'only differences', form, compared));

  return {
    close: serial.close,
    async refresh() {
      // The Bare Metal API may want a token that this page does not have.
      let refused = null;
      const orNot = (asked) => asked.catch((error) => { refused = error.message; return null; });
      const [known, measured, record, events, ports, versions] = await Promise.all([ask(`/admin${path}`), ask(`/admin${path}/sensors`),
        orNot(ask(path)), orNot(ask(`${path}/history?detail=true`)), orNot(ask(`${path}/ports`)), ask(`${path}/firmware`).catch(() => null)]);
      parts.show(record, known.live, versions?.firmware);
      readings.show(measured);
      serial.show(record);
      const node = record ?? known;
      const bmc = node.driver_info?.redfish_address ?? node.driver_info?.ipmi_address;
      const macs = (ports?.ports ?? []).map((port) => port.address).join(', ');
      const { lock, live } = known;
      const state = node.provision_state;
      drawHardware(record?.inspection_finished_at ?? null, async () => {
        if (!record?.inspection_finished_at) return;
        found.replaceChildren(...hardware(await ask(`${path}/inventory`)));
        inspected.hidden = false;
      });
      // The cause, and once: Ironic's sentences carry it at their end, and a fault has the same text twice.
      const cause = live?.bmc_error;
      const rest = (text) => text && (cause && text.includes(cause) ? text.replace(cause, '…') : text);
      const reason = node.maintenance_reason === node.last_error ? '' : rest(node.maintenance_reason);
      const tone = state.includes('failed') || state === 'error' ? 'bad' : '';
      title.textContent = node.name ?? node.uuid;
      facts.replaceChildren(...[
        fact('State', tag(state, tone), node.target_provision_state && `, target ${node.target_provision_state}`, ` for ${since(node.provision_updated_at)}`),
        fact('Power', node.power_state ?? 'unknown', node.target_power_state && `, target ${node.target_power_state}`,
          live?.confirmed_age_ms != null && `, read ${span(live.confirmed_age_ms)} ago`),
        known.held && fact('Expected', `${known.held.expected}; not corrected because ${known.held.explanation}`, known.held.fault && `: ${known.held.fault}`),
        known.queued && fact('Queued', `${known.queued}, until its turn in the rack`),
        known.health && fact('Health', healthTag(known.health)),
        node.maintenance && fact('Maintenance', tag(node.fault ?? 'set manually', 'warn'), ` ${reason ?? ''}`),
        lock && fact('Operation', `${lock.purpose} (${lock.action}${lock.step ? `, step ${lock.step}` : ''}) for ${span(lock.age_ms)}`,
          lock.overdue ? ', past its deadline' : `, deadline in ${span(lock.remaining_ms)}`),
        live?.waiting_for && fact('Waiting for', live.waiting_for),
        cause && fact('Cause', cause),
        node.last_error && fact('Last error', rest(node.last_error)),
        known.login_refused && fact('Login', `refused for user ${known.login_refused.username}; correct driver_info, or end the maintenance to try again`),
        fact('Rack', el('a', { href: `#/fleet?${new URLSearchParams({ select: `rack=${known.rack}` })}` }, known.rack)),
        known.previous_password?.in_use && fact('Login', 'with the previous password; the BMC refuses the one in driver_info'),
        known.unreachable_from?.length > 0 && fact('Route', `${known.unreachable_from.join(', ')} cannot reach the BMC`),
        fact('Conductor', known.conductor ?? 'none', known.live_unknown_because && `: ${known.live_unknown_because}`),
        node.instance_uuid && fact('Instance', el('span', { class: 'mono' }, node.instance_uuid)),
        node.uuid && fact('UUID', el('span', { class: 'mono' }, node.uuid)),
        node.driver && fact('Hardware', [node.driver, node.resource_class].filter(Boolean).join(', ')),
        bmc && fact('BMC address', el('span', { class: 'mono' }, bmc)),
        macs && fact('Ports', el('span', { class: 'mono' }, macs)),
        record?.owner && fact('Owner', el('span', { class: 'mono' }, node.owner)),
      ].flat().filter(Boolean));
      drawButtons([state, node.maintenance, refused], () => buttons.replaceChildren(...(refused ? [refused] : [
        act('Power on', 'PUT', `${path}/states/power`, { target: 'power on' }),
        act('Power off', 'PUT', `${path}/states/power`, { target: 'power off' }),
        act('Reboot', 'PUT', `${path}/states/power`, { target: 'rebooting' }),
        node.maintenance ? act('End maintenance', 'DELETE', `${path}/maintenance`) : act('Set maintenance', 'PUT', `${path}/maintenance`, null, true),
        ...(VERBS[state] ?? []).map((verb) => act(LABELS[verb] ?? verb, 'PUT', `${path}/states/provision`, { target: verb }))])));
      const seen = live?.timeline ?? [];
      const all = seen.length && Date.parse(seen.at(-1).at) - Date.parse(seen[0].at);
      timeline.replaceChildren(...(seen.length ? seen.map(({ at, what }, number) => {
        const next = seen[number + 1];
        const took = next && Date.parse(next.at) - Date.parse(at);
        return el('li', {}, el('time', { datetime: at }, new Date(at).toLocaleTimeString()), ` ${what}`,
          took >= 1000 && el('span', { class: 'sub' }, span(took), el('span', { class: 'bar', width: `${(100 * took) / all}%` })));
      }) : [el('li', {}, 'No events since this conductor took over the node.')]));
      history.replaceChildren(table([['Time'], ['Type'], ['User'], ['Event', 'wrap']],
        (events?.history ?? []).slice(-20).reverse().map((one) => [`${since(one.created_at)} ago`, one.event_type, one.user ?? '–', one.event ?? '']), events ? 'No history entries.' : refused));
    },
  };
};
