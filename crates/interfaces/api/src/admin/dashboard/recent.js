// The images and the public keys of recent deployments, which the browser stores.
// @ts-check

import { el, field } from './draw.js';

const RECENT_MAX = 10;
/** The names of the two lists in `localStorage`. */
const [IMAGES, KEYS] = ['recent-images', 'recent-keys'];
/** A URL with a user, a query or a fragment can contain a password or a signature. `@sha256:` is the digest of an OCI image. */
const SECRET = /[?#]|@(?!sha\d+:[\da-f]+$)/;
const PUBLIC_KEY = /^(ssh|ecdsa|sk)-\S+\s+AAAA/;

/**
 * The entries of a list, newest first. An entry is an image and its checksum, or the keys of one deployment.
 * @type {(list: string) => string[][]}
 */
const recent = (list) => JSON.parse(localStorage.getItem(list) ?? '[]');

/** @type {(list: string, entry: string[], isSame: (other: string[]) => boolean) => void} */
const store = (list, entry, isSame) => {
  const entries = [entry, ...recent(list).filter((other) => !isSame(other))];
  localStorage.setItem(list, JSON.stringify(entries.slice(0, RECENT_MAX)));
};

/** @type {(source: string[], lines: string[]) => void} */
export const remember = (source, lines) => {
  if (!source.some((url) => SECRET.test(url))) store(IMAGES, source, ([url]) => url === source[0]);
  if (lines.every((line) => PUBLIC_KEY.test(line))) store(KEYS, lines, (other) => String(other) === String(lines));
};

/** @type {(label: string, list: string, text: (entry: string[]) => string, fill: (entry: string[]) => void) => HTMLElement[]} */
const recentField = (label, list, text, fill) => {
  const entries = recent(list);
  const options = ['Choose…', ...entries.map(text)].map((one) => el('option', {}, one));
  const select = el('select', { onchange: () => select.selectedIndex > 0 && fill(entries[select.selectedIndex - 1]) }, options);
  return entries.length > 0 ? [field(label, select)] : [];
};

/** @param {string} line */
const keyName = (line) => {
  const [type, key, ...comment] = line.split(/\s+/);
  return `${comment.join(' ') || type} (…${key.slice(-8)})`;
};

/**
 * The lists of recent images and keys. A choice fills these fields.
 * @param {{ image: HTMLInputElement, checksum: HTMLInputElement, keys: HTMLTextAreaElement }} form
 */
export const recentFields = ({ image, checksum, keys }) => {
  const fields = [
    ...recentField(
      'Recent images',
      IMAGES,
      ([url]) => `${url.split('/').at(-1)} (${url})`,
      (source) => ([image.value, checksum.value] = source),
    ),
    ...recentField(
      'Recent keys',
      KEYS,
      (lines) => lines.map(keyName).join(', '),
      (lines) => {
        keys.value = lines.join('\n');
        keys.setCustomValidity('');
      },
    ),
  ];
  const forget = () => {
    for (const list of [IMAGES, KEYS]) localStorage.removeItem(list);
    root.remove();
    image.focus();
  };
  const root = el('div', { class: 'recent' }, fields, el('button', { type: 'button', onclick: forget }, 'Forget all'));
  return fields.length > 0 ? root : '';
};
