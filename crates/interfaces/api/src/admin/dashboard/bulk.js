// Bulk actions. The conductor chooses the machines and runs the action, as it does for `baton power`.
// @ts-check

/** @import { BulkPreview, BulkRequest, BulkSummary } from 'admin-api' */
/** @import { Role } from './user.js' */

import { get } from './api.js';
import { capitalized, confirm, count, el, machines, trouble } from './draw.js';
import { LIFECYCLE } from './lifecycle.js';
import { follow } from './progress.js';

const NAMES = 20;
/** The defaults of `BulkRequest`. */
export const [AT_ONCE, FAILURES] = [50, 5];
/** The actions that stop running systems at that pace. A deployment has fields for its own. */
const STOPPING = ['soft-off', 'soft-reboot', 'off', 'reboot', 'release', 'erase', 'rescue'];
const NO_SHUTDOWN = 'The operating system is not shut down, so unsaved data is lost.';

/**
 * Sends the confirmed request with further fields, and shows its progress below `warning`. `refusal` is an HTTP status.
 * @typedef {(fields?: Partial<BulkRequest>, warning?: string) => Promise<{ summary: BulkSummary | null, refusal?: number }>} Send
 */

/**
 * Adds `fields` to the dialog of an action. `submit` is called if the user agrees.
 * @typedef {(plan: BulkPreview, select: string) => { fields: (Node | string)[], submit: (send: Send) => Promise<void> }} Form
 */

/**
 * @typedef {{ title: string, note?: string, yes?: string, did?: string, first?: string }} Texts
 * @typedef {Texts & { name: string, role: Role, needsReason?: boolean, isPaced?: boolean, form?: Form, query?: Query } & Dangers} Action
 * @typedef {(fields: Partial<BulkRequest>) => string} Query
 * @typedef {{ isEmergency?: boolean, destroys?: boolean }} Dangers
 */

/** @type {Action[]} */
export const ACTIONS = [
  { name: 'on', title: 'Power on', role: 'power', isPaced: true },
  { name: 'soft-off', title: 'Shut down', role: 'power', note: 'The operating system is asked to shut down (soft power-off).' },
  { name: 'soft-reboot', title: 'Soft reboot', role: 'power', note: 'The operating system is asked to shut down, and starts again.' },
  { name: 'off', title: 'Cut power', role: 'power', destroys: true, note: `This cuts the power at once. ${NO_SHUTDOWN}` },
  {
    name: 'reboot',
    title: 'Hard reboot',
    role: 'power',
    destroys: true,
    isPaced: true,
    note: `This resets the machine or cuts its power. ${NO_SHUTDOWN}`,
  },
  { name: 'set-maintenance', title: 'Set maintenance', role: 'power', needsReason: true },
  { name: 'end-maintenance', title: 'End maintenance', role: 'power' },
  { name: 'sync', title: 'Read power state', role: 'admin', did: 'requested' },
  ...LIFECYCLE,
  {
    name: 'emergency-off',
    title: 'Emergency power-off',
    role: 'power',
    isEmergency: true,
    note: 'This cuts the power at once. Deployments, cleanings and other operations on them will fail.',
  },
  {
    name: 'lockout',
    title: 'Power off and lock out',
    role: 'power',
    isEmergency: true,
    note: 'This cuts the power at once. Operations on them will fail. No request starts them until you run `baton lift lockout`.',
  },
];

/**
 * The classes of an action's button. A button that ends systems or erases data looks different.
 * @param {Action} action
 */
export const classes = (action) => `for-${action.role}${action.destroys || action.isEmergency ? ' danger' : ''}`;

/**
 * `3 machines: a, b, c.`
 * @param {string[]} names
 */
export const listed = (names, total = names.length) =>
  `${machines(total)}: ${names.slice(0, NAMES).join(', ')}${total > NAMES ? ` and ${count(total - NAMES)} more` : ''}.`;

/**
 * The selector for these nodes. The last comma keeps a single name from including a machine in maintenance.
 * @param {string[]} names
 */
