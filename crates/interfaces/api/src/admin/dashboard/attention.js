// What needs attention, and the fleet in numbers.

import { welcome } from './add.js';
import { ACTIONS, actionButton } from './bulk.js';
import { corrections, decisions } from './corrections.js';
import { DEPLOY } from './deploy.js';
import { ask, count, drawer, el, fleetLink, heading, node, prose, section, span } from './draw.js';
import { age, lastKnown, perishable } from './freshness.js';
import { panels } from './progress.js';
import { mark, stage } from './status.js';

const NAMES = 8;
/** The characters of a headline that fit on one line of a laptop. */
const HEADLINE_MAX = 100;

const figure = (title, big, note, tone) => el('div', { class: 'figure' },
  el('h2', {}, title), el('div', { class: `big ${tone ?? ''}` }, big), el('p', {}, note));

/** The ages are only those of the conductors that have responded, so they say nothing if a machine has no such conductor. */
const oldestPowerState = (summary, { age_ms: ages, alarm, conductors, never_confirmed: unread }) => {
  const silent = conductors.filter(({ error }) => error).map(({ host }) => host);
  const gap = silent.length > 0 ? `no response from ${silent.join(', ')}` : summary.without_conductor > 0 && `${count(summary.without_conductor)} without a conductor`;
  if (gap) return figure('Oldest power state', 'unknown', gap, 'bad-text');
  const note = `median ${span(ages.p50)} · p99 ${span(ages.p99)}${unread > 0 ? ` · ${count(unread)} not read yet` : ''}`;
  return figure('Oldest power state', perishable(span(ages.max)), lastKnown(note), alarm ? 'bad-text' : '');
};

const figures = (summary, stale) => {
  const { 'power on': on = 0, 'power off': off = 0 } = summary.power_state;
  const faults = Object.values(summary.fault).reduce((sum, n) => sum + n, 0);
  const waiting = summary.outbox.depth;
  const { stream, subscription } = stale.events;
  return el('section', { class: 'figures', 'aria-label': 'Fleet summary' },
    figure('Nodes', count(summary.nodes), lastKnown(`${count(on)} on · ${count(off)} off · ${count(summary.nodes - on - off)} unknown`)),
    oldestPowerState(summary, stale),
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

/** A headline of one line, and the text that goes below it. */
const shorten = ({ headline, detail }) => {
  const title = detail ? headline.slice(0, -`: ${detail}`.length) : headline;
  if (title.length <= HEADLINE_MAX) return { title, detail };
  return { title: `${title.slice(0, HEADLINE_MAX).replace(/ \S*$/, '').replaceAll('`', '')}…`, detail: headline };
};

const problem = (one) => {
  const { title, detail } = shorten(one);
  const remedies = one.select ? [DEPLOY, ...ACTIONS].filter(({ name }) => one.actions.includes(name)) : [];
  const others = one.count - Math.min(one.names.length, NAMES);
  return el('li', {},
    el('h3', {}, prose(title), one.since && el('small', {}, ' · began ', age(one.since), ' ago')),
    detail && el('p', { class: 'error' }, prose(detail)),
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
      drawProblems(problems, () => parts[1].replaceChildren(
        section('Needs attention', problems.length ? null : perishable('no problems'), el('ul', { class: 'problems' }, problems.map(problem)))));
      drawCorrections(report, () => parts[2].replaceChildren(corrections(report)));
      drawStates(summary.provision_state, () => parts[3].replaceChildren(states(summary)));
    },
  };
};
