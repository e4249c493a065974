// The stored history of a machine, as a timeline.
// @ts-check

/** @import { Removal } from 'admin-api' */

import { el, prose } from './draw.js';

/** @typedef {{ uuid: string, created_at: string, severity: string, event: string | null, user: string | null }} Entry */

/** Ironic's entry has only a text. That of a finished operation ends with its steps: `. 0 s: one; 4 s: another`. */
const STEP = /(?:(?<=\.)|;) (?=\d+ s: )/;

/** @param {Omit<Entry, 'uuid'>} entry */
const item = ({ created_at: at, severity, event, user }) => {
  const [sentence, ...steps] = (event ?? '').split(STEP);
  // The text of a user's entry begins with the name.
  const text = user ? [el('b', {}, user), ' ', prose(sentence.replace(`${user} `, ''))] : prose(sentence);
  const time = el('time', { datetime: at }, new Date(at).toLocaleString([], { dateStyle: 'medium', timeStyle: 'medium' }));
  const list = el(
    'ol',
    {},
    steps.map((step) => el('li', {}, prose(step))),
  );
  return el('li', {}, [
    time,
    el('p', {}, severity === 'ERROR' && el('b', { class: 'bad-text' }, 'Error: '), text),
    steps.length > 0 && el('details', {}, el('summary', {}, steps.length === 1 ? '1 step' : `${steps.length} steps`), list),
  ]);
};

/**
 * What remains of the history of removed nodes: each removal, and the last erasure before it.
 * @param {Removal[]} removals
 */
export const removalList = (removals) => {
  const rows = removals.flatMap((removal) => (removal.erasure ? [removal.erasure, removal] : [removal]));
  const items = rows.map(({ created_at: at, event }) => item({ created_at: at ?? '', severity: 'INFO', event, user: null }));
  return el('ol', { class: 'timeline history', tabindex: 0, reversed: true }, items.reverse());
};

export const historyList = () => {
  const root = el('ol', { class: 'timeline history', tabindex: 0, reversed: true });
  /** @type {Map<string, HTMLElement>} */
  let items = new Map();
  /** @type {(entries: Entry[], empty: string) => void} */
  const show = (entries, empty) => {
    if (entries.length > 0 && entries.every((one) => items.has(one.uuid))) return;
    // Known entries keep their elements, so that opened steps stay open.
    items = new Map(entries.map((one) => [one.uuid, items.get(one.uuid) ?? item(one)]));
    root.replaceChildren(...(items.size > 0 ? [...items.values()].reverse() : [el('li', {}, empty)]));
  };
  return { root, show };
};
