// What all views draw with. Text from machines and users only ever becomes text nodes.

import { currentLogin, endLogin, lastEnd, loginSignal } from './login.js';

/** @type {(id: string) => any} */
export const $ = (id) => document.getElementById(id);

export const el = (tag, attributes = {}, ...children) => {
  const made = document.createElement(tag);
  for (const [key, value] of Object.entries(attributes)) {
    if (value === null || value === undefined || value === false) continue;
    if (key === 'class') made.className = value;
    else if (key === 'width') made.style.width = value;
    else if (key.startsWith('on')) made.addEventListener(key.slice(2), value);
    else made.setAttribute(key, value === true ? '' : value);
  }
  made.append(...children.flat(3).filter((child) => child !== null && child !== undefined && child !== false));
  return made;
};

export const count = (n) => Number(n ?? 0).toLocaleString('en-US');

export const machines = (n) => `${count(n)} ${n === 1 ? 'machine' : 'machines'}`;

export const span = (ms) => {
  if (ms === null || ms === undefined) return '–';
  if (ms < 1000) return `${Math.round(ms)} ms`;
  const s = ms / 1000;
  if (s < 10) return `${s.toFixed(1)} s`;
  if (s < 120) return `${Math.round(s)} s`;
  if (s < 7200) return `${Math.floor(s / 60)} min`;
  if (s < 172800) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`;
  return `${Math.floor(s / 86400)} d`;
};

/** When a lock expires, unless that is days away: it is then the sum of the limits of all steps, and one of those ends the work first. */
export const deadline = (remainingMs) => (remainingMs < 86400000 ? `in ${span(Math.max(0, remainingMs))}` : null);

export const bytes = (n) => {
  if (n === null || n === undefined) return '–';
  const units = ['B', 'KiB', 'MiB', 'GiB'];
  let at = 0;
  while (n >= 1024 && at < units.length - 1) { n /= 1024; at += 1; }
  return `${n.toFixed(n < 10 && at > 0 ? 1 : 0)} ${units[at]}`;
};

export const table = (head, rows, empty) => {
  if (rows.length === 0) return el('p', { class: 'none' }, empty);
  const header = el('tr', {}, head.map(([text, kind]) => el('th', { class: kind, scope: 'col' }, text)));
  // A phone has room for three columns. With more, each value gets a line with its title.
  const isStacked = head.length > 3 && head.every(([text]) => typeof text === 'string');
  const cell = (content, at) => el('td', { class: head[at][1], 'data-title': isStacked && head[at][0] }, content);
  const body = rows.map((cells) => el('tr', {}, cells.map(cell)));
  return el('div', { class: 'scroll', tabindex: 0 }, el('table', { class: isStacked && 'stacked' }, el('thead', {}, header), el('tbody', {}, body)));
};

/** The name of a view, for those who cannot see it. */
export const heading = (text) => el('h1', { class: 'heard' }, text);

export const section = (title, note, ...content) =>
  el('section', {}, el('h2', {}, title, note && el('small', {}, note)), ...content);

export const tag = (text, kind) => el('span', { class: `tag ${kind ?? ''}` }, text);

/** A message of the conductor, in which backticks enclose commands. */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, at) => (at % 2 ? el('code', {}, part) : part));

export const capitalized = (text) => text.replace(/^./, (first) => first.toUpperCase());

export const field = (label, input) => el('label', { class: 'field' }, label, input);

/** @type {(attributes?: object) => HTMLInputElement} */
export const textInput = (attributes) => el('input', { autocomplete: 'off', spellcheck: 'false', ...attributes });

/**
 * The browser must not fill in the user's own password.
 * @type {(attributes?: object) => HTMLInputElement}
 */
export const newPassword = (attributes) => textInput({ type: 'password', autocomplete: 'new-password', ...attributes });

/**
 * A message of the conductor, with the labels of a form in place of the options of the command line. A whole command stays as it is.
 * @type {(text: string, labels?: Record<string, string>) => string}
 */
export const withLabels = (text, labels = {}) => text.replace(/`(--[a-z-]+)[^`]*`|`[^`]*`|(--[a-z-]+)/g, (found, quoted, bare) => {
  const label = labels[quoted ?? bare];
  return label ? `“${label}”` : found;
});

export const fleetLink = (select) => `#/fleet?${new URLSearchParams({ select })}`;

export const node = (name) => el('a', { class: 'mono', href: `#/node/${encodeURIComponent(name)}` }, name);

/** A drop-down list of buttons, which are the children of its last child. */
export const menu = (kind, buttons = []) => {
  const summary = el('summary', { class: 'button' }, 'More');
  // This comes before a dialog opens, so the dialog returns the focus to the summary.
  const close = () => {
    root.open = false;
    summary.focus();
  };
  const root = el('details', { class: `menu ${kind}`, onkeydown: (event) => event.key === 'Escape' && close() }, summary, el('div', {}, buttons));
  root.lastChild.addEventListener('click', close, { capture: true });
  return root;
};
for (const type of ['pointerdown', 'focusin']) {
  document.addEventListener(type, ({ target }) => {
    const open = document.querySelector('.menu[open]');
    // Safari gives a clicked button no focus, and gives it to `main` instead.
    if (open && !open.contains(target) && !(type === 'focusin' && target.contains(open))) open.open = false;
  });
}

/** Draws only when the data has changed, so that nothing moves away under a finger or the focus. */
export const drawer = () => {
  let last;
  return (data, draw) => {
    const text = JSON.stringify(data);
    if (text === last) return;
    last = text;
    draw();
  };
};

const tell = (place, words) => {
  place.replaceChildren(...words.flat(3));
  place.hidden = words.length === 0;
};

export const clearTrouble = () => tell($('trouble'), []);

/** What went wrong with something that the user wanted; it stays until he has read it. */
export const trouble = (text) => {
  tell($('trouble'), [prose(text), ' ', el('button', { type: 'button', onclick: clearTrouble }, 'Close')]);
  scrollTo(0, 0);
};

/** How long a request waits for its response, unless it says otherwise. */
const LIMIT_MS = 15000;

/**
 * The browser's own dialog for passwords closes when a request times out, and opens again at each refresh. A request that omits the
 * browser's credentials opens none. They are needed only if `[admin] token` or a proxy protects the page itself.
 */
const credentials = fetch('/', { method: 'HEAD', credentials: 'omit', redirect: 'error' })
  .then((reply) => (reply.ok ? 'omit' : 'same-origin'), () => 'same-origin');

/** Shows the form for this `WWW-Authenticate` header. */
const askForLogin = (challenge) => {
  const form = $(challenge.startsWith('Keystone') ? 'signin-token' : 'signin-password');
  if (form.hidden) {
    form.hidden = false;
    form.querySelector('.ended').hidden = lastEnd() !== 'refused';
    form.querySelector('input').focus();
  }
};

const parse = (text) => {
  try { return JSON.parse(text); } catch { return null; }
};

const request = async (path, login, { method = 'GET', body, signal }) => fetch(path, {
  method,
  credentials: await credentials,
  headers: {
    'x-openstack-ironic-api-version': 'latest',
    ...(method === 'GET' ? {} : { 'content-type': 'application/json' }),
    ...login,
  },
  body: body === undefined ? undefined : JSON.stringify(body),
  signal: signal ? AbortSignal.any([loginSignal, signal]) : loginSignal,
});

/** Sends a request to the conductor. An error response is thrown, with its text. */
const send = async (path, method, body, signal) => {
  const login = currentLogin();
  const reply = await request(path, login, { method, body, signal });
  if (reply.ok) return reply;
  const refusal = parse(await reply.text());
  if (reply.status === 401 && login === currentLogin()) {
    if (login) endLogin('refused'); else askForLogin(reply.headers.get('www-authenticate') ?? '');
  }
  let fault = refusal?.error_message;
  try { if (typeof fault === 'string') fault = JSON.parse(fault); } catch { /* it is plain text */ }
  const text = refusal?.error?.message ?? refusal?.error ?? fault?.faultstring ?? `${path}: HTTP ${reply.status}`;
  const error = new Error(reply.status === 401 ? 'This needs a login. Sign in at the top of the page, and try again.' : text);
  error.status = reply.status;
  throw error;
};

/**
 * The JSON document of a response, or null.
 * @type {(path: string, method?: string, body?: unknown, limitMs?: number) => Promise<any>}
 */
export const ask = async (path, method = 'GET', body = undefined, limitMs = LIMIT_MS) => parse(await (await send(path, method, body, AbortSignal.timeout(limitMs))).text());

/** A path that needs a login if the site has any. Most views need none on the admin endpoint. */
export const NEEDS_LOGIN = '/v1/nodes?limit=1';

/** Whether the conductor refuses these headers as a login. Other errors are left to the regular refresh. */
export const isRefused = (login) => request(NEEDS_LOGIN, login, { signal: AbortSignal.timeout(LIMIT_MS) }).then(({ status }) => status === 401, () => false);

const readLines = async (reply, onLine) => {
  const reader = reply.body.pipeThrough(new TextDecoderStream()).getReader();
  let pending = '';
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const complete = (pending + part.value).split('\n');
    pending = complete.pop();
    for (const line of complete.filter(Boolean)) onLine(line);
  }
};

