// The bulk action that installs an image, as `baton deploy --detach` does.
// @ts-check

/** @import { BulkPreview, BulkRequest, DeployPreview, DeployRequest, UserDataWarnings } from 'admin-api' */
/** @import { Action, Form, Send } from './bulk.js' */

import { get } from './api.js';
import { AT_ONCE, effects, FAILURES, failureRule, outage } from './bulk.js';
import { ask, confirm, count, el, field, machines, table } from './draw.js';
import { listed } from './question.js';
import { recentFields, remember } from './recent.js';
import { hasRole } from './user.js';

/** `MACHINES_MAX` in crates/core/model/src/rollout.rs. */
const ROLLOUT_MAX = 20000;
/** `WAIT_MINUTES` in crates/interfaces/cli/src/deploy.rs. */
const WAIT_MINUTES = 20;
const IN_TAB = 'This deployment needs the tab to stay open, and does not begin with one machine of each model.';
const ONLY_ADMINS = 'The cluster runs deployments by itself only for administrators.';
const YES = 'Erase and deploy';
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
const userData = el('textarea', {
  ...TEXT,
  rows: 2,
  placeholder: '#cloud-config, a script, or JSON for Ignition',
  oninput: () => {
    keys.required = !userData.value.trim();
  },
});
const network = el('textarea', { ...TEXT, rows: 2, placeholder: "Bonds, VLANs and addresses in netplan's syntax" });

/** @type {(input: HTMLTextAreaElement) => string | undefined} */
const textOf = (input) => (input.value.trim() ? input.value : undefined);

/** @type {(input: HTMLInputElement, text: string, isShown: boolean) => HTMLElement | string} */
const choice = (input, text, isShown) => (isShown ? el('label', { class: 'check' }, input, text) : '');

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
 * @type {(deploy: DeployRequest) => Promise<unknown>}
 */
const acceptsUserData = async (deploy) => {
  const request = { user_data: deploy.user_data, image: deploy.image, without_keys: !textOf(keys) };
  /** @type {UserDataWarnings} */
  const { warnings } = await ask('/admin/v1/bulk/deploy/user-data', 'POST', request);
  const shown = warnings.map((warning) => el('p', { class: 'warning' }, `Warning: ${warning}.`));
  return warnings.length === 0 || confirm('Deploy with this user data?', shown, YES);
};

const mode = (checked = false) => el('input', { type: 'radio', name: 'mode', required: true, checked });

/**
 * The controls whose values depend on the machines.
 * @param {BulkPreview} plan
 */
const newChoices = (plan) => ({
  leave: mode(plan.active < plan.matching),
  keepData: mode(),
  overwrite: mode(),
  mirror: el('input', { type: 'checkbox' }),
  canary: el('input', { type: 'checkbox', checked: true }),
  wait: el('input', { type: 'checkbox', checked: true }),
  atOnce: el('input', { type: 'number', min: 1, placeholder: `${AT_ONCE}, and more after the first success` }),
  failures: el('input', { type: 'number', min: 0 }),
});

/**
 * The choices of a deployment that has not begun, as after a mistyped image. Other machines must not inherit its mode.
 * @type {{ target: string, choices: ReturnType<typeof newChoices> } | null}
 */
let unfinished = null;

