// Bulk actions. The conductor chooses the machines and runs the action, as it does for `baton power`.

import { ask, confirm, count, el, lines, trouble } from './draw.js';

const NAMES = 20;
/** Failures that are listed. An emergency power-off does not stop, so it can have thousands. */
const FAILURES_SHOWN = 200;

export const ACTIONS = [
  { name: 'on', title: 'Power on', note: 'Starts are paced for each rack.' },
  { name: 'off', title: 'Power off' },
  { name: 'reboot', title: 'Reboot', note: 'Starts are paced for each rack.' },
  { name: 'set-maintenance', title: 'Set maintenance', needsReason: true },
  { name: 'end-maintenance', title: 'End maintenance' },
  { name: 'sync', title: 'Read power state', did: 'requested' },
  { name: 'emergency-off', title: 'Emergency power-off', isEmergency: true, note: 'Deployments, cleanings and other operations on them will fail.' },
];

/** `3 machines: a, b, c.` */
export const machines = (names) => `${count(names.length)} machines: ${names.slice(0, NAMES).join(', ')}${names.length > NAMES ? ` and ${count(names.length - NAMES)} more` : ''}.`;

const question = (plan, note) => {
  const special = ['active', 'protected', 'in_maintenance', 'locked'].filter((key) => plan[key]).map((key) => `${count(plan[key])} ${key.replace('_', ' ')}`);
  return [
    machines(plan.names),
    special.length > 0 && el('b', {}, `Of these: ${special.join(', ')}.`),
    plan.skipped > 0 && `Skipped because they are in maintenance: ${count(plan.skipped)}.`,
    note,
  ].filter(Boolean).map((line) => el('p', {}, line));
};

/** Asks for confirmation, runs the action, and reports its progress with `show`. */
export const run = async ({ name, title, note, needsReason, isEmergency, did = 'done' }, select, show) => {
  const path = `/admin/v1/bulk/${name}`;
  const failed = [];
  let [done, result] = [0, null];
  try {
    const plan = await ask(`${path}?${new URLSearchParams({ select })}`);
    if (plan.names.length === 0) {
      trouble(plan.skipped ? 'All selected machines are in maintenance. Name a machine to include it.' : 'No node matches.');
      return;
    }
    const agreed = await confirm(`${title}?`, question(plan, note), title, Boolean(needsReason));
    if (!agreed) return;
    const body = { select, digest: isEmergency ? undefined : plan.digest, reason: needsReason ? agreed : undefined };
    await lines(path, body, (line) => {
      if (!line.node) result = line;
      else if (line.error) failed.push(`${line.node}: ${line.error}`);
      else done += 1;
      show(`${title}: ${count(done)} of ${count(result?.total ?? plan.names.length)} ${did}${failed.length ? `, ${count(failed.length)} failed` : ''}`);
    });
    if (!result) failed.unshift('The connection to the conductor was lost.');
    else if (result.stopped) failed.unshift(`Stopped: ${count(result.total - result.done - result.failed)} machines were skipped.`);
  } catch (error) {
    failed.unshift(error.message);
  }
  if (failed.length) trouble(failed.slice(0, FAILURES_SHOWN).map((line) => [line, el('br')]));
};
