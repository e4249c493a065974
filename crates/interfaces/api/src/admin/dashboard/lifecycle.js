// The bulk actions for a machine after its first day, as in `baton release`, `rescue`, `edit`, `retire` and `remove`.
// @ts-check

/** @import { EditRequest } from 'admin-api' */
/** @import { Action, Form } from './bulk.js' */

import { confirm, el, field, lines, machines, trouble } from './draw.js';

/** @type {(attributes?: object) => HTMLInputElement} */
const input = (attributes) => el('input', { autocomplete: 'off', spellcheck: 'false', ...attributes });

/** The browser must not fill in the user's own password. */
const PASSWORD = { type: 'password', autocomplete: 'new-password' };

/** @type {Form} */
const rescueForm = () => {
  const password = input({ ...PASSWORD, required: true });
  return {
    fields: [field('Password for the user “rescue”', password)],
    async submit(send) {
      await send({ rescue_password: password.value });
    },
  };
};

/** A change of one of these can remove further values, such as the password of the BMC. */
const FAR_REACHING = /^\/(driver_info|owner|lessee)\b/;

/**
 * Shows what an edit makes of the records, and returns whether the user agrees.
 * @type {(select: string, edit: EditRequest) => Promise<unknown>}
 */
const acceptsResult = async (select, edit) => {
  /** @type {Map<string, string[]>} */
  const results = new Map();
  /** @param {{ node: string, progress?: string }} line */
  const note = ({ node, progress }) => progress && results.set(progress, [...(results.get(progress) ?? []), node]);
  await lines('/admin/v1/bulk/edit', { select, edit, dry_run: true }, note).catch((error) => trouble(error.message));
  const shown = [...results]
    .slice(0, 20)
    .map(([text, nodes]) => el('p', {}, `${nodes.length > 1 ? machines(nodes.length) : nodes[0]}: ${text}`));
  return shown.length === 0 || confirm('Save this result?', shown, 'Save');
};

/** @type {Form} */
const editForm = (plan, select) => {
  const texts = { name: input(), resource_class: input(), description: input() };
  const [address, password, other, value] = [input(), input(PASSWORD), input({ placeholder: 'extra/asset' }), input()];
  // A stored password is sent only to the address for which it was given.
  address.oninput = () => (password.required = address.value !== '');
  password.oninput = () => (address.required = password.value !== '');
  value.oninput = () => (other.required = value.value !== '');
  const forOne = [
    field('Name', texts.name),
    el('fieldset', {}, field('New BMC address', address), field('Password of that BMC', password)),
  ];
  return {
    fields: [
      ...(plan.matching === 1 ? forOne : []),
      field('Resource class', texts.resource_class),
      field('Description', texts.description),
      el('fieldset', {}, field('Another field', other), field('Its text (empty removes it)', value)),
    ],
    async submit(send) {
      const given = Object.entries(texts).map(([key, one]) => [key, one.value.trim()]);
      const changes = given.filter(([, text]) => text);
      if (other.value.trim()) changes.push([other.value.trim().replace(/^\//, ''), value.value]);
      const patch = changes.map(([key, text]) => (text ? { op: 'add', path: `/${key}`, value: text } : { op: 'remove', path: `/${key}` }));
      const bmc = address.value.trim() ? { address: address.value.trim(), password: password.value } : null;
      if (patch.some(({ path }) => FAR_REACHING.test(path)) && !(await acceptsResult(select, { patch, bmc }))) return;
      if (patch.length > 0 || bmc) await send({ edit: { patch, bmc } });
      else trouble('Nothing was changed, because all fields were empty.');
    },
  };
};

/** @type {Action[]} */
export const LIFECYCLE = [
  { name: 'edit', title: 'Edit', role: 'member', yes: 'Save', note: 'Fill in only what should change.', form: editForm },
  {
    name: 'rescue',
    title: 'Rescue',
    role: 'member',
    note: 'Each will restart into a ramdisk. Its disks stay unchanged.',
    form: rescueForm,
  },
  { name: 'unrescue', title: 'End rescue', role: 'member', note: 'Each will restart into its installed system.' },
  { name: 'abort', title: 'Abort', role: 'member', note: 'The waiting cleaning, deployment, inspection or rescue will fail.' },
  { name: 'adopt', title: 'Adopt', role: 'member', note: 'Each becomes active with the system that it runs. Nothing is erased.' },
  { name: 'release', title: 'Release', role: 'member', destroys: true, note: 'This ends any instance, and switches its machine off.' },
  {
    name: 'erase',
    title: 'Erase and release',
    destroys: true,
    role: 'member',
    note: 'This ends any instance.',
  },
  { name: 'retire', title: 'Retire', role: 'member', note: 'A retired machine gets no further instance.', needsReason: true },
  { name: 'unretire', title: 'End retirement', role: 'member', note: 'A release then makes a machine available.' },
  {
    name: 'remove',
    title: 'Remove',
    role: 'admin',
    destroys: true,
    note: 'This deletes nodes without an instance. It neither switches nor erases them.',
  },
];
