// What needs attention, and the fleet in numbers.

import { welcome } from './add.js';
import { ACTIONS, actionButton } from './bulk.js';
import { corrections, decisions } from './corrections.js';
import { DEPLOY } from './deploy.js';
import { ask, count, drawer, el, fleetLink, heading, node, prose, section, since, span } from './draw.js';
import { panels } from './progress.js';
import { mark, stage } from './status.js';

const NAMES = 8;

const figure = (title, big, note, tone) => el('div', { class: 'figure' },
  el('h2', {}, title), el('div', { class: `big ${tone ?? ''}` }, big), el('p', {}, note));

const figures = (summary, stale) => {
  const { 'power on': on = 0, 'power off': off = 0 } = summary.power_state;
  const faults = Object.values(summary.fault).reduce((sum, n) => sum + n, 0);
  const waiting = summary.outbox.depth;
  const { stream, subscription } = stale.events;
  return el('section', { class: 'figures', 'aria-label': 'Fleet summary' },
    figure('Nodes', count(summary.nodes), `${count(on)} on · ${count(off)} off · ${count(summary.nodes - on - off)} unknown`),
    figure('Oldest power state', span(stale.age_ms.max), `median ${span(stale.age_ms.p50)} · p99 ${span(stale.age_ms.p99)}`, stale.alarm ? 'bad-text' : ''),
    stream + subscription > 0 && figure('With BMC events', count(stream + subscription), [`${count(stream)} by stream · ${count(subscription)} by subscription · `,
      el('a', { href: '#/events' }, `${count(Math.max(0, stale.nodes - stream - subscription))} without`)]),
    figure('In maintenance', count(summary.maintenance), `${count(faults)} after a fault`),
    figure('Busy', count(summary.locked), `${count(summary.changing_power)} changing power`),
    (summary.outbox.sending || waiting > 0) && figure('Events for Nova', count(waiting), waiting ? `oldest ${span(summary.outbox.oldest_age_ms)}` : 'all delivered'));
};

const states = (summary) => {
  const rows = Object.entries(summary.provision_state).sort((a, b) => b[1] - a[1]);
  const most = Math.max(1, ...rows.map(([, n]) => n));
  const bars = rows.flatMap(([state, n]) => {
    const status = stage(state);
    return [el('span', { class: 'marked' }, mark(status), el('a', { href: fleetLink(`state=${state.replaceAll(' ', '-')}`) }, state)),
      el('div', { class: 'bar' }, el('i', { class: status.kind, width: `${(100 * n / most).toFixed(2)}%` })), el('b', {}, count(n))];
  });
  return section('Provision states', null, el('div', { class: 'bars' }, bars));
};

const problem = (one) => {
  const remedies = one.select ? [DEPLOY, ...ACTIONS].filter(({ name }) => one.actions.includes(name)) : [];
  const others = one.count - Math.min(one.names.length, NAMES);
  return el('li', {},
    el('h3', {}, prose(one.headline), one.since && el('small', {}, ` for ${since(one.since)}`)),
    el('p', {}, prose(one.help)),
    el('p', { class: 'names' },
      one.names.slice(0, NAMES).map((name) => [one.select ? node(name) : el('span', { class: 'mono' }, name), ' ']),
      one.names.length > 0 && others > 0 && `and ${count(others)} more `,
      one.select && el('a', { href: fleetLink(one.select) }, 'Show in the fleet')),
    remedies.length > 0 && el('div', { class: 'actions for-power' }, remedies.map((action) => actionButton(action, one.select))),
    one.select && one.decisions.length > 0 && el('div', { class: 'actions for-admin' }, decisions(one.decisions, one.select)));
};

export const attention = ({ root }) => {
  const parts = [el('div', {}), el('div', { class: 'urgent' }), el('div', {}), el('div', {})];
  const drawTop = drawer();
  const drawCorrections = drawer();
  const drawProblems = drawer();
  const drawStates = drawer();
  root.replaceChildren(heading('Attention'), panels, ...parts);
  return {
    async refresh(_, summary) {
      const [problems, stale, report] = await Promise.all(['attention', 'staleness?worst=1', 'corrections'].map((what) => ask(`/admin/v1/${what}`)));
      const isEmpty = summary.nodes === 0;
      drawTop(isEmpty || [summary, stale], () => {
        // The figures change at each refresh, which must not take the focus from their link.
        const hadFocus = parts[0].contains(document.activeElement);
        parts[0].replaceChildren(isEmpty ? welcome() : figures(summary, stale));
        if (hadFocus) parts[0].querySelector('a')?.focus({ preventScroll: true });
      });
      parts[1].hidden = isEmpty && problems.length === 0;
      parts[2].hidden = isEmpty;
      parts[3].hidden = isEmpty;
      drawProblems([Math.floor(Date.now() / 60000), problems], () => parts[1].replaceChildren(
        section('Needs attention', problems.length ? null : 'no problems', el('ul', { class: 'problems' }, problems.map(problem)))));
      drawCorrections(report, () => parts[2].replaceChildren(corrections(report)));
      drawStates(summary.provision_state, () => parts[3].replaceChildren(states(summary)));
    },
  };
};
