// What all views draw with. Text from machines and users only ever becomes text nodes.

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

/** How long ago this was. */
export const since = (time) => span(time ? Math.max(0, Date.now() - Date.parse(time)) : null);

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
  const body = rows.map((cells) => el('tr', {}, cells.map((cell, at) => el('td', { class: head[at][1] }, cell))));
  return el('div', { class: 'scroll', tabindex: 0 }, el('table', {}, el('thead', {}, header), el('tbody', {}, body)));
};

/** The name of a view, for those who cannot see it. */
export const heading = (text) => el('h1', { class: 'heard' }, text);

export const section = (title, note, ...content) =>
  el('section', {}, el('h2', {}, title, note && el('small', {}, note)), ...content);

export const tag = (text, kind) => el('span', { class: `tag ${kind ?? ''}` }, text);

export const node = (name) => el('a', { class: 'mono', href: `#/node/${encodeURIComponent(name)}` }, name);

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

/** A token of Keystone, for as long as this tab is open. For users with a password, the browser asks by itself. */
const TOKEN = 'token';
$('signin').addEventListener('submit', (event) => {
  event.preventDefault();
  sessionStorage.setItem(TOKEN, $('token').value.trim());
  $('token').value = '';
  $('signin').hidden = true;
  $('signout').hidden = false;
});
$('signout').hidden = !sessionStorage.getItem(TOKEN);
$('signout').addEventListener('click', () => {
  sessionStorage.removeItem(TOKEN);
  location.reload();
});

const parse = (text) => {
  try { return JSON.parse(text); } catch { return null; }
};

/** Sends a request to the conductor. An error response is thrown, with its text. */
const send = async (path, method, body, signal) => {
  const token = sessionStorage.getItem(TOKEN);
  const reply = await fetch(path, {
    method,
    headers: {
      'x-openstack-ironic-api-version': 'latest',
      ...(method === 'GET' ? {} : { 'content-type': 'application/json' }),
      ...(token ? { 'x-auth-token': token } : {}),
    },
    body: body === undefined ? undefined : JSON.stringify(body),
    signal,
  });
  if (reply.ok) return reply;
  const told = parse(await reply.text());
  if (reply.status === 401 && reply.headers.get('www-authenticate')?.startsWith('Keystone') && token === sessionStorage.getItem(TOKEN)) {
    $('signin').hidden = false;
    $('refused').hidden = !token;
  }
  let fault = told?.error_message;
  try { if (typeof fault === 'string') fault = JSON.parse(fault); } catch { /* it is plain text */ }
  const error = new Error(told?.error?.message ?? told?.error ?? fault?.faultstring ?? `${path}: HTTP ${reply.status}`);
  error.status = reply.status;
  throw error;
};

/** The JSON document of a response, or null. */
export const ask = async (path, method = 'GET', body) => parse(await (await send(path, method, body, AbortSignal.timeout(15000))).text());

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

/** Asks the user. `reason` is true if he has to give one, which is the answer then. */
export const confirm = (title, text, yes, reason = false) => new Promise((resolve) => {
  const dialog = $('ask');
  $('ask-title').textContent = title;
  $('ask-text').replaceChildren(...[text].flat());
  $('ask-yes').textContent = yes;
  $('ask-input').value = '';
  $('ask-input').required = reason;
  $('ask-label').hidden = !reason;
  dialog.returnValue = 'no';
  $('ask-no').onclick = () => dialog.close('no');
  dialog.onclose = () => resolve(dialog.returnValue === 'yes' && (reason ? $('ask-input').value.trim() : true));
  dialog.showModal();
});

const tell = (place, words) => {
  place.replaceChildren(...words.flat(3));
  place.hidden = words.length === 0;
};

/** What went wrong with something that the user wanted; it stays until he has read it. */
export const trouble = (...words) => tell($('trouble'), [words, ' ', el('button', { type: 'button', onclick: () => tell($('trouble'), []) }, 'Close')]);

/** Whether the conductor answers. */
export const offline = (...words) => tell($('offline'), words);
