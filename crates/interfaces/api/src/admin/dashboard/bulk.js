// Bulk actions. The conductor chooses the machines and runs the action, as it does for `baton power`.
// @ts-check

/** @import { BulkPreview, BulkRequest, BulkSummary } from 'admin-api' */
/** @import { BoundRequest } from './question.js' */
/** @import { Role } from './user.js' */

import { get } from './api.js';
import { capitalized, count, el, machines } from './draw.js';
import { EDIT } from './edit.js';
import { LIFECYCLE } from './lifecycle.js';
import { follow } from './progress.js';
import { NAMES, confirmMachines, listed, paragraphs } from './question.js';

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
 * @typedef {{ fields: (Node | string)[], yes?: string, submit: (send: Send, request: BoundRequest) => Promise<void> }} Fields
 * @typedef {(plan: BulkPreview, select: string) => Promise<Fields>} Form
 */

/**
 * @typedef {{ title: string, note?: string, yes?: string, did?: string, first?: string, labels?: Record<string, string> }} Texts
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
  EDIT,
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
 * The selector for these nodes. The last comma keeps a single name from including a machine in maintenance.
 * @param {string[]} names
 */
export const selector = (names) => `${names.join(',')},`;

/**
 * What stops an action on `total` machines that tolerates this many failures.
 * @type {(failures: number, total: number) => string}
 */
export const failureRule = (failures, total) =>
  failures + 1 >= total ? 'No number of failures stops it.' : `It stops after ${count(failures + 1)} ${failures ? 'failures' : 'failure'}.`;

/**
 * How many machines in use go down at once.
 * @type {(plan: BulkPreview, atOnce: number) => string}
 */
export const outage = ({ active }, atOnce) =>
  `Of ${machines(active)} in use, up to ${count(Math.min(active, atOnce))} can be down at once.`;

/** @type {(plan: BulkPreview) => string[]} */
export const effects = (plan) =>
  (plan.effects ?? []).map(({ cause, nodes }) => `${nodes.length < plan.matching ? listed(nodes) : ''} ${capitalized(cause)}.`);

/** @type {(plan: BulkPreview, action: Action) => HTMLElement[]} */
const question = (plan, { name, note, isPaced }) => {
  const counts = { active: plan.active, protected: plan.protected, 'in maintenance': plan.in_maintenance, locked: plan.locked };
  const special = Object.entries(counts).flatMap(([word, n]) => (n > 0 ? `${count(n)} ${word}` : []));
  const hasPace = STOPPING.includes(name) && plan.active > 0 && plan.matching > 1;
  return paragraphs([
    special.length > 0 && el('b', {}, `Of these: ${special.join(', ')}.`),
    plan.skipped > 0 && `Skipped because they are in maintenance or leak: ${count(plan.skipped)}.`,
    note,
    isPaced && 'Starts are paced for each rack.',
    hasPace && `${outage(plan, AT_ONCE)} ${failureRule(FAILURES, plan.matching)}`,
    // Those of a deployment depend on its form.
    ...(name === 'deploy' ? [] : effects(plan)),
    ...(plan.refusals ?? []).map(({ cause, nodes }) => `This will fail for ${listed(nodes)} ${capitalized(cause)}`),
  ]);
};

/**
 * The preview of an action. `chosen` has the names that were selected one by one, if any.
 * @type {(action: string, select: string, chosen: Set<string>) => Promise<BulkPreview>}
 */
const preview = async (action, select, chosen) => {
  const plan = await get('/admin/v1/bulk/{action}', { path: { action }, query: { select, limit: NAMES + chosen.size } });
  if (plan.matching === 0) {
    throw new Error(
      plan.skipped ? 'All selected machines are in maintenance. End it, or type the name of a machine to include it.' : 'No node matches.',
    );
  }
  // A name can also be the BMC address of another node.
  const other = chosen.size > 0 && plan.names.find((name) => !chosen.has(name));
  if (other) throw new Error(`The selected names also match ${other}. Rename one of the nodes.`);
  return plan;
};

/**
 * Asks for confirmation, and runs the action.
 * @type {(action: Action, select: string, chosen?: Set<string>) => Promise<void>}
 */
export const run = (action, select, chosen = new Set()) => {
  const { name, title, needsReason, isEmergency, yes = title } = action;
  return confirmMachines({ path: `/admin/v1/bulk/${name}`, select, isEmergency }, preview(name, select, chosen), async (plan) => {
    const form = await action.form?.(plan, select);
    return {
      title: `${title}?`,
      content: [...question(plan, action), ...(form?.fields ?? [])],
      yes: form?.yes ?? yes,
      asksFor: needsReason,
      submit(request, answer) {
        /** @type {Send} */
        const send = (fields = {}, warning = undefined) =>
          request({ as_of: plan.as_of, reason: needsReason ? answer : undefined, ...fields }, (path, body) =>
            follow({ ...action, warning }, path + (action.query?.(fields) ?? ''), body, plan.matching),
          );
        return form ? form.submit(send, request) : send();
      },
    };
  });
};

/** @type {(select: string, chosen: Set<string>) => Promise<void>} */
export const setRack = (select, chosen) =>
  confirmMachines({ path: '/admin/v1/racks/assign', select }, preview(EDIT.name, select, chosen), () => ({
    title: 'Set the rack?',
    content: [],
    yes: 'Set rack',
    asksFor: 'Rack',
    submit: (request, rack) => request({ rack }),
  }));

/**
 * A button that runs an action on these machines.
 * @type {(action: Action, select: string) => HTMLElement}
 */
export const actionButton = (action, select) =>
  el('button', { type: 'button', class: classes(action), onclick: () => run(action, select) }, action.title);
