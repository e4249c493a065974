// The progress of running bulk actions, for each machine, and their failures by cause.

import { count, el, lines, machines, node, prose, table, withLabels } from './draw.js';
import { loginSignal } from './login.js';
import { CARE, marked } from './status.js';

/** More rows than anybody reads. An emergency power-off does not stop, so it can have thousands of failures. */
const ROWS_MAX = 200;
const NAMES_MAX = 20;
const DRAW_EVERY_MS = 200;
const KEEP_OPEN = 'Keep this tab open: without it, no further machine is started.';
const [DONE, RUNNING, LEFT_ALONE, FAILED] = CARE;

/** The panels of all actions. They outlast the view that shows them, as their requests do. */
export const panels = el('div', { class: 'contents' });

export const hasRunningAction = () => Boolean(panels.querySelector('.unfinished'));

// The conductor starts no further machine once the request is closed. The end of a login has closed it already.
addEventListener('beforeunload', (event) => {
  if (hasRunningAction() && !loginSignal.aborted) event.preventDefault();
});

/** The cause of a group lacks the words that differ between its machines, so one whole error stands for all. */
const example = ({ cause, nodes }, errors) => {
  const first = errors.get(nodes[0]);
  return nodes.every((one) => errors.get(one) === first) ? first ?? cause : `for example ${nodes[0]}: ${first}`;
};

const cause = (name, text, nodes) => el('li', {},
  el('h3', {}, el('b', {}, count(nodes.length)), prose(text)),
  el('p', {}, nodes.slice(0, NAMES_MAX).map((one) => [name(one), ' ']), nodes.length > NAMES_MAX && `and ${count(nodes.length - NAMES_MAX)} more`));

const erasure = ({ node: name, event }) => el('li', {}, el('h3', {}, 'Record of the erasure of ', node(name)), el('p', {}, prose(event)));

const mebibytes = (bytes) => count(Math.floor(bytes / 2 ** 20));

const seconds = (ms) => `${count(Math.round(ms / 1000))} s`;

const imageProgress = ({ image, bytes, length }) => `Image: ${image}, ${mebibytes(bytes)}${length ? ` of ${mebibytes(length)}` : ''} MiB…`;

/** How long the machines of a deployment took for each stage. */
export const stageTimes = (stages = []) => {
  const rows = stages.map((one) => [one.stage.replace('_', ' '), count(one.machines), seconds(one.median_ms), seconds(one.slowest_ms), one.slowest ? node(one.slowest) : '']);
  return rows.length > 0 ? table([['Stage'], ['Machines'], ['Median'], ['Slowest'], ['Slowest machine']], rows) : '';
};

/**
 * Runs an action, and shows its progress in `panels`. `did` is the word for a success. `first` is shown until a machine
 * reports, and `next` at the end if one has succeeded. `hasNodes` is false if a machine can fail before it has a node.
 * `labels` name the controls for the options in errors. Returns the `summary`, or the HTTP status of a `refusal`.
 */
export const follow = async ({ title, did = 'done', first = 'Starting…', warning = KEEP_OPEN, next = null, hasNodes = true, labels = {} }, path, body, expected) => {
  const headline = el('span', { role: 'status' });
  const bar = el('progress', { max: expected, value: 0, 'aria-label': title });
  const note = el('p', { class: 'none' }, warning);
  const causes = el('ul', { class: 'problems' });
  const rows = el('div', { class: 'rows', tabindex: 0 });
  const close = el('button', { type: 'button', hidden: true, onclick: () => panel.remove() }, 'Close');
  const panel = el('section', { class: 'panel unfinished' }, el('h2', {}, headline, bar, close), note, causes, rows);
  for (const old of panels.querySelectorAll('.panel:not(.unfinished)')) old.remove();
  panels.prepend(panel);
  panel.scrollIntoView({ block: 'nearest' });

  const name = (text) => (hasNodes ? node(text) : el('span', { class: 'mono' }, text));
  const [latest, errors] = [new Map(), new Map()];
  // The conductor counts the machines that it has skipped, or whose operation was cancelled, among the failed ones.
  const leftAlone = { skipped: 0, cancelled: 0 };
  let [done, failed, summary, timer, untilFirst] = [0, 0, null, null, first];
  const draw = () => {
    clearTimeout(timer);
    timer = null;
    const others = Object.entries({ failed: failed - leftAlone.skipped - leftAlone.cancelled, ...leftAlone }).filter(([, n]) => n > 0);
    headline.textContent = [`${title}: ${count(done)} of ${count(summary?.total ?? expected)} ${did}`, ...others.map(([word, n]) => `${count(n)} ${word}`)].join(', ');
    bar.value = done + failed;
    const shown = [...latest].filter(([, [status]]) => status !== DONE || latest.size <= ROWS_MAX).slice(0, ROWS_MAX);
    rows.hidden = shown.length === 0 && (latest.size > 0 || !close.hidden);
    rows.replaceChildren(table([['Machine'], ['Progress', 'wrap wide']], shown.map(([one, [status, text]]) => [name(one), marked(status, prose(withLabels(text, labels)))]), untilFirst));
  };
  const onLine = (line) => {
    if ('total' in line) [summary, done, failed] = [line, line.done, line.failed];
    else if ('image' in line) untilFirst = imageProgress(line);
    else if (!('error' in line)) latest.set(line.node, [RUNNING, line.progress]);
    else if (line.error === null) {
      done += 1;
      latest.set(line.node, [DONE, did]);
    } else {
      failed += 1;
      errors.set(line.node, line.error);
      const outcome = (line.skipped && 'skipped') || (line.interrupted && 'cancelled');
      if (outcome) leftAlone[outcome] += 1;
      // A row that cannot be read has its place as its name.
      latest.set(line.node, [outcome ? LEFT_ALONE : FAILED, [line.place !== line.node && line.place, line.error].filter(Boolean).join(': ')]);
    }
    timer ??= setTimeout(draw, DRAW_EVERY_MS);
  };

  draw();
  let problem = 'The connection to the conductor was lost.';
  let refusal;
  try {
    await lines(path, body, onLine);
  } catch (error) {
    if (error.status) [problem, refusal] = [error.message, error.status];
  }
  if (summary) problem = (summary.stopped || summary.cancelled) && `Stopped${summary.cancelled ? `: ${summary.cancelled}` : ' after too many failures'}. Not started: ${machines(summary.total - summary.done - summary.failed)}.`;
  else if (latest.size > 0) problem += ' Machines in progress may go on. Run the action again for the others.';
  panel.classList.remove('unfinished');
  close.hidden = false;
  bar.hidden = true;
  draw();
  const leftOut = summary?.total < expected && `Left out since the preview: ${machines(expected - summary.total)}. `;
  note.replaceChildren(...[problem && el('span', { class: 'bad-text', role: 'alert' }, prose(withLabels(problem, labels)), ' '), leftOut, done > 0 && next].filter(Boolean));
  note.hidden = !note.hasChildNodes();
  causes.replaceChildren(...(summary?.causes ?? []).slice(0, ROWS_MAX).map((one) => cause(name, withLabels(example(one, errors), labels), one.nodes)),
    ...(summary?.erasures ?? []).slice(0, ROWS_MAX).map(erasure));
  if (done > 0) panel.append(stageTimes(summary?.stages));
  if (summary?.rollout) headline.replaceChildren(`${title}: started as `, el('a', { href: `#/operations/${summary.rollout}` }, `rollout ${summary.rollout}`));
  return { summary, refusal };
};
