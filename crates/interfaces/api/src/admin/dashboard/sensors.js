// The sensors of one machine: what is not well, the highest values over time, and all readings by kind. Then its event log.

import { count, drawer, el, section, span, table, tag } from './draw.js';
import { age } from './freshness.js';

const KINDS = { system: 'System', temperature: 'Temperatures', fan: 'Fans', power: 'Power', disk: 'Disks', memory: 'Memory', leak: 'Leak detectors', voltage: 'Voltages' };
const HIGHEST = { temperature: 'Highest temperature', fan: 'Fastest fan', power: 'Highest power reading' };
const TONES = { Warning: 'warn', Critical: 'bad' };
/** A kind with more readings is folded until somebody opens it. */
const OPEN_MAX = 8;

export const healthTag = (health) => tag(health, TONES[health]);

const amount = (value, unit) => `${count(value.toFixed(unit === 'V' ? 2 : 1))} ${unit}`;

const shape = (name, attributes, ...children) => {
  const made = document.createElementNS('http://www.w3.org/2000/svg', name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  made.append(...children);
  return made;
};

const trend = ({ kind, unit, points }) => {
  const values = points.map((point) => point.value);
  const times = points.map((point) => Date.parse(point.at));
  const [low, high, long] = [Math.min(...values), Math.max(...values), times.at(-1) - times[0]];
  // At least a fifth of the value from bottom to top, so that noise does not look like an event.
  const range = Math.max(high - low, Math.abs(high) / 5, 1);
  const line = values.map((value, at) => `${(times[at] - times[0]) / long},${0.5 - (value - (low + high) / 2) / range}`);
  return el('div', { class: 'trend' }, el('h3', {}, HIGHEST[kind]), el('b', {}, amount(values.at(-1), unit)), long > 0 && [
    shape('svg', { viewBox: '0 0 1 1', preserveAspectRatio: 'none', 'aria-hidden': true }, shape('polyline', { points: line.join(' ') })),
    el('p', {}, low === high ? `unchanged for ${span(long)}` : `${amount(low, 'to')} ${amount(high, unit)} in ${span(long)}`)]);
};

const reading = ({ name, value, unit, health }) => el('li', {}, el('span', {}, name),
  value !== null && el('b', {}, amount(value, unit)), (value === null || health in TONES) && healthTag(health));

const events = ({ total, problem, entries }) => [
  problem && el('p', { class: 'none' }, problem),
  total !== null && table([['BMC time'], ['Severity'], ['Event', 'wrap']], entries.map(({ at, severity, message }) =>
    [at ? el('time', { datetime: at }, new Date(at).toLocaleString()) : '–', healthTag(severity), message]), 'The log is empty.'),
].filter(Boolean);

export const sensors = () => {
  const [note, problem, content] = [el('span', {}), el('p', { class: 'none' }), el('div', {})];
  const [extent, entries] = [el('span', {}), el('div', {})];
  const log = section('Event log', extent, entries);
  const root = document.createDocumentFragment();
  root.append(section('Sensors', note, problem, content), log);
  const [draw, drawLog] = [drawer(), drawer()];
  const opened = new Map();
  const group = (kind, all) => all.length > 0 && el('details',
    { open: opened.get(kind) ?? all.length <= OPEN_MAX, ontoggle: (event) => opened.set(kind, event.target.open) },
    el('summary', {}, KINDS[kind], el('span', { class: 'sub' }, count(all.length))), el('ul', { class: 'readings' }, all.map(reading)));
  return {
    root,
    show(report) {
      const read = report.read_at ? ['read ', age(report.read_at), report.reading ? ' ago, ' : ' ago'] : [];
      note.replaceChildren(...read, report.reading ? 'reading…' : '');
      problem.textContent = report.problem ?? '';
      problem.hidden = !report.problem;
      drawLog(report.log, () => {
        const shown = report.log.entries.length;
        extent.textContent = report.log.total > shown ? `the newest ${shown} of ${count(report.log.total)}` : '';
        entries.replaceChildren(...events(report.log));
        log.hidden = !entries.hasChildNodes();
      });
      const bad = report.sensors.filter((one) => one.health in TONES);
      draw([report.sensors, report.highest], () => content.replaceChildren(...(report.sensors.length === 0 ? [] : [
        el('div', { class: 'sensors', hidden: bad.length === 0 }, el('ul', { class: 'readings', 'aria-label': 'Not OK' }, bad.map(reading))),
        el('div', { class: 'sensors' }, report.highest.map(trend)),
        el('div', { class: 'sensors' }, Object.keys(KINDS).map((kind) => group(kind, report.sensors.filter((one) => one.kind === kind))))])));
    },
  };
};
