// All operations on many machines: rollouts, which the cluster stores, and those that a conductor runs for a client.
// @ts-check

/** @import { ClientOperation, Rollout, RolloutDetail, RolloutMachine, RolloutStatus } from 'admin-api' */

import { get, post } from './api.js';
import { ACTIONS, failureRule } from './bulk.js';
import { confirm, count, drawer, el, heading, machines, node, prose, section, table, tag, trouble } from './draw.js';
import { stageTimes } from './progress.js';

/** An older rollout is listed only until it ends. */
const RECENT = 10;
/** As many as the table of the fleet has. */
const MACHINES_SHOWN = 200;
const ROLLOUT_CANCELLED = 'Machines in progress are finished. No other is started.';
const OPERATION_CANCELLED =
  'No further machine is started. A machine in progress finishes its current step, and gets no further one. Only a release runs to its end.';
const HEAD = [['Operation'], ['Status'], ['Progress', 'wrap'], ['Action', 'wrap'], ['Started', 'wrap']];
/** @type {Partial<Record<RolloutStatus, string>>} */
const TAGS = { running: 'leader', paused: 'warn', stopped: 'bad' };
/** @type {Record<string, string>} */
const TITLES = {
  deploy: 'Deploy',
  enroll: 'Add machines',
  fence: 'Fence',
  passwords: 'Change BMC passwords',
};

/** @param {string | null} time */
const when = (time) => (time ? new Date(time).toLocaleString() : '');

/** @param {Rollout} one */
const isOpen = (one) => one.status !== 'finished' && one.status !== 'cancelled';

/** @param {Rollout} rollout */
const purpose = ({ image, runbook, deployment, erases }) => {
  if (erases) return 'Erase and release';
  if (!image) return `Baseline ${runbook}`;
  if (deployment?.keep_data) return `Reinstall ${image}, and keep the data disks`;
  return `Deploy ${image}${deployment?.overwrite ? ', and overwrite machines in use' : ''}`;
};

/**
 * What happens to the machines that wait.
 * @param {Rollout} rollout
 */
const effectOf = ({ image, deployment, erases }) => {
  if (erases) return 'The waiting machines are released and erased, which destroys all data on their disks.';
  if (!image) return 'The waiting machines are changed and restarted.';
  if (deployment?.keep_data) return 'The waiting machines are reinstalled, which destroys their systems. Their data disks are kept.';
  const inUse = deployment?.overwrite ? 'That includes machines in use.' : 'Machines in use are skipped.';
  const raid = deployment?.raid ? ' RAID volumes that differ from their target are replaced.' : '';
  return `The waiting machines are deployed, which destroys data on their disks. ${inUse}${raid}`;
};

/** @param {Rollout} rollout */
const paceOf = ({ at_once: atOnce, per_rack: perRack, failures, total, deployment }) => {
  const inRack = perRack < atOnce ? `, and ${count(perRack)} in a rack` : '';
  const widened = (deployment?.widened ?? 0) > atOnce ? `, and up to ${count(deployment?.widened)} after the first success` : '';
  return [
    (deployment?.canary ?? true) && 'It begins with one machine of each model.',
    `It works on ${machines(atOnce)} at once${inRack}${widened}.`,
    deployment?.wait_minutes && `It waits up to ${deployment.wait_minutes} minutes for each system.`,
    failureRule(failures, total),
  ]
    .filter(Boolean)
    .join(' ');
};

/** @param {(Rollout | ClientOperation) & { skipped?: number }} operation */
const progress = ({ done, total, failed, skipped = 0, running, waiting }) => {
  const others = Object.entries({ failed: failed - skipped, skipped, running, 'not started': waiting }).filter(([, n]) => n > 0);
  return [`${count(done)} of ${count(total)} done`, ...others.map(([word, n]) => `${count(n)} ${word}`)].join(', ');
};

/** @param {Rollout | ClientOperation} one */
const started = (one) => [when(one.created_at), one.user && ` by ${one.user}`];

/** @param {Rollout} one */
const rolloutRow = (one) => {
  const link = el('a', { href: `#/operations/${one.id}` }, `Rollout ${one.id}`);
  return [link, tag(one.status, TAGS[one.status]), progress(one), purpose(one), started(one)];
};

/** @param {ClientOperation} one */
const clientRow = (one) => {
  const title = ACTIONS.find(({ name }) => name === one.kind)?.title ?? TITLES[one.kind] ?? one.kind;
  const onclick = async () => {
    if (!one.id || !(await confirm(title, el('p', {}, OPERATION_CANCELLED), 'Cancel operation'))) return;
    await post('/admin/v1/operations/{operation}/cancel', { path: { operation: one.id } }).catch((error) => trouble(error.message));
  };
  const cancel = one.id && el('button', { type: 'button', class: 'for-power', onclick }, 'Cancel operation');
  return [`Client of ${one.conductor}`, [tag('running', TAGS.running), ' ', cancel], progress(one), title, started(one)];
};

