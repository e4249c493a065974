// A small terminal. It knows what the conductor lets through (crates/util/terminal/src/filter.rs), which comes in whole sequences.

import { el } from './draw.js';

/** A serial line does not tell its size. Firmware draws 80 × 25, and Linux assumes 80 columns. */
const COLUMNS = 80;
const ROWS = 25;
const ESC = '\x1b';
const TOKEN = new RegExp(`${ESC}\\[([?\\d;]*)(.)|${ESC}?[^]`, 'gu');

const within = (n, most) => Math.max(0, Math.min(n, most));

/** The pen after `ESC [ … m`: eight colours, bold and reverse. */
const styled = (before, codes) => {
  let pen = { ...before };
  while (codes.length) {
    const code = codes.shift();
    const side = { 3: 'ink', 9: 'ink', 4: 'paper', 10: 'paper' }[Math.floor(code / 10)];
    if (code === 0) pen = {};
    else if (code === 1 || code === 22) pen.bold = code === 1;
    else if (code === 7 || code === 27) pen.reverse = code === 7;
    else if (code === 38 || code === 48) codes.splice(0, codes[0] === 5 ? 2 : 4);
    else if (side) pen[side] = code % 10 < 8 ? code % 10 : undefined;
  }
  return pen;
};

const look = ({ ink = 7, paper = 0, bold, reverse }) => `i${reverse ? paper : ink} p${reverse ? ink : paper}${bold ? ' bold' : ''}`;

export const terminal = () => {
  let [x, y, top, bottom, pen, saved] = [0, 0, 0, ROWS - 1, {}, [0, 0]];
  const modes = { '?1': false, '?7': true, '?25': true };
  const blanks = (n = COLUMNS) => Array.from({ length: Math.min(n, COLUMNS) }, () => [' ', look({ paper: pen.paper })]);
  const rows = Array.from({ length: ROWS }, () => blanks());

  const go = (column, row) => { [x, y] = [within(column, COLUMNS - 1), within(row, ROWS - 1)]; };
  const scroll = (n, out, into) => {
    for (let left = Math.min(n, ROWS); left > 0; left -= 1) {
      rows.splice(out, 1);
      rows.splice(into, 0, blanks());
    }
  };
  const feed = () => (y === bottom ? scroll(1, top, bottom) : go(x, y + 1));
  const erase = (row, from, to) => row.fill(blanks(1)[0], from, to);
  const eraseLine = (part) => erase(rows[y], part ? 0 : x, part === 1 ? x + 1 : COLUMNS);

  const sequences = {
    A: (n) => go(x, y - n), B: (n) => go(x, y + n), C: (n) => go(x + n, y), D: (n) => go(x - n, y),
    E: (n) => go(0, y + n), F: (n) => go(0, y - n), G: (n) => go(n - 1, y), d: (n) => go(x, n - 1),
    H: (n, all) => go((all[1] || 1) - 1, n - 1), f: (n, all) => sequences.H(n, all),
    J: (_, [part]) => {
      eraseLine(part);
      for (const row of rows.slice(part ? 0 : y + 1, part === 1 ? y : ROWS)) erase(row);
    },
    K: (_, [part]) => eraseLine(part), X: (n) => erase(rows[y], x, x + n),
    L: (n) => scroll(n, bottom, y), M: (n) => scroll(n, y, bottom), S: (n) => scroll(n, top, bottom), T: (n) => scroll(n, bottom, top),
    P: (n) => rows[y].push(...blanks(rows[y].splice(x, n).length)),
    '@': (n) => { rows[y] = rows[y].toSpliced(x, 0, ...blanks(n)).slice(0, COLUMNS); },
    m: (_, all) => { pen = styled(pen, all); },
    r: (n, all) => { bottom = within((all[1] || ROWS) - 1, ROWS - 1); top = within(n - 1, bottom); go(0, 0); },
    s: () => { saved = [x, y]; }, u: () => go(...saved),
  };
  const newLine = () => { x = 0; feed(); };
  const controls = {
    '\r': () => go(0, y), '\n': feed, '\b': () => go(x - 1, y), '\t': () => go(x + 8 - (x % 8), y),
    '\x1b7': sequences.s, '\x1b8': sequences.u, '\x1bD': feed, '\x1bE': newLine,
    '\x1bM': () => (y === top ? scroll(1, bottom, top) : go(x, y - 1)),
  };
  const put = (character) => {
    if (x === COLUMNS && modes['?7']) newLine();
    go(x, y);
    rows[y][x] = [character, look(pen)];
    x += 1;
  };

  return {
    /** What the machine expects in front of the letter of an arrow key. */
    arrow: () => (modes['?1'] ? `${ESC}O` : `${ESC}[`),
    print(text) {
      for (const [token, parameters, last] of text.matchAll(TOKEN)) {
        const all = parameters?.split(';').map(Number);
        if (!last) (controls[token] ?? put)(token);
        else if (parameters in modes) modes[parameters] = last === 'h';
        else sequences[last]?.(all[0] || 1, all);
      }
    },
    draw: () => rows.map((cells, row) => {
      const runs = [];
      cells.forEach(([character, plain], column) => {
        const kind = modes['?25'] && row === y && column === x ? `${plain} cursor` : plain;
        if (runs.at(-1)?.kind === kind) runs.at(-1).text += character; else runs.push({ kind, text: character });
      });
      return el('div', {}, runs.map(({ kind, text }) => el('span', { class: kind }, text)));
    }),
  };
};
