// The conductors, and the locks that their work holds.

import { ask, bytes, confirm, count, deadline, drawer, el, heading, node, section, span, table, tag, trouble } from './draw.js';
import { age, growing, perishable, ticking } from './freshness.js';

const ROLES = [['Host'], ['Role'], ['State'], ['Version'], ['Feature level', 'number'], ['Nodes', 'number'], ['Group'], ['Rack'], ['Log lag', 'number'], ['Last contact', 'number'], ['Address', 'mono']];
const LOCKS = [['Node'], ['Operation'], ['Step'], ['Conductor'], ['Age', 'number'], ['Deadline'], ['Request', 'mono'], ['', 'number']];

/** Only the leader knows when it has last heard of a conductor, but all know since when one is down. */
const lastContact = (one, leases) => {
  if (one.status === 'down') return [age(leases.find((lease) => lease.id === one.id)?.status_since), ' ago'];
  return one.leader || one.heard_ms === null ? '–' : [growing(one.heard_ms), ' ago'];
};

const member = (members, leases) => (one) => [
  [one.host ?? `conductor ${one.id}`, one.id === members.me && el('span', { class: 'sub' }, 'this conductor')],
  tag(one.leader ? 'leader' : one.role ?? 'not a member', one.leader && 'leader'),
  perishable(tag(one.status ?? 'not started', { down: 'bad', draining: 'warn' }[one.status])),
  one.version ?? '–', one.feature_level ?? '–',
  count(one.nodes), one.conductor_group || '–', one.rack || '–',
  one.behind === null ? '–' : count(one.behind), lastContact(one, leases), one.address ?? '–'];

const breakLock = async (lock, readAt) => {
  const name = lock.name ?? lock.node;
  const reason = await confirm('Break this lock?',
    [el('p', {}, `${lock.holder} has held the lock of ${name} for ${span(lock.age_ms + Date.now() - readAt)} (${lock.purpose}). The operation fails with your reason.`),
      lock.break_warning ? el('p', { class: 'bad-text' }, lock.break_warning) : ''],
    'Break the lock', true);
  if (!reason) return;
  try {
    const { warning } = await ask(`/admin/v1/nodes/${encodeURIComponent(lock.node)}/lock/break`, 'POST', { intent: lock.intent, reason });
    // The job may have started while the dialog was open.
    if (warning) trouble(`${name}: ${warning}`);
  } catch (error) {
    trouble(error.message);
  }
};

const lock = (readAt) => (one) => [
  node(one.name ?? one.node), [one.purpose, el('span', { class: 'sub' }, one.action)], one.step ?? '–', one.holder, growing(one.age_ms),
  one.overdue ? el('span', { class: 'bad-text' }, 'exceeded') : ticking(() => deadline(readAt + one.remaining_ms - Date.now()) ?? 'for each step'),
  one.request_id ? `${one.request_id.slice(0, 12)}…` : '–',
  el('button', { class: 'danger for-admin', type: 'button', onclick: () => breakLock(one, readAt) }, 'Break')];

export const cluster = ({ root }) => {
  const parts = [el('div', {}), el('div', {})];
  const drawLocks = drawer();
  root.replaceChildren(heading('Cluster'), ...parts);
  return {
    async refresh(members) {
      const [own, locks, { leases }] = await Promise.all(['cluster', 'locks', 'leases'].map((what) => ask(`/admin/v1/${what}`)));
      parts[0].replaceChildren(section('Conductors', `feature level ${members.feature_level} · log ${count(own.last_log)}, applied ${count(own.applied)} · ${bytes(own.disk_bytes)} on disk`,
        table(ROLES, members.members.map(member(members, leases)), 'No conductor is known.')));
      const shown = locks.locks.slice(0, 50);
      drawLocks([locks.total, shown.map((one) => [one.node, one.intent, one.overdue, one.step, one.break_warning])], () => parts[1].replaceChildren(
        section('Locks', locks.total > 50 ? `the oldest 50 of ${count(locks.total)}` : null,
          table(LOCKS, shown.map(lock(Date.now())), 'No node is locked.'))));
    },
  };
};