/** @param {Rollout} one */
const buttons = (one) => {
  /** @type {(verb: 'pause' | 'resume' | 'cancel', title: string, effect?: string) => HTMLElement} */
  const button = (verb, title, effect) => {
    const onclick = async () => {
      if (effect && !(await confirm(`Rollout ${one.id}`, el('p', {}, effect), title))) return;
      await post(`/admin/v1/rollouts/{rollout}/${verb}`, { path: { rollout: String(one.id) } }).catch((error) => trouble(error.message));
    };
    return el('button', { type: 'button', onclick }, title);
  };
  return [
    one.status === 'running' ? button('pause', 'Pause') : button('resume', 'Resume', `${effectOf(one)} ${paceOf(one)}`),
    button('cancel', 'Cancel rollout', ROLLOUT_CANCELLED),
  ];
};

/** @type {(machine: RolloutMachine, rollout: Rollout) => unknown[]} */
const machineRow = ({ name, stage, error, since }, { status }) => [
  node(name),
  stage === 'waiting' && status === 'cancelled' ? 'not started' : stage,
  el('span', { class: stage !== 'skipped' && 'bad-text' }, prose(error ?? '')),
  when(since),
];

/**
 * Returns a function that replaces the children of `root` if `data` has changed. Its table stays scrolled.
 * @param {HTMLElement} root
 */
const updater = (root) => {
  const draw = drawer();
  return (/** @type {unknown} */ data, /** @type {() => (Node | string)[]} */ children) =>
    draw(data, () => {
      const left = root.querySelector('.scroll')?.scrollLeft;
      root.replaceChildren(...children());
      root.querySelector('.scroll')?.scrollTo({ left });
    });
};

/** Its parts are drawn separately, so that progress does not take the focus from a button. */
const rolloutSection = () => {
  const parts = [el('div'), el('div', { class: 'actions for-admin' }), el('div')];
  const [drawSummary, drawButtons, drawMachines] = parts.map(updater);
  const title = el('h2');
  /** @param {RolloutDetail} one */
  const show = (one) => {
    drawSummary(one, () => {
      title.replaceChildren(`Rollout ${one.id} `, tag(one.status, TAGS[one.status]), el('small', {}, progress(one)));
      const stopped = 'Stopped after too many failures. Correct the cause, then resume or cancel it.';
      const description = el('p', { class: 'none' }, paceOf(one));
      return [
        el('p', { class: 'purpose' }, purpose(one)),
        description,
        one.status === 'stopped' ? el('p', { class: 'warning' }, stopped) : '',
      ];
    });
    drawButtons([one.id, one.status], () => (isOpen(one) ? buttons(one) : []));
    drawMachines([one.id, one.status, one.machines, one.stages], () => {
      const failedFirst = [...one.machines].sort((a, b) => Number(!a.error) - Number(!b.error));
      const rows = failedFirst.slice(0, MACHINES_SHOWN).map((machine) => machineRow(machine, one));
      const more = `Not listed: ${machines(one.total - rows.length)}. See \`baton rollout show ${one.id}\`.`;
      return [
        table([['Node'], ['Stage'], ['Error', 'wrap wide'], ['Since']], rows, 'No machine is in progress or has failed.'),
        rows.length < one.total ? el('p', { class: 'none' }, prose(more)) : '',
        stageTimes(one.stages),
      ];
    });
  };
  return { root: el('section', { class: 'rollout', hidden: true }, title, parts), show };
};

/**
 * `rest` is the id of the rollout whose machines are shown; by default the newest.
 * @param {{ root: HTMLElement, rest: string }} place
 */
export const operations = ({ root, rest }) => {
  const [list, detail] = [el('div'), rolloutSection()];
  const drawList = updater(list);
  const missing = el('p', { hidden: true }, `There is no rollout ${rest}.`);
  root.replaceChildren(heading('Operations'), missing, ...(rest ? [detail.root, list] : [list, detail.root]));
  return {
    async refresh() {
      const [{ rollouts }, clients] = await Promise.all([get('/admin/v1/rollouts', {}), get('/admin/v1/operations', {})]);
      const listed = rollouts.filter((one, at) => at < RECENT || isOpen(one) || one.running > 0);
      drawList([listed, clients], () => {
        const rows = [...clients.operations.map(clientRow), ...listed.map(rolloutRow)];
        return [section('Operations', null, table(HEAD, rows, 'No deployment, rollout of a baseline or other bulk action is running.'))];
      });
      const chosen = rollouts.find((one) => !rest || String(one.id) === rest);
      if (chosen) {
        const [rollout, isSmall] = [String(chosen.id), chosen.total <= MACHINES_SHOWN];
        detail.show(await get('/admin/v1/rollouts/{rollout}', { path: { rollout }, query: { machines: isSmall ? 'all' : null } }));
      }
      detail.root.hidden = !chosen;
      missing.hidden = !rest || Boolean(chosen);
    },
  };
};
