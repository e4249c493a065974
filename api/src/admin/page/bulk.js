// Bulk actions. The conductor chooses the machines and runs the action, as it does for `baton power`.

import { ask, confirm, count, el, machines, trouble } from './draw.js';
import { follow } from './progress.js';

const NAMES = 20;

/** An action can also have a `form`. It takes the preview, and returns `fields` for the dialog, and their `values` for the request. */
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
export const listed = (names, total = names.length) => `${machines(total)}: ${names.slice(0, NAMES).join(', ')}${total > NAMES ? ` and ${count(total - NAMES)} more` : ''}.`;

/** The selector for these nodes. The last comma keeps a single name from including a machine in maintenance. */
export const selector = (names) => `${names.join(',')},`;

const question = (plan, note) => {
  const special = ['active', 'protected', 'in_maintenance', 'locked'].filter((key) => plan[key]).map((key) => `${count(plan[key])} ${key.replace('_', ' ')}`);
  return [
    listed(plan.names, plan.matching),
    special.length > 0 && el('b', {}, `Of these: ${special.join(', ')}.`),
    plan.skipped > 0 && `Skipped because they are in maintenance: ${count(plan.skipped)}.`,
    note,
  ].filter(Boolean).map((line) => el('p', {}, line));
};

/** Asks for confirmation, and runs the action. Calls `onStart` if the user agrees. `chosen` has the names that were selected one by one, if any. */
export const run = async (action, select, onStart, chosen) => {
  const { name, title, note, needsReason, isEmergency, yes = title } = action;
  const path = `/admin/v1/bulk/${name}`;
  let plan;
  try {
    plan = await ask(`${path}?${new URLSearchParams({ select, limit: NAMES + (chosen?.size ?? 0) })}`);
  } catch (error) {
    return trouble(error.message);
  }
  if (plan.matching === 0) {
    return trouble(plan.skipped ? 'All selected machines are in maintenance. End it, or type the name of a machine to include it.' : 'No node matches.');
  }
  // A name can also be the BMC address of another node.
  const other = chosen?.size > 0 && plan.names.find((one) => !chosen.has(one));
  if (other) return trouble(`The selected names also match ${other}. Rename one of the nodes.`);
  const form = action.form?.(plan);
  const agreed = await confirm(`${title}?`, [...question(plan, note), ...form?.fields ?? []], yes, Boolean(needsReason));
  if (!agreed) return undefined;
  onStart?.();
  const body = { select, digest: isEmergency ? undefined : plan.digest, reason: needsReason ? agreed : undefined, ...form?.values() };
  return follow(action, path, body, plan.matching);
};
