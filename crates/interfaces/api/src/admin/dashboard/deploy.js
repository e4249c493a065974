// The bulk action that installs an image, as `baton deploy --detach` does.
// @ts-check

/** @import { BulkPreview, BulkRequest, DeployPreview, DeployRequest, UserDataWarnings } from 'admin-api' */
/** @import { Action, Form, Send } from './bulk.js' */

import { get } from './api.js';
import { AT_ONCE, effects, FAILURES, listed, pace } from './bulk.js';
import { ask, confirm, count, el, field, machines, table, trouble } from './draw.js';
import { hasRole } from './user.js';

/** `MACHINES_MAX` in crates/core/model/src/rollout.rs. */
const ROLLOUT_MAX = 20000;
/** `WAIT_MINUTES` in crates/interfaces/cli/src/deploy.rs. */
const WAIT_MINUTES = 20;
const IN_TAB = 'This deployment needs the tab to stay open, and does not begin with one machine of each model.';
const ONLY_ADMINS = 'The cluster runs deployments by itself only for administrators.';
const YES = 'Erase and deploy';
const RECENT_MAX = 10;
/** The names of the two lists in `localStorage`. */
const [IMAGES, KEYS] = ['recent-images', 'recent-keys'];
/** A URL with a user, a query or a fragment can contain a password or a signature. `@sha256:` is the digest of an OCI image. */
const SECRET = /[?#]|@(?!sha\d+:[\da-f]+$)/;
const PUBLIC_KEY = /^(ssh|ecdsa|sk)-\S+\s+AAAA/;
const TEXT = { autocomplete: 'off', spellcheck: 'false' };

// They keep their values, because a deployment is often repeated: after a correction, or for the next rack.
const image = el('input', { ...TEXT, required: true, placeholder: 'https://images.example.org/debian.qcow2' });
const checksum = el('input', { ...TEXT, placeholder: 'SHA-256 digits, or the URL of a checksum file' });
const keys = el('textarea', {
  ...TEXT,
  rows: 3,
  required: true,
  placeholder: 'ssh-ed25519 AAAA…',
  oninput: () => {
    keys.setCustomValidity(keys.value.includes('PRIVATE KEY') ? 'This is a private key. Use the file that ends in .pub.' : '');
  },
});
const firstBoot = el('select', {}, [
  el('option', { value: '' }, 'Ignition for CoreOS and Flatcar, otherwise cloud-init'),
  el('option', { value: 'cloud-init' }, 'cloud-init'),
  el('option', { value: 'ignition' }, 'Ignition'),
]);
const userData = el('textarea', { ...TEXT, rows: 2, placeholder: '#cloud-config, a script, or JSON for Ignition' });

/**
 * The entries of a list, newest first. An entry is an image and its checksum, or the keys of one deployment.
 * @type {(list: string) => string[][]}
 */
const recent = (list) => JSON.parse(localStorage.getItem(list) ?? '[]');

/** @type {(list: string, entry: string[], isSame: (other: string[]) => boolean) => void} */
const store = (list, entry, isSame) => {
  const entries = [entry, ...recent(list).filter((other) => !isSame(other))];
  localStorage.setItem(list, JSON.stringify(entries.slice(0, RECENT_MAX)));
};

/** @type {(source: string[], lines: string[]) => void} */
const remember = (source, lines) => {
  if (!source.some((url) => SECRET.test(url))) store(IMAGES, source, ([url]) => url === source[0]);
  if (lines.every((line) => PUBLIC_KEY.test(line))) store(KEYS, lines, (other) => String(other) === String(lines));
};

/** @type {(label: string, list: string, text: (entry: string[]) => string, fill: (entry: string[]) => void) => HTMLElement[]} */
const recentField = (label, list, text, fill) => {
  const entries = recent(list);
  const options = ['Choose…', ...entries.map(text)].map((one) => el('option', {}, one));
  const select = el('select', { onchange: () => select.selectedIndex > 0 && fill(entries[select.selectedIndex - 1]) }, options);
  return entries.length > 0 ? [field(label, select)] : [];
};

/** @param {string} line */
const keyName = (line) => {
  const [type, key, ...comment] = line.split(/\s+/);
  return `${comment.join(' ') || type} (…${key.slice(-8)})`;
};

const recentFields = () => {
  const fields = [
    ...recentField(
      'Recent images',
      IMAGES,
      ([url]) => `${url.split('/').at(-1)} (${url})`,
      (source) => ([image.value, checksum.value] = source),
    ),
    ...recentField(
      'Recent keys',
      KEYS,
      (lines) => lines.map(keyName).join(', '),
      (lines) => {
        keys.value = lines.join('\n');
        keys.setCustomValidity('');
      },
    ),
  ];
  const forget = () => {
    for (const list of [IMAGES, KEYS]) localStorage.removeItem(list);
    root.remove();
    image.focus();
  };
  const root = el('div', { class: 'recent' }, fields, el('button', { type: 'button', onclick: forget }, 'Forget all'));
  return fields.length > 0 ? root : '';
};

/** @type {(input: HTMLInputElement, text: string, isShown: boolean) => HTMLElement | string} */
const checkBox = (input, text, isShown) => (isShown ? el('label', { class: 'check' }, input, text) : '');

/** @type {(preview: DeployPreview, total: number) => (HTMLElement | string)[]} */
const previewOf = ({ machines: plans, warnings, raid }, total) => [
  table(
    [['Node'], ['Disk', 'wrap'], ['Port'], ['Address']],
    plans.map((one) => [one.node, one.disk, one.port, one.address]),
  ),
  total > plans.length ? el('p', {}, `and ${count(total - plans.length)} more`) : '',
  ...warnings.map(({ cause, nodes }) => el('p', { class: 'warning' }, `Warning: ${cause}. ${listed(nodes)}`)),
  raid.length > 0 ? el('p', { class: 'warning' }, `Warning: only baton deploy --raid applies target_raid_config. ${listed(raid)}`) : '',
];

/**
 * Why the deployment cannot be a rollout, as far as the preview shows it.
 * @param {BulkPreview} plan
 */
const whyNoRollout = (plan) => {
  if (!hasRole('admin')) return ONLY_ADMINS;
  return plan.matching > ROLLOUT_MAX && `The cluster runs deployments by itself only for up to ${count(ROLLOUT_MAX)} machines.`;
};

/** @type {(send: Send, deploy: DeployRequest, canary: boolean, limits: Partial<BulkRequest>) => Promise<void>} */
const startRollout = async (send, deploy, canary, limits) => {
  const place = location.hash;
  const { summary, refusal } = await send(
    { deploy: { ...deploy, detach: true, canary }, ...limits },
    'Keep this tab open until the image is checked. Then the cluster continues without it.',
  );
  if (refusal === 403) {
    // The user has not agreed to erase many disks without a canary.
    const text = `${ONLY_ADMINS} ${IN_TAB}`;
    if (await confirm('Deploy from this tab?', el('p', {}, text), YES)) await send({ deploy, ...limits });
  }
  // The check can take minutes. A user who has begun something else gets only the link in the panel.
  const isWaiting = location.hash === place && !document.querySelector('dialog[open], .unfinished');
  if (summary?.rollout && isWaiting) location.hash = `#/operations/${summary.rollout}`;
};

/**
 * Whether the user data is sound, or the operator accepts its warnings.
 * @type {(text: string) => Promise<unknown>}
 */
const acceptsUserData = async (text) => {
  /** @type {UserDataWarnings} */
  const { warnings } = await ask('/admin/v1/bulk/deploy/user-data', 'POST', { user_data: text });
  const shown = warnings.map((warning) => el('p', { class: 'warning' }, `Warning: ${warning}.`));
  return warnings.length === 0 || confirm('Deploy with this user data?', shown, YES);
};

/** @type {Form} */
const form = (plan, select) => {
  // Required if the action would refuse every machine without it.
  const overwrite = el('input', { type: 'checkbox', required: plan.active === plan.matching });
  const canary = el('input', { type: 'checkbox', checked: true });
  const wait = el('input', { type: 'checkbox', checked: true });
  const obstacle = whyNoRollout(plan);
  const keepData = el('input', { type: 'checkbox' });
  const atOnce = el('input', { type: 'number', min: 1, placeholder: `${AT_ONCE}, and more after the first success` });
  const failures = el('input', { type: 'number', min: 0 });
  const [effect, plans, summary] = [el('div', {}), el('div', {}), el('p', { class: 'warning', role: 'status' })];
  const hasCanary = () => canary.checked && !obstacle;
  const usualFailures = () => (hasCanary() ? 0 : FAILURES);
  const replaces = () => overwrite.checked || keepData.checked;
  /** @param {BulkPreview} shown */
  const drawPlans = (shown) => {
    effect.replaceChildren(...effects(shown).map((line) => el('p', {}, line)));
    plans.replaceChildren(...(shown.deploy ? previewOf(shown.deploy, plan.matching) : []));
  };
  const drawPace = () => {
    failures.placeholder = String(usualFailures());
    const limits = replaces() ? pace(plan, Number(atOnce.value || AT_ONCE), Number(failures.value || usualFailures())) : '';
    const loss = keepData.checked ? 'This destroys the systems of these machines.' : 'This destroys data on the disks of these machines.';
    summary.textContent = `${loss} ${limits}`;
    const yes = summary.closest('dialog')?.querySelector('#ask-yes');
    if (yes) yes.textContent = keepData.checked ? 'Reinstall' : YES;
  };
  for (const input of [atOnce, failures, canary]) input.oninput = drawPace;
  /** The two ways to replace a system exclude each other. Each begins with one machine at a time. */
  const choose = async (/** @type {HTMLInputElement} */ other) => {
    other.checked = false;
    overwrite.required = plan.active === plan.matching && !keepData.checked;
    if (replaces()) [atOnce.value, failures.value] = [atOnce.value || '1', failures.value || '0'];
    drawPace();
    if (!keepData.checked) return drawPlans(plan);
    const query = { select, limit: plan.names.length, keep_data: true };
    const kept = await get('/admin/v1/bulk/{action}', { path: { action: 'deploy' }, query }).catch((error) => trouble(error.message));
    return kept && keepData.checked ? drawPlans(kept) : undefined;
  };
  [overwrite.onchange, keepData.onchange] = [() => choose(keepData), () => choose(overwrite)];
  drawPlans(plan);
  drawPace();
  return {
    fields: [
      effect,
      recentFields(),
      field('Image', image),
      field('Checksum', checksum),
      field('Public SSH keys, one in each line', keys),
      field('The image is configured by', firstBoot),
      field('User data (optional)', userData),
      plans,
      checkBox(wait, `Wait up to ${WAIT_MINUTES} minutes until each installed system reports its start.`, true),
      obstacle
        ? el('p', { class: 'check' }, `${obstacle} ${IN_TAB}`)
        : checkBox(canary, 'Begin with one machine of each model, and stop at the first failure.', plan.matching > 1),
      checkBox(
        overwrite,
        `Overwrite ${machines(plan.active)} in use. Without this or the next option, they are left unchanged.`,
        plan.active > 0,
      ),
      checkBox(keepData, `Reinstall ${machines(plan.active)} in use, and keep the data disks.`, plan.active > 0),
      plan.matching > 1 ? el('fieldset', {}, field('Machines at once', atOnce), field('Failures to tolerate', failures)) : '',
      summary,
    ],
    async submit(send) {
      /** @type {DeployRequest} */
      const deploy = {
        image: image.value.trim(),
        checksum: checksum.value.trim() || undefined,
        ssh_keys: [keys.value],
        first_boot: firstBoot.value || undefined,
        user_data: userData.value.trim() ? userData.value : undefined,
        wait_minutes: wait.checked ? WAIT_MINUTES : undefined,
        overwrite: overwrite.checked,
        keep_data: keepData.checked || undefined,
      };
      const limits = { at_once: Number(atOnce.value) || undefined, failures: Number(failures.value || usualFailures()) };
      const lines = keys.value.trim().split(/\s*\n\s*/);
      if (deploy.user_data && !(await acceptsUserData(deploy.user_data))) return;
      /** @type {Send} */
      const sendAndRemember = async (...request) => {
        const result = await send(...request);
        // A mistyped image or key does not get this far.
        if (result.summary?.rollout || result.summary?.done) remember([deploy.image, deploy.checksum ?? ''], lines);
        return result;
      };
      await (obstacle ? sendAndRemember({ deploy, ...limits }) : startRollout(sendAndRemember, deploy, canary.checked, limits));
    },
  };
};

/** @type {Action} */
export const DEPLOY = {
  name: 'deploy',
  title: 'Deploy',
  role: 'member',
  destroys: true,
  yes: YES,
  did: 'deployed',
  first: 'Checking the image…',
  query: (fields) => `?widen=${!fields.at_once}&progress=true`,
  form,
};
