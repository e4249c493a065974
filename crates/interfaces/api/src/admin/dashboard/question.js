// The one way in which a dialog that lists machines previews, asks and sends. It binds the request to what the dialog has shown.
// @ts-check

import { ask, confirm, count, el, machines, prose, trouble } from './draw.js';

export const NAMES = 20;

/**
 * Sends the confirmed request with further fields. `transport` gets its path and its body, for a response with lines.
 * @typedef {<Result>(fields?: object, transport?: (path: string, body: object) => Promise<Result>) => Promise<Result>} BoundRequest
 */

/**
 * @typedef {object} Dialog
 * @property {string} title
 * @property {(Node | string)[]} content It follows the list of the machines.
 * @property {string} yes
 * @property {boolean | string} [asksFor] As `reason` of `confirm`.
 * @property {(request: BoundRequest, answer: string) => Promise<unknown>} submit Throws a `Correction` to show the dialog again.
 */

/** What the user has to correct in a dialog before anything is changed. */
export class Correction extends Error {}

/**
 * `3 machines: a, b, c.`
 * @param {string[]} names
 */
export const listed = (names, total = names.length) =>
  `${machines(total)}: ${names.slice(0, NAMES).join(', ')}${total > NAMES ? ` and ${count(total - NAMES)} more` : ''}.`;

/** @type {(lines: unknown[]) => HTMLElement[]} */
export const paragraphs = (lines) => lines.filter(Boolean).map((line) => el('p', {}, line));

/** @type {(path: string, body: object) => Promise<any>} */
const post = (path, body) => ask(path, 'POST', body);

/**
 * Lists the machines of a preview, and asks. The request carries the digest of that preview, so the conductor changes no other machine.
 * Only an emergency stop takes all machines that match when it arrives.
 * @template {{ names: string[], matching?: number, digest?: string }} Preview
 * @param {{ path: string, select?: string, isEmergency?: boolean }} target
 * @param {Promise<Preview>} previewed
 * @param {(preview: Preview) => Dialog | Promise<Dialog>} describe
 */
export const confirmMachines = async ({ path, select, isEmergency }, previewed, describe) => {
  try {
    const preview = await previewed;
    const { title, content, yes, asksFor = false, submit } = await describe(preview);
    const digest = isEmergency ? undefined : preview.digest;
    /** @type {BoundRequest} */
    const request = (fields, transport = post) => transport(path, { ...fields, select, digest });
    const list = paragraphs([preview.names.length > 0 && listed(preview.names, preview.matching)]);
    const correction = el('p', { class: 'bad-text', role: 'alert', hidden: true });
    for (;;) {
      const answer = await confirm(title, [...list, correction, ...content], yes, asksFor);
      try {
        if (answer) await submit(request, answer);
        return;
      } catch (error) {
        if (!(error instanceof Correction)) throw error;
        correction.replaceChildren(...prose(error.message));
        correction.hidden = false;
      }
    }
  } catch (error) {
    trouble(/** @type {Error} */ (error).message);
  }
};
