// Where machines differ from the BIOS settings and firmware versions that they shall have.

import { ask, count, drawer, el, heading, node, pauseAfter, section, table } from './draw.js';

/** A comparison looks at every node, and settings seldom change. */
const EVERY_MS = 10000;
const HEAD = [['Nodes', 'number'], ['Item'], ['Actual', 'mono'], ['Expected', 'mono'], ['Names', 'wrap']];

const names = (group) => [
  group.names.map((name) => [node(name), ' ']),
  group.count > group.names.length && `and ${count(group.count - group.names.length)} more`,
].flat();

const note = (...words) => el('p', { class: 'none' }, ...words);

const baseline = (one) => {
  if (one.problem) return section(one.runbook, null, note(el('span', { class: 'bad-text' }, one.problem)));
  const rows = one.differences.map((row) =>
    [count(row.nodes.count), `${row.kind} ${row.name}`, row.found ?? '(missing)', row.wanted, names(row.nodes)]);
  return section(one.runbook, ['matching', 'differing', 'unknown'].map((key) => `${count(one[key].count)} ${key}`).join(' · '),
    table(HEAD, rows, 'No known differences.'),
    one.truncated && note('The list of differences is truncated.'),
    one.unknown.count > 0 && note('No values are recorded for ', names(one.unknown)),
    one.not_compared.length > 0 && note(`Passwords are not compared: ${one.not_compared.join(', ')}`),
    one.differing.count > 0 && note('To change the machines: ', el('code', {}, `baton baseline --apply ${one.runbook} '*'`)));
};

export const baselines = ({ root }) => {
  const draw = drawer();
  const content = el('div', { class: 'contents' });
  let due = 0;
  root.replaceChildren(heading('Baselines'), content);
  return {
    async refresh() {
      if (Date.now() < due) return;
      const began = performance.now();
      const report = await ask('/admin/v1/baselines');
      due = Date.now() + pauseAfter(began, EVERY_MS);
      draw(report, () => content.replaceChildren(...report.baselines.map(baseline), report.total === 0
        ? section('No baselines yet', null,
          note('A baseline is a runbook with the BIOS settings and firmware versions that machines should have. This view shows the machines that differ.'),
          note('To make a runbook a baseline: ', el('code', {}, 'baremetal runbook set RUNBOOK --extra baseline=true')))
        : el('p', {}, report.total > report.baselines.length && `${count(report.baselines.length)} of ${count(report.total)} baselines. `,
          'These are recorded values. ', el('code', {}, 'baton baseline --read'), ' gets the current ones from the BMCs. Rollouts are in ',
          el('a', { href: '#/operations' }, 'Operations'), '.')));
    },
  };
};
