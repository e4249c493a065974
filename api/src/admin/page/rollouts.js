// Rollouts of baselines: their progress, and the buttons that pause, resume and cancel them.

import { ask, confirm, count, el, node, section, table, tag, trouble } from './draw.js';

const PATH = '/admin/v1/rollouts';
const ROLLOUTS_SHOWN = 10;
const MACHINES_SHOWN = 100;
const COUNTS = ['waiting', 'running', 'done', 'failed'];
const HEAD = [['Rollout'], ['Baseline'], ['Status'], ['Waiting', 'number'], ['Running', 'number'], ['Done', 'number'], ['Failed', 'number'], ['Started']];
const KINDS = { running: 'leader', paused: 'warn', stopped: 'bad' };
const ORDERS = {
  pause: { title: 'Pause', from: ['running'] },
  resume: { title: 'Resume', from: ['paused', 'stopped'], effect: 'The waiting machines are changed and restarted.' },
  cancel: { title: 'Cancel rollout', from: ['running', 'paused', 'stopped'], effect: 'Machines in progress are finished. No other is started.' },
};

const when = (time) => new Date(time).toLocaleString();

const order = async (id, verb) => {
  const { title, effect } = ORDERS[verb];
  if (!effect || await confirm(`Rollout ${id}`, el('p', {}, effect), title)) await ask(`${PATH}/${id}/${verb}`, 'POST', {});
};

const detail = (one) => {
  const buttons = Object.entries(ORDERS).filter(([, { from }]) => from.includes(one.status)).map(([verb, { title }]) =>
    el('button', { type: 'button', onclick: () => order(one.id, verb).catch((error) => trouble(error.message)) }, title));
  const rows = one.machines.slice(0, MACHINES_SHOWN).map((machine) => [node(machine.name), machine.stage, when(machine.since), machine.error ?? '']);
  return section(`Rollout ${one.id}`, `${one.runbook} · ${one.status} · ${count(one.done)} of ${count(one.total)} done`,
    buttons.length > 0 && el('div', { class: 'actions' }, buttons),
    table([['Node'], ['Stage'], ['Since'], ['Error', 'wrap']], rows, 'No machine is in progress or has failed.'),
    one.machines.length > MACHINES_SHOWN && el('p', { class: 'none' }, el('code', {}, `baton rollout show ${one.id}`), ' lists the others.'));
};

/** The newest rollouts and all that have not ended, and the machines of the rollout `id` or else of the newest one. */
export const loadRollouts = async (id) => {
  const { rollouts } = await ask(PATH);
  const chosen = rollouts.find((one) => String(one.id) === id) ?? rollouts[0];
  return {
    all: rollouts.filter((one, at) => at < ROLLOUTS_SHOWN || ['running', 'paused'].includes(one.status)),
    chosen: chosen && await ask(`${PATH}/${chosen.id}`),
  };
};

export const rollouts = ({ all, chosen }) => {
  if (!chosen) return [];
  const rows = all.map((one) => [
    el('a', { href: `#/baselines/${one.id}` }, `Rollout ${one.id}`), one.runbook, tag(one.status, KINDS[one.status]),
    ...COUNTS.map((key) => count(one[key])), when(one.created_at),
  ]);
  return [section('Rollouts', null, table(HEAD, rows)), detail(chosen)];
};
