// The bulk action that installs an image, as `baton deploy` does.

import { el, field, machines } from './draw.js';

const TEXT = { autocomplete: 'off', spellcheck: 'false' };

// They keep their values, because a deployment is often repeated: after a correction, or for the next rack.
const image = el('input', { ...TEXT, required: true, placeholder: 'https://images.example.org/debian.qcow2' });
const checksum = el('input', { ...TEXT, placeholder: 'SHA-256 digits, or the URL of a checksum file' });
const keys = el('textarea', { ...TEXT, rows: 3, required: true, placeholder: 'ssh-ed25519 AAAA…', oninput: () => {
  keys.setCustomValidity(keys.value.includes('PRIVATE KEY') ? 'This is a private key. Use the file that ends in .pub.' : '');
} });
const firstBoot = el('select', {}, [['', 'Ignition for CoreOS and Flatcar, otherwise cloud-init'], ['cloud-init', 'cloud-init'], ['ignition', 'Ignition']]
  .map(([value, text]) => el('option', { value }, text)));

const form = (plan) => {
  // Required if the action would refuse every machine without it.
  const overwrite = el('input', { type: 'checkbox', required: plan.active === plan.matching });
  return {
    fields: [
      field('Image', image),
      field('Checksum', checksum),
      field('Public SSH keys, one in each line', keys),
      field('The image is configured by', firstBoot),
      el('p', { class: 'warning' }, 'The disks of these machines are erased.'),
      plan.active > 0 ? el('label', { class: 'check' }, overwrite, `Overwrite ${machines(plan.active)} in use. Without this, machines in use are left unchanged.`) : '',
    ],
    values: () => ({
      deploy: {
        image: image.value.trim(),
        checksum: checksum.value.trim() || undefined,
        ssh_keys: [keys.value],
        first_boot: firstBoot.value || undefined,
        overwrite: overwrite.checked,
      },
    }),
  };
};

export const DEPLOY = { name: 'deploy', title: 'Deploy', yes: 'Erase and deploy', did: 'deployed', first: 'Checking the image…', form };
