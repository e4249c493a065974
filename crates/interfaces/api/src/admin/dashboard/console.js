// The serial console of a machine: its screen, the keyboard, and a search in what it has printed. Of a graphical one, the link.

import { ask, confirm, el, section, table, trouble } from './draw.js';
import { terminal } from './terminal.js';
import { hasRole } from './user.js';

const PAUSE_MS = 1000;
/** Between two reads, so that a machine that prints all the time costs 30 requests a second at most. */
const GATHER_MS = 30;
/** Characters in one request: a quarter of a second at 9600 baud. */
const KEYS_AT_ONCE = 256;

const ARROWS = { ArrowUp: 'A', ArrowDown: 'B', ArrowRight: 'C', ArrowLeft: 'D', Home: 'H', End: 'F' };
const NUMBERED = { Insert: 2, Delete: 3, PageUp: 5, PageDown: 6, F5: 15, F6: 17, F7: 18, F8: 19, F9: 20, F10: 21, F11: 23, F12: 24 };
const NAMED = { Enter: '\r', Backspace: '\x7f', Tab: '\t', Escape: '\x1b', F1: '\x1bOP', F2: '\x1bOQ', F3: '\x1bOR', F4: '\x1bOS' };

/** What a terminal sends for a key. Nothing for those that the browser keeps: Shift-Tab, paste, and copy of a selection. */
const sent = ({ key, ctrlKey, altKey, metaKey, shiftKey }, arrow) => {
  if (metaKey || (shiftKey && ['Tab', 'Insert'].includes(key))) return null;
  if (ctrlKey && !altKey) {
    const copies = key === 'c' && !document.getSelection().isCollapsed;
    return /^[a-uw-z@[\\\]^_]$/.test(key) && !copies ? String.fromCharCode(key.charCodeAt(0) % 32) : null;
  }
  if (key in ARROWS) return arrow + ARROWS[key];
  if (key in NUMBERED) return `\x1b[${NUMBERED[key]}~`;
  return [...key].length === 1 ? key : NAMED[key];
};

const failed = (error) => trouble(error.message);
const minute = (at) => new Date(at).toLocaleTimeString([], { timeStyle: 'short' });

export const serialConsole = (node) => {
  const path = `${node}/states/console`;
  let [screen, cursor, keys] = [terminal(), null, []];
  let [enabled, closed, reading, typing, graphical] = [false, false, false, false, false];

  /** One request at a time keeps the keys in order. After a failure, the rest of a command is not sent without its beginning. */
  const type = async (event, text) => {
    if (!text || !cursor) return;
    event.preventDefault();
    event.stopPropagation();
    keys = [...keys, ...text];
    if (typing) return;
    typing = true;
    try {
      while (keys.length) await ask(`${path}/input`, 'POST', { cursor, keystrokes: keys.splice(0, KEYS_AT_ONCE).join('') });
    } catch (error) {
      failed(error);
    }
    [keys, typing] = [[], false];
  };

  const status = el('span', { role: 'status' });
  const found = el('div', { class: 'printed' });
  const shown = el('div', {
    class: 'terminal', tabindex: 0, role: 'application', 'aria-label': 'Screen of the serial console',
    onkeydown: (event) => type(event, sent(event, screen.arrow())),
  });
  // Browsers tell the document of a paste into something that is no text field.
  const paste = (event) => document.activeElement === shown && type(event, event.clipboardData.getData('text').replace(/\r?\n/g, '\r'));
  document.addEventListener('paste', paste);

  const say = (text) => { if (status.textContent !== text) status.textContent = text; };
  const isWatched = () => enabled && !graphical && !closed && !document.hidden;
  const read = async () => {
    reading = true;
    while (isWatched()) {
      let pause = GATHER_MS;
      try {
        const output = await ask(`${path}/output${cursor ? `?cursor=${cursor}` : ''}`);
        if (output.restarted) {
          [screen, keys] = [terminal(), []];
          found.replaceChildren();
        }
        screen.print(output.text);
        if (output.cursor !== cursor) shown.replaceChildren(...screen.draw());
        cursor = output.cursor;
        say(output.problem ?? 'Connected. Click the screen to type; Shift-Tab leaves it.');
      } catch (error) {
        say(error.message);
        pause = PAUSE_MS;
      }
      await new Promise((resolve) => { setTimeout(resolve, pause); });
    }
    reading = false;
  };

  const link = el('a', { target: '_blank', rel: 'noreferrer', hidden: true }, 'Open the console of the BMC');
  const findLink = async () => {
    reading = true;
    const info = await ask(path).then((state) => state.console_info, (error) => ({ problem: error.message }));
    if (info?.url) link.href = info.url;
    link.hidden = !info?.url;
    say(info?.problem ?? 'The BMC asks for its own login.');
    reading = false;
  };

  const search = (event) => {
    event.preventDefault();
    ask(`${path}/history?${new URLSearchParams({ search: event.target.words.value })}`).then(({ lines }) => found.replaceChildren(
      table([['Time'], ['Line', 'mono wrap']], lines.map(({ at, text }) => [minute(at), text]), 'No line of the console history matches.')), failed);
  };
  const toggle = el('button', {
    type: 'button',
    onclick: async () => {
      const [wanted, text] = [!enabled, toggle.textContent];
      const effect = wanted ? 'Another program that has this console open at the BMC loses it.' : 'All its users are disconnected, and its history is lost.';
      if ((graphical && wanted) || await confirm(`${text}?`, effect, text)) ask(path, 'PUT', { enabled: wanted }).catch(failed);
    },
  });
  const open = el('div', { class: 'console' }, shown, el('div', {},
    el('form', { class: 'actions', onsubmit: search },
      el('label', {}, 'Lines with ', el('input', { name: 'words', autocomplete: 'off', placeholder: 'any text' })), el('button', {}, 'Search')), found));
  const root = section('Console', null, el('div', { class: 'actions' }, toggle, link, status), open);
  root.hidden = true;

  return {
    root,
    show(record) {
      // While a conductor is taken over, the screen stays and keeps the keyboard.
      if (!record) return;
      graphical = record.console_interface === 'redfish-graphical';
      root.hidden = !hasRole('member') || (!graphical && !['ipmitool-socat', 'redfish-ssh'].includes(record.console_interface));
      enabled = !root.hidden && record.console_enabled;
      [open.hidden, status.hidden] = [!enabled || graphical, !enabled];
      link.hidden ||= !enabled || !graphical;
      toggle.textContent = enabled ? 'Disable the console' : 'Enable the console';
      if (enabled && !reading) (graphical ? findLink : read)();
    },
    close() {
      closed = true;
      document.removeEventListener('paste', paste);
    },
  };
};