/** Sends a POST whose response has a JSON document in each line, and passes them on as they arrive. */
export const lines = async (path, body, onLine) => readLines(await send(path, 'POST', body), (line) => onLine(JSON.parse(line)));

/** Passes on the server-sent events of one type, and reconnects until `signal` aborts. `EventSource` cannot send a token. */
export const events = async (path, type, signal, onEvent) => {
  while (!signal.aborted) {
    let previous = '';
    const onLine = (line) => {
      if (previous === `event: ${type}`) onEvent(JSON.parse(line.slice('data: '.length)));
      previous = line;
    };
    // The regular refresh shows the error.
    try { await readLines(await send(path, 'GET', undefined, signal), onLine); } catch { /* retried */ }
    await new Promise((resolve) => { setTimeout(resolve, 1000); });
  }
};

/**
 * Asks the user. `reason` is true if he has to give one, which is the answer then, or the label of another text to ask for.
 * @type {(title: string, text: unknown, yes: string, reason?: boolean | string) => Promise<any>}
 */
export const confirm = (title, text, yes, reason = false) => new Promise((resolve) => {
  const dialog = $('ask');
  $('ask-title').textContent = title;
  $('ask-text').replaceChildren(...[text].flat());
  $('ask-yes').textContent = yes;
  $('ask-input').value = '';
  $('ask-input').required = Boolean(reason);
  $('ask-input').setCustomValidity('');
  $('ask-input').oninput = ({ target }) => target.setCustomValidity(target.value.trim() ? '' : 'Type more than spaces.');
  $('ask-label').firstChild.textContent = reason === true ? 'Reason' : reason;
  $('ask-label').hidden = !reason;
  dialog.returnValue = 'no';
  $('ask-no').onclick = () => dialog.close('no');
  dialog.onclose = () => {
    // Its fields can hold passwords.
    $('ask-text').replaceChildren();
    resolve(dialog.returnValue === 'yes' && (reason ? $('ask-input').value.trim() : true));
  };
  dialog.showModal();
});

/** The pause in ms after a request that began at `began`. It is at least `least`, and up to five minutes if the request was slow, as in a large fleet. */
export const pauseAfter = (began, least) => Math.max(least, Math.min(20 * (performance.now() - began), 300000));
