// The dashboard: which view is shown, and when it is drawn anew.

import { $, NEEDS_LOGIN, ask, count, el, offline } from './draw.js';
import { add } from './add.js';
import { attention } from './attention.js';
import { baselines } from './baselines.js';
import { cluster } from './cluster.js';
import { bmcEvents } from './events.js';
import { fleet } from './fleet.js';
import { currentLogin, forgetEnd, lastEnd } from './login.js';
import { machine } from './machine.js';
import { operations } from './operations.js';
import { racks } from './racks.js';
import { afterSignIn } from './signin.js';
import { showUser } from './user.js';

const EVERY_MS = 2000;
const VIEWS = { '': attention, fleet, racks, operations, baselines, cluster, add, events: bmcEvents, node: machine };

let view = null;
let others = [];
let running = false;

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

const verdict = (members) => {
  const up = members.members.filter((one) => one.status === 'up').length;
  const leader = members.members.find((one) => one.leader);
  const all = members.members.length;
  $('dot').className = `dot ${!leader ? 'bad' : up < all || members.nodes_without_conductor > 0 ? 'warn' : 'good'}`;
  $('verdict').replaceChildren(
    el('b', {}, leader ? `${up} of ${all} conductors up` : `${all} conductors`),
    leader ? '' : ' · no leader: nothing can be changed',
    members.nodes_without_conductor > 0 ? ` · ${count(members.nodes_without_conductor)} nodes have no conductor` : '');
};

/** The pages of other conductors. One that listens on all addresses is at the address that the conductors have for each other. */
const elsewhere = () => others.map((one) => {
  const host = one.address?.replace(/:\d+$/, '') ?? '';
  const page = one.page?.replace('//0.0.0.0:', `//${host}:`).replace('//[::]:', `//${host}:`);
  return [' ', page && page !== location.origin ? el('a', { href: `${page}/${location.hash}` }, one.host) : one.host];
});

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
    const [members, summary] = await Promise.all([ask('/admin/v1/members'), ask('/admin/v1/summary'), showUser()]);
    // At each refresh, because a forwarded port can lead to another site later.
    showSite(summary.site ?? '');
    others = members.members.filter((one) => one.id !== members.me && one.status && one.status !== 'down');
    verdict(members);
    await shown.refresh?.(members, summary);
    offline();
  } catch (error) {
    if (error.status === 401) {
      $('dot').className = 'dot';
      $('verdict').textContent = 'Not signed in';
      offline();
      return;
    }
    $('dot').className = 'dot bad';
    offline(`${error.message}. The data may be stale. Retrying. Other conductors:`, elsewhere());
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
