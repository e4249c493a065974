// The login of this tab, and its end. The conductor has no sessions, so only the browser can carry a sign-out to other tabs.
// @ts-check

/** @typedef {'signed out' | 'refused'} End */

/** In `sessionStorage`, so for as long as this tab is open: the headers with the user's password or token. */
const LOGIN = 'login';
/**
 * A random value in `localStorage`, which a sign-out removes. Each tab keeps a copy beside its login, and the login holds while both are
 * equal. A message would miss the tabs that are asleep, or that are restored later.
 */
const SESSION = 'session';
/** In `sessionStorage`: how the last login of this tab has ended, until the next one begins. */
const END = 'login-end';

/** @type {Record<string, string> | null} */
let headers = JSON.parse(sessionStorage.getItem(LOGIN) ?? 'null');
let session = sessionStorage.getItem(SESSION);
const requests = new AbortController();

/** Aborts when the login ends. */
export const loginSignal = requests.signal;

/** How the last login has ended, if no other has begun since. */
export const lastEnd = () => /** @type {End | null} */ (sessionStorage.getItem(END));

export const forgetEnd = () => sessionStorage.removeItem(END);

/**
 * Stops all requests, and loads the page anew, so that no view, dialog or console keeps any data.
 * @param {End} end
 */
export const endLogin = (end) => {
  if (loginSignal.aborted) return;
  sessionStorage.removeItem(LOGIN);
  sessionStorage.setItem(END, end);
  document.body.hidden = true;
  requests.abort();
  location.reload();
};

/** The headers of the login, or null without one. Ends the login if another tab has signed out. */
export const currentLogin = () => {
  if (headers && (!session || session !== localStorage.getItem(SESSION))) endLogin('signed out');
  return headers;
};

/** @param {Record<string, string>} accepted */
export const beginLogin = (accepted) => {
  headers = accepted;
  session = localStorage.getItem(SESSION) ?? crypto.getRandomValues(new Uint32Array(4)).join('-');
  localStorage.setItem(SESSION, session);
  sessionStorage.setItem(SESSION, session);
  sessionStorage.setItem(LOGIN, JSON.stringify(headers));
  forgetEnd();
};

/** Ends the logins of all tabs. */
export const signOut = () => {
  localStorage.removeItem(SESSION);
  endLogin('signed out');
};

for (const type of ['storage', 'pageshow']) addEventListener(type, currentLogin);
