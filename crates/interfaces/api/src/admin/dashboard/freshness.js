// Whether the page shows the present. Without its conductor or a majority, style.css marks all states as old, and ages keep growing.
// @ts-check

/** @import { Member, Members } from 'admin-api' */

import { $, count, el, span } from './draw.js';

/** A conductor that hangs is noticed after five refreshes, which is before a request times out. */
const SILENCE_MS = 10000;
const TICK_MS = 1000;
const NO_RESPONSE = 'Its conductor does not respond.';

/** @type {WeakMap<Element, () => string>} */
const texts = new WeakMap();

/**
 * A text that is calculated again each second, also when no data arrives.
 * @param {() => string} text
 */
export const ticking = (text) => {
  const made = el('span', { class: 'ticking' }, text());
  texts.set(made, text);
  return made;
};

/**
 * An age that is `ms` now.
 * @param {number} ms
 */
export const growing = (ms) => {
  const began = Date.now() - ms;
  return ticking(() => span(Math.max(0, Date.now() - began)));
};

/**
 * The age of a point in time.
 * @param {string | null | undefined} time
 */
export const age = (time) => (time ? growing(Date.now() - Date.parse(time)) : '–');

/**
 * A judgement, such as "no problems". It reads "unknown" while the page is stale.
 * @param {unknown} content
 */
export const perishable = (content) => el('span', { class: 'perishable' }, el('span', {}, content));

/**
 * A reading, such as "on". It reads "was on" while the page is stale.
 * @param {unknown} content
 */
export const lastKnown = (content) => el('span', { class: 'last-known' }, content);

/** @type {Members | null} */
let members = null;
/** @type {Record<string, string[]> | null} */
let apiUrls = null;
let respondedAt = Date.now();
/** The errors of the last requests for the header and for the view. */
const errors = { header: '', view: '' };
let shownReason = '';

/** @param {string} host */
const isLoopback = (host) => /^(localhost|127\.[\d.]+|\[::1\])$/.test(host);

/**
 * The dashboard of another conductor on the same kind of port, unless this browser cannot have a route to it.
 * @param {Member} member
 */
const dashboardOf = ({ host, address, page }) => {
  if (apiUrls) {
    // A conductor has its address first, and its name last.
    const url = apiUrls[host ?? '']?.at(/^[\d.]+$|^\[/.test(location.hostname) ? 0 : -1);
    return url && `${url}/dashboard`;
  }
  const own = address?.replace(/:\d+$/, '') ?? '';
  const url = page?.replace(/\/\/(0\.0\.0\.0|\[::\]):/, `//${own}:`);
  return url && url !== location.origin && `${url}/`;
};

/** @param {Member} member */
const link = (member) => {
  const url = dashboardOf(member);
  const isReachable = url && URL.canParse(url) && (isLoopback(location.hostname) || !isLoopback(new URL(url).hostname));
  return [' ', isReachable ? el('a', { href: url + location.hash }, member.host) : member.host];
};

/** @type {(tone: string, ...words: (Node | string)[]) => void} */
const showVerdict = (tone, ...words) => {
  $('dot').className = `dot ${tone}`;
  // A screen reader announces each change.
  const next = el('span', {}, words);
  if (next.textContent !== $('verdict').textContent) $('verdict').replaceChildren(next);
};

/** @param {string} reason Why the page is stale; empty if it is not. */
const showReason = (reason) => {
  document.body.toggleAttribute('data-stale', Boolean(reason));
  $('offline').hidden = !reason;
  if (reason + location.hash === shownReason) return;
  shownReason = reason + location.hash;
  const others = (members?.members ?? []).filter(({ id, status }) => id !== members?.me && status && status !== 'down');
  const links = others.length > 0 && [' Other conductors:', ...others.flatMap(link)];
  $('offline').replaceChildren(el('div', {}, reason && [el('b', {}, 'This page is out of date. '), reason, links]));
};

const show = () => {
  if (errors.header || Date.now() - respondedAt > SILENCE_MS) {
    showVerdict('bad', el('b', {}, 'No response from this conductor'));
    const last = members ? ` Its last response came at ${new Date(respondedAt).toLocaleTimeString()}.` : '';
    showReason(`${errors.header || NO_RESPONSE}${last} Retrying.`);
  } else if (members && !members.members.some(({ leader }) => leader)) {
    showVerdict('bad', el('b', {}, 'No leader'));
    showReason('Without a majority, its conductor can change nothing, and the age of all states is unknown.');
  } else if (members) {
    const up = members.members.filter(({ status }) => status === 'up').length;
    const all = members.members.length;
    const orphans = members.nodes_without_conductor;
    const note = orphans > 0 ? ` · ${count(orphans)} nodes have no conductor` : '';
    showVerdict(up < all || orphans > 0 ? 'warn' : 'good', el('b', {}, `${up} of ${all} conductors up`), note);
    showReason(errors.view && `${errors.view} Retrying.`);
  }
};

/**
 * Notes a response. `urls` are those of the conductors' APIs, if this page is on the port of one.
 * @type {(all: Members, urls: Record<string, string[]> | null) => void}
 */
export const responded = (all, urls) => {
  members = all;
  // A conductor that is cut off forgets the URLs of the others, which are then needed most.
  apiUrls = urls && { ...apiUrls, ...Object.fromEntries(Object.entries(urls).filter(([, known]) => known.length > 0)) };
  respondedAt = Date.now();
  errors.header = '';
  show();
};

/** A refusal for the lack of a login is no outage. */
export const needsLogin = () => {
  members = null;
  respondedAt = Date.now();
  errors.header = '';
  showVerdict('', 'Not signed in');
  showReason('');
};

/**
 * Notes the error of a refresh, or with null its success.
 * @type {(part: keyof errors, error: Error | null) => void}
 */
export const noteError = (part, error) => {
  errors[part] = '';
  if (error?.name === 'TimeoutError') errors[part] = NO_RESPONSE;
  else if (error) errors[part] = `A request has failed: ${error.message.replace(/\.$/, '')}.`;
  show();
};

setInterval(() => {
  if (document.hidden) return;
  for (const element of document.querySelectorAll('.ticking')) element.textContent = texts.get(element)?.() ?? '';
  show();
}, TICK_MS);