/** @type {Form} */
const form = async (plan, select) => {
  const target = JSON.stringify([select, plan.names, plan.matching, plan.active]);
  const choices = unfinished?.target === target ? unfinished.choices : newChoices(plan);
  const { leave, keepData, overwrite, mirror, canary, wait, atOnce, failures } = choices;
  const obstacle = whyNoRollout(plan);
  const effect = el('div', {});
  const plans = el('div', {});
  const summary = el('p', { class: 'warning', role: 'status' });
  const usualFailures = () => (canary.checked && !obstacle ? 0 : FAILURES);
  const replaces = () => overwrite.checked || keepData.checked;
  const yes = () => (keepData.checked ? 'Reinstall' : YES);
  const options = () => ({ keep_data: keepData.checked, mirror: mirror.checked, network: textOf(network) });
  const drawPlans = async () => {
    const asked = options();
    const query = { select, limit: plan.names.length, ...asked };
    const isPlain = !Object.values(asked).some(Boolean);
    const shown = isPlain ? plan : await get('/admin/v1/bulk/{action}', { path: { action: 'deploy' }, query });
    if (JSON.stringify(asked) !== JSON.stringify(options())) return;
    effect.replaceChildren(...effects(shown).map((line) => el('p', {}, line)));
    plans.replaceChildren(...(shown.deploy ? previewOf(shown.deploy, plan.matching) : []));
  };
  const drawSummary = () => {
    failures.placeholder = String(usualFailures());
    const sentences = [
      keepData.checked ? 'This destroys the systems of these machines.' : 'This destroys data on the disks of these machines.',
      plan.matching > 1 && replaces() && outage(plan, Number(atOnce.value || AT_ONCE)),
      plan.matching > 1 && failureRule(Number(failures.value || usualFailures()), plan.matching),
    ];
    summary.textContent = sentences.filter(Boolean).join(' ');
    const button = summary.closest('dialog')?.querySelector('#ask-yes');
    if (button) button.textContent = yes();
  };
  // The mistake in a network file stands in place of the preview.
  const redrawPlans = () => drawPlans().catch((error) => plans.replaceChildren(el('p', { class: 'warning' }, error.message)));
  const choose = () => {
    mirror.disabled = keepData.checked;
    mirror.checked &&= !keepData.checked;
    // A replacement begins with one machine at a time.
    if (replaces()) {
      atOnce.value ||= '1';
      failures.value ||= '0';
    }
    drawSummary();
    redrawPlans();
  };
  for (const input of [atOnce, failures, canary]) input.oninput = drawSummary;
  for (const input of [leave, keepData, overwrite]) input.onchange = choose;
  for (const input of [mirror, network]) input.onchange = redrawPlans;
  await redrawPlans();
  drawSummary();
  const inUse = `${machines(plan.active)} in use`;
  const modes = el('fieldset', { class: 'modes' }, [
    el('legend', {}, 'Machines in use'),
    choice(leave, `Skip ${inUse}. Only a failed first deployment of this image is repeated.`, plan.active < plan.matching),
    choice(keepData, `Reinstall ${inUse}, and keep the data disks.`, true),
    choice(overwrite, `Overwrite ${inUse}.`, true),
  ]);
  return {
    yes: yes(),
    fields: [
      effect,
      recentFields({ image, checksum, keys }),
      field('Image', image),
      field('Checksum', checksum),
      field('Public SSH keys, one in each line', keys),
      field('The image is configured by', firstBoot),
      field('User data (optional)', userData),
      field('Network file (optional)', network),
      choice(mirror, 'Install on a software mirror of the two smallest disks.', true),
      plans,
      plan.active > 0 ? modes : '',
      choice(wait, `Wait up to ${WAIT_MINUTES} minutes until each installed system reports its start.`, true),
      obstacle
        ? el('p', { class: 'check' }, `${obstacle} ${IN_TAB}`)
        : choice(canary, 'Begin with one machine of each model.', plan.matching > 1),
      plan.matching > 1 ? el('fieldset', {}, field('Machines at once', atOnce), field('Failures to tolerate', failures)) : '',
      summary,
    ],
    async submit(send) {
      unfinished = { target, choices };
      /** @type {DeployRequest} */
      const deploy = {
        image: image.value.trim(),
        checksum: checksum.value.trim() || undefined,
        ssh_keys: textOf(keys) ? [keys.value] : [],
        first_boot: firstBoot.value || undefined,
        user_data: textOf(userData),
        network: textOf(network),
        mirror: mirror.checked || undefined,
        wait_minutes: wait.checked ? WAIT_MINUTES : undefined,
        overwrite: overwrite.checked,
        keep_data: keepData.checked || undefined,
      };
      const limits = { at_once: Number(atOnce.value) || undefined, failures: Number(failures.value || usualFailures()) };
      const lines = keys.value
        .trim()
        .split(/\s*\n\s*/)
        .filter(Boolean);
      if (deploy.user_data && !(await acceptsUserData(deploy))) return;
      /** @type {Send} */
      const sendAndRemember = async (...request) => {
        const result = await send(...request);
        // A mistyped image or key does not get this far.
        if (result.summary?.rollout || result.summary?.done) {
          remember([deploy.image, deploy.checksum ?? ''], lines);
          unfinished = null;
        }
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
  labels: { '--overwrite': 'Overwrite', '--keep-data': 'Reinstall' },
  query: (fields) => `?widen=${!fields.at_once}&progress=true`,
  form,
};