export const selector = (names) => `${names.join(',')},`;

/**
 * How many machines in use go down at once, and what stops the action.
 * @type {(plan: BulkPreview, atOnce: number, failures: number) => string}
 */
export const pace = ({ active, matching }, atOnce, failures) => {
  if (active === 0 || matching < 2) return '';
  const limit = `It stops after ${count(failures + 1)} ${failures ? 'failures' : 'failure'}.`;
  const end = failures + 1 >= matching ? 'No number of failures stops it.' : limit;
  return `Of ${machines(active)} in use, up to ${count(Math.min(active, atOnce))} can be down at once. ${end}`;
};

/** @type {(plan: BulkPreview) => string[]} */
export const effects = (plan) =>
  (plan.effects ?? []).map(({ cause, nodes }) => `${nodes.length < plan.matching ? listed(nodes) : ''} ${capitalized(cause)}.`);

/** @type {(plan: BulkPreview, action: Action) => HTMLElement[]} */
const question = (plan, { name, note, isPaced }) => {
  const counts = { active: plan.active, protected: plan.protected, 'in maintenance': plan.in_maintenance, locked: plan.locked };
  const special = Object.entries(counts).flatMap(([word, n]) => (n > 0 ? `${count(n)} ${word}` : []));
  return [
    listed(plan.names, plan.matching),
    special.length > 0 && el('b', {}, `Of these: ${special.join(', ')}.`),
    plan.skipped > 0 && `Skipped because they are in maintenance or leak: ${count(plan.skipped)}.`,
    note,
    isPaced && 'Starts are paced for each rack.',
    STOPPING.includes(name) && pace(plan, AT_ONCE, FAILURES),
    // Those of a deployment depend on its form.
    ...(name === 'deploy' ? [] : effects(plan)),
    ...(plan.refusals ?? []).map(({ cause, nodes }) => `This will fail for ${listed(nodes)} ${capitalized(cause)}`),
  ]
    .filter(Boolean)
    .map((line) => el('p', {}, line));
};

/**
 * Asks for confirmation, and runs the action.
 * @param {Action} action
 * @param {string} select
 * @param {(() => void) | null} onStart Called if the user agrees.
 * @param {Set<string>} chosen The names that were selected one by one, if any.
 */
export const run = async (action, select, onStart, chosen = new Set()) => {
  const { name, title, needsReason, isEmergency, yes = title } = action;
  const preview = get('/admin/v1/bulk/{action}', { path: { action: name }, query: { select, limit: NAMES + chosen.size } });
  const plan = await preview.catch((error) => trouble(error.message));
  if (!plan) return undefined;
  if (plan.matching === 0) {
    return trouble(
      plan.skipped ? 'All selected machines are in maintenance. End it, or type the name of a machine to include it.' : 'No node matches.',
    );
  }
  // A name can also be the BMC address of another node.
  const other = chosen.size > 0 && plan.names.find((one) => !chosen.has(one));
  if (other) return trouble(`The selected names also match ${other}. Rename one of the nodes.`);
  const form = action.form?.(plan, select);
  const agreed = await confirm(`${title}?`, [...question(plan, action), ...(form?.fields ?? [])], yes, Boolean(needsReason));
  if (!agreed) return undefined;
  onStart?.();
  /** @type {BulkRequest} */
  const body = {
    select,
    digest: isEmergency ? undefined : plan.digest,
    as_of: plan.as_of,
    reason: needsReason ? agreed : undefined,
  };
  /** @type {Send} */
  const send = (fields, warning) => {
    const path = `/admin/v1/bulk/${name}${action.query?.(fields ?? {}) ?? ''}`;
    return follow({ ...action, warning }, path, { ...body, ...fields }, plan.matching);
  };
  return form ? form.submit(send) : send();
};

/**
 * A button that runs an action on these machines.
 * @type {(action: Action, select: string) => HTMLElement}
 */
export const actionButton = (action, select) =>
  el('button', { type: 'button', class: classes(action), onclick: () => run(action, select, null) }, action.title);
