// The statuses of a machine. Each has a colour and a symbol, so that nobody depends on the colour. `kind` names the colours in style.css.

import { el } from './draw.js';

const status = (word, kind, symbol = '') => ({ word, kind, symbol });

/** In the order of the numbers in `/admin/v1/fleet`. */
export const CARE = [status('OK', 'fine'), status('busy', 'busy', '»'), status('in maintenance', 'paused', '–'), status('needs attention', 'alarm', '!')];
export const POWER = [status('unknown', 'paused', '?'), status('off', 'idle'), status('on', 'running', 'I')];
export const STAGES = [
  status('not ready', 'idle', '·'), status('available', 'fine'), status('in progress', 'busy', '»'), status('active', 'running', 'A'), status('failed', 'alarm', '!'),
];

/** The one of `STAGES` that a provision state belongs to. */
export const stage = (state) => {
  if (state.endsWith('failed') || state === 'error') return STAGES[4];
  return STAGES[{ enroll: 0, manageable: 0, available: 1, active: 3, rescue: 3 }[state] ?? 2];
};

export const mark = ({ kind, symbol }) => el('i', { class: `status ${kind}`, 'data-symbol': symbol, 'aria-hidden': 'true' });

export const marked = (one, text = one.word) => el('span', { class: 'marked' }, mark(one), el('span', {}, text));

export const legend = (statuses) => el('p', { class: 'legend' }, statuses.map((one) => marked(one)));
