// Who is signed in. style.css hides what has the class `for-ROLE` from lower roles. The conductor decides what is allowed.
// @ts-check

import { get } from './api.js';
import { NEEDS_LOGIN, ask, el } from './draw.js';
import { endLogin } from './login.js';

/** @typedef {'reader' | 'power' | 'member' | 'admin'} Role */

/** @type {Record<Role, string>} */
const ROLES = { reader: 'read only', power: 'power only', member: 'member', admin: 'administrator' };

const label = el('span', { id: 'whoami', hidden: true });
// The refusal says which kind of login the site has, and `ask` shows the form for it.
const signIn = el('button', { type: 'button', id: 'signin', hidden: true, onclick: () => ask(NEEDS_LOGIN).catch(() => null) }, 'Sign in');
document.getElementById('signout')?.before(label, signIn);

/**
 * Whether the user has this role or a higher one.
 * @param {Role} role
 */
export const hasRole = (role) => Object.keys(ROLES).indexOf(document.body.dataset.role ?? '') >= Object.keys(ROLES).indexOf(role);

let wasAdmitted = false;

export const showUser = async () => {
  const {
    user,
    role,
    observing = false,
  } = await get('/admin/v1/whoami', {}).catch((error) => {
    // With `[admin] token`, the browser has the login, and the page sees only that it has ended.
    if (error.status === 401 && wasAdmitted) endLogin('refused');
    throw error;
  });
  wasAdmitted = true;
  document.body.dataset.role = role;
  document.body.toggleAttribute('data-observing', observing);
  label.replaceChildren(user ? el('b', { title: user }, user) : '', ' ', el('small', {}, observing ? 'observing' : ROLES[role]));
  label.hidden = !user && role === 'admin';
  signIn.hidden = observing || Boolean(user) || role === 'admin';
};
