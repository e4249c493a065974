// The forms that sign in, and the button that signs out.
// @ts-check

import { clearTrouble, confirm, isRefused } from './draw.js';
import { beginLogin, currentLogin, signOut } from './login.js';
import { hasRunningAction } from './progress.js';

/** @type {(selector: string) => HTMLElement} */
const find = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));

/** @type {(id: string) => HTMLInputElement} */
const input = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

/**
 * The headers that each form makes of its fields.
 * @type {Record<string, () => Record<string, string>>}
 */
const FORMS = {
  '#signin-token': () => ({ 'x-auth-token': input('token').value.trim() }),
  '#signin-password': () => {
    const pair = new TextEncoder().encode(`${input('user').value.trim()}:${input('password').value}`);
    return { authorization: `Basic ${btoa(String.fromCodePoint(...pair))}` };
  },
};

/**
 * Makes the forms work. A login is checked before it is stored, so a later refusal means that it has ended.
 * @param {() => void} show
 */
export const afterSignIn = (show) => {
  for (const [form, headers] of Object.entries(FORMS)) {
    find(form).addEventListener('submit', async (event) => {
      event.preventDefault();
      const login = headers();
      for (const secret of ['token', 'password']) input(secret).value = '';
      for (const alert of ['.ended', '.refused']) find(`${form} ${alert}`).hidden = true;
      if (await isRefused(login)) {
        find(`${form} .refused`).hidden = false;
        return;
      }
      beginLogin(login);
      find(form).hidden = true;
      find('#signout').hidden = false;
      clearTrouble();
      show();
    });
  }
};

find('#signout').hidden = !currentLogin();
find('#signout').addEventListener('click', async () => {
  const effect = 'An action is running in this tab. No further machine is started.';
  if (!hasRunningAction() || (await confirm('Sign out?', effect, 'Sign out'))) signOut();
});
