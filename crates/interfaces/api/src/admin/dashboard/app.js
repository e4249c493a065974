// The dashboard: which view is shown, and when it is drawn anew.

import { $, NEEDS_LOGIN, ask } from './draw.js';
import { add } from './add.js';
import { attention } from './attention.js';
import { baselines } from './baselines.js';
import { cluster } from './cluster.js';
import { bmcEvents } from './events.js';
import { fleet } from './fleet.js';
import { needsLogin, noteError, responded } from './freshness.js';
import { currentLogin, forgetEnd, lastEnd } from './login.js';
import { machine } from './machine.js';
import { operations } from './operations.js';
import { racks } from './racks.js';
import { afterSignIn } from './signin.js';
import { showUser } from './user.js';

const EVERY_MS = 2000;
const VIEWS = { '': attention, fleet, racks, operations, baselines, cluster, add, events: bmcEvents, node: machine };

let view = null;
let running = false;
/** The views whose refresh has not ended. */
const refreshing = new Set();

/** `#/fleet?select=state=active` as the name of a view, what is behind it, and its parameters. */
const place = () => {
  const [path, query] = location.hash.replace(/^#\/?/, '').split('?');
  const [name, rest] = path.split('/');
  return { name: VIEWS[name] ? name : '', rest: decodeURIComponent(rest ?? ''), query: new URLSearchParams(query) };
};

const showTitle = () => {
  const { name, rest } = place();
  document.title = [rest || name, $('site').textContent, 'baton'].filter(Boolean).join(' · ');
};

const showSite = (site) => {
  if (site === $('site').textContent) return;
  Object.assign($('site'), { textContent: site, title: site, hidden: !site });
  Object.assign($('ask-site'), { textContent: `Site: ${site}`, hidden: !site });
  showTitle();
};

const open = () => {
  const { name, rest, query } = place();
  view?.close?.();
  noteError('view', null);
  showTitle();
  $('select').value = query.get('select') ?? '';
  for (const link of document.querySelectorAll('nav a')) {
    const is = link.hash.replace(/^#\/?/, '') === name;
    if (is) link.setAttribute('aria-current', 'page'); else link.removeAttribute('aria-current');
  }
  // On the admin endpoint, most views would still have data without the login.
  document.body.toggleAttribute('data-signed-out', Boolean(lastEnd()));
  view = lastEnd() ? {} : VIEWS[name]({ root: $('view'), rest, query });
  refresh();
};

/** The header does not wait for this: without a majority, some requests of a view only time out. */
const refreshView = async (shown, members, summary) => {
  if (refreshing.has(shown)) return;
  refreshing.add(shown);
  let failure = null;
  try {
    await shown.refresh?.(members, summary);
  } catch (error) {
    if (error.status !== 401) failure = error;
  }
  refreshing.delete(shown);
  if (shown === view) noteError('view', failure);
};

/** The URLs of the conductors' APIs, if this page is on the port of one. */
const apiUrls = async () => (location.pathname.startsWith('/dashboard') ? (await ask('/admin/v1/endpoints')).conductors : null);

const refresh = async () => {
  if (running || (document.hidden && !currentLogin())) return;
  running = true;
  const shown = view;
  try {
    if (document.hidden) {
      // The end of the login must not wait until somebody looks at this tab.
      await showUser();
      return;
    }
    if (lastEnd()) {
      // The refusal shows the form. Without one, the site needs no login now, or the browser has one.
      await ask(NEEDS_LOGIN);
      forgetEnd();
      open();
      return;
    }
    const [members, summary, urls] = await Promise.all([ask('/admin/v1/members'), ask('/admin/v1/summary'), apiUrls(), showUser()]);
    // At each refresh, because a forwarded port can lead to another site later.
    showSite(summary.site ?? '');
    responded(members, urls);
    if (shown === view) refreshView(shown, members, summary);
  } catch (error) {
    if (error.status === 401) needsLogin(); else noteError('header', error);
  } finally {
    running = false;
    if (shown !== view) refresh();
  }
};

$('search').addEventListener('submit', (event) => {
  event.preventDefault();
  const select = $('select').value.trim();
  location.hash = `#/fleet${select ? `?${new URLSearchParams({ select })}` : ''}`;
});
document.addEventListener('keydown', (event) => {
  if (event.key === '/' && !event.target.closest('input, textarea, dialog')) {
    event.preventDefault();
    $('select').focus();
  }
});
addEventListener('hashchange', () => { open(); $('view').focus({ preventScroll: true }); scrollTo(0, 0); });
document.addEventListener('visibilitychange', refresh);
afterSignIn(open);
setInterval(refresh, EVERY_MS);
open();
