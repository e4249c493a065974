// The bulk actions for a machine after its first day, as in `baton release`, `rescue`, `retire` and `remove`.
// @ts-check

/** @import { Action, Form } from './bulk.js' */

import { field, newPassword } from './draw.js';

/** @type {Form} */
const rescueForm = async () => {
  const password = newPassword({ required: true });
  return {
    fields: [field('Password for the user “rescue”', password)],
    async submit(send) {
      await send({ rescue_password: password.value });
    },
  };
};

/** @type {Action[]} */
export const LIFECYCLE = [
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
    did: 'removed',
    destroys: true,
    note: 'This deletes nodes without an instance. It neither switches nor erases them.',
  },
];
