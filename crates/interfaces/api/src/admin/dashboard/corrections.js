// Power corrections: their state, and the buttons that hold, resume and accept them.

import { ask, confirm, count, el, section, trouble } from './draw.js';
import { confirmMachines, paragraphs } from './question.js';

const PATH = '/admin/v1/corrections';
const SKIPPED_SHOWN = 5;
const DURATIONS = [['until it is resumed', ''], ['for 1 hour', 3600], ['for 4 hours', 14400], ['for 1 day', 86400]];
const DECISIONS = {
  resume: { title: 'Resume', effect: 'They are switched to their expected power state. Starts are paced for each rack.' },
  accept: { title: 'Accept', effect: 'They keep the power state that they have now. Machines of a restore can then be deployed.' },
};

const button = (text, act) => el('button', { type: 'button', onclick: () => act().catch((error) => trouble(error.message)) }, text);

const decide = (verb, select) => {
  const { title, effect } = DECISIONS[verb];
  const path = `${PATH}/${verb}`;
  return confirmMachines({ path, select }, ask(path, 'POST', { select, dry_run: true }), ({ names, skipped, ends_hold: endsHold }) => ({
    title: `${title}?`,
    content: paragraphs([
      names.length > 0 ? effect : `There is no machine to ${verb}.`,
      endsHold && 'The hold on all corrections ends.',
      ...skipped.slice(0, SKIPPED_SHOWN).map(({ name, why }) => `Skipped ${name}: ${why}.`),
      skipped.length > SKIPPED_SHOWN && `${count(skipped.length - SKIPPED_SHOWN)} more are skipped.`,
    ]),
    yes: title,
    submit: (request) => request(),
  }));
};

const hold = async () => {
  const duration = el('select', {}, DURATIONS.map(([text, value]) => el('option', { value }, text)));
  const text = [el('p', {}, 'Power sync goes on reading, but switches no machine in the whole cluster.'), el('label', {}, 'Hold ', duration)];
  const reason = await confirm('Hold corrections?', text, 'Hold', true);
  if (reason) await ask(`${PATH}/hold`, 'POST', { reason, duration_s: Number(duration.value) || null });
};

/** The buttons for some of the waiting machines. */
export const decisions = (verbs, select) => verbs.map((verb) => button(DECISIONS[verb].title, () => decide(verb, select)));

export const corrections = (report) => {
  const until = report.hold?.until && ` until ${new Date(report.hold.until).toLocaleString()}`;
  const notes = [
    report.hold ? `held${until || ''}: ${report.hold.reason}` : report.braked ? 'some were stopped by the brake' : 'not held',
    report.total > 0 && `${count(report.total)} wait for a decision`,
    report.unreachable > 0 && `${count(report.unreachable)} more once their BMCs respond`,
    report.queued > 0 && `${count(report.queued)} queued`,
  ];
  return section('Power corrections', notes.filter(Boolean).join(' · '), el('div', { class: 'actions for-admin' },
    !report.hold && button('Hold corrections', hold),
    (report.hold || report.total > 0) && button('Resume all', () => decide('resume')),
    report.total > 0 && button('Accept all', () => decide('accept'))));
};
