// The bulk action `edit`: a form with the current values, and then a preview with the old and the new ones.
// @ts-check

/** @import { EditRequest } from 'admin-api' */
/** @import { Action, Form } from './bulk.js' */
/** @import { BoundRequest } from './question.js' */

import { get, post } from './api.js';
import { ask, confirm, count, el, field, lines, machines, newPassword, prose, textInput, trouble } from './draw.js';
import { Correction } from './question.js';

/** More different results than anybody reads. */
const RESULTS_MAX = 20;
/** A conductor that has fallen back to the previous password stores that after its response. */
const FALLBACK_MS = 1000;
const LABELS = { name: 'Name', resource_class: 'Resource class', description: 'Description' };

/** @type {(groups: Map<string, string[]>, text: string, node: string) => void} */
const add = (groups, text, node) => {
  if (!groups.get(text)?.push(node)) groups.set(text, [node]);
};

/** @param {string[]} nodes */
const named = (nodes) => (nodes.length > 1 ? machines(nodes.length) : nodes[0]);

/**
 * Shows what an edit makes of the records, and returns whether the user agrees.
 * @type {(request: BoundRequest, edit: EditRequest) => Promise<unknown>}
 */
const acceptsResult = async (request, edit) => {
  /** @type {Map<string, string[]>} */
  const changes = new Map();
  /** @type {Map<string, string[]>} */
  const errors = new Map();
  let accepted = 0;
  /** @param {{ node: string, progress?: string, error?: string | null, done?: number }} line */
  const note = ({ node, progress, error, done }) => {
    if (progress) add(changes, progress, node);
    if (error) add(errors, error, node);
    accepted = done ?? accepted;
  };
  await request({ edit, dry_run: true }, (path, body) => lines(path, body, note));
  if (accepted === 0) throw new Correction([...errors.keys()][0] ?? 'The connection to the conductor was lost.');
  const results = [
    ...[...errors].map(([text, nodes]) => el('p', { class: 'bad-text' }, `This will fail for ${named(nodes)}: `, prose(text))),
    ...[...changes].map(([text, nodes]) =>
      el('p', { class: 'changes' }, el('b', {}, named(nodes)), prose(`\n${text.replaceAll('; ', '\n')}`)),
    ),
  ];
  const more = results.length > RESULTS_MAX ? el('p', {}, `and ${count(results.length - RESULTS_MAX)} more results`) : '';
  return confirm('Save this result?', results.length > 0 ? [...results.slice(0, RESULTS_MAX), more] : 'No value changes.', 'Save');
};

/**
 * Only the BMC knows whether its new address and password are right.
 * @param {string} node
 */
const checkLogin = async (node) => {
  try {
    await post('/admin/v1/nodes/{node}/power/read', { path: { node } });
    await new Promise((resolve) => setTimeout(resolve, FALLBACK_MS));
    const { previous_password: previous } = await get('/admin/v1/nodes/{node}', { path: { node } });
    if (previous?.in_use) trouble('The edit is saved, but the BMC has refused the new password. baton uses the previous one.');
  } catch (error) {
    trouble(`The edit is saved, but baton could not read the machine: ${/** @type {Error} */ (error).message}`);
  }
};

/** @type {Form} */
const form = async (plan) => {
  const node = plan.matching === 1 ? await ask(`/v1/nodes/${encodeURIComponent(plan.names[0])}`) : null;
  const texts = Object.entries(LABELS)
    .filter(([key]) => node || key !== 'name')
    .map(([key, label]) => ({ key, label, input: textInput({ value: node?.[key] }) }));
  // A field drops line breaks, so its own value is the one to compare with.
  const before = texts.map(({ input }) => input.value.trim());
  const address = textInput();
  const password = newPassword();
  const other = textInput({ placeholder: 'extra/asset' });
  const value = textInput();
  // A stored password is sent only to the address for which it was given.
  address.oninput = () => (password.required = address.value !== '');
  password.oninput = () => (address.required = password.value !== '');
  value.oninput = () => (other.required = value.value !== '');
  const current = node?.driver_info?.redfish_address ?? node?.driver_info?.ipmi_address;
  return {
    fields: [
      node ? '' : el('p', {}, 'Fill in only what should change.'),
      ...texts.map(({ label, input }) => field(label, input)),
      current ? el('p', { class: 'current' }, 'Its BMC is at ', el('code', {}, current), '.') : '',
      node ? el('fieldset', {}, field('New BMC address', address), field('Password of that BMC', password)) : '',
      el('fieldset', {}, field('Another field', other), field('Its text (empty removes it)', value)),
    ],
    async submit(send, request) {
      const changes = texts.map(({ key, input }) => [key, input.value.trim()]).filter(([, text], at) => text !== before[at]);
      if (other.value.trim()) changes.push([other.value.trim().replace(/^\//, ''), value.value]);
      const patch = changes.map(([key, text]) => (text ? { op: 'add', path: `/${key}`, value: text } : { op: 'remove', path: `/${key}` }));
      const bmc = address.value.trim() ? { address: address.value.trim(), password: password.value } : null;
      if (patch.length === 0 && !bmc) throw new Correction('No field is changed.');
      if (!(await acceptsResult(request, { patch, bmc }))) return;
      const { summary } = await send({ edit: { patch, bmc } });
      if (bmc && summary?.done) await checkLogin(node.uuid);
    },
  };
};

/** @type {Action} */
export const EDIT = { name: 'edit', title: 'Edit', role: 'member', yes: 'Preview', did: 'saved', form };
