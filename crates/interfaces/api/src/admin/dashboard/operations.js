// All operations on many machines: rollouts, which the cluster stores, and those that a conductor runs for a client.
// @ts-check

/** @import { ClientOperation, Rollout, RolloutDetail, RolloutMachine, RolloutStatus } from 'admin-api' */

import { get, post } from './api.js';
import { ACTIONS } from './bulk.js';
import { confirm, count, drawer, el, heading, machines, node, prose, section, table, tag, trouble } from './draw.js';
import { stageTimes } from './progress.js';

/** An older rollout is listed only until it ends. */
const RECENT = 10;
/** As many as the table of the fleet has. */
const MACHINES_SHOWN = 200;
const CANCELLED = 'Machines in progress are finished. No other is started.';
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

/** @param {Rollout} one */
const purpose = (one) => (one.image ? `Deploy ${one.image}` : `Baseline ${one.runbook}`);

/** @param {Rollout | ClientOperation} one */
const progress = ({ done, total, failed, running, waiting }) => {
  const others = Object.entries({ failed, running, 'not started': waiting }).filter(([, n]) => n > 0);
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
    if (!one.id || !(await confirm(title, el('p', {}, CANCELLED), 'Cancel operation'))) return;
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
  const effect = `The waiting machines are ${one.image ? 'deployed, which destroys data on their disks' : 'changed and restarted'}.`;
  return [
    one.status === 'running' ? button('pause', 'Pause') : button('resume', 'Resume', effect),
    button('cancel', 'Cancel rollout', CANCELLED),
  ];
};

/** @param {RolloutMachine} one */
const machineRow = (one) => [node(one.name), one.stage, el('span', { class: 'bad-text' }, prose(one.error ?? '')), when(one.since)];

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
      return [el('p', { class: 'none' }, purpose(one)), one.status === 'stopped' ? el('p', { class: 'warning' }, stopped) : ''];
    });
    drawButtons([one.id, one.status], () => (isOpen(one) ? buttons(one) : []));
    drawMachines([one.id, one.machines, one.stages], () => {
      const failedFirst = [...one.machines].sort((a, b) => Number(!a.error) - Number(!b.error));
      const rows = failedFirst.slice(0, MACHINES_SHOWN).map(machineRow);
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
