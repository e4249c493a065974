// Adds machines from an inventory file, as `baton enroll` does: first a preview, then the enrollment.

import { ask, count, el, field, heading, machines, prose, section, table, withLabels } from './draw.js';
import { follow, panels } from './progress.js';
import { CARE, marked } from './status.js';

/** The conductor's limit. A larger file is refused before it is read. */
const FILE_MIB_MAX = 32;
/** A preview waits for the BMCs of all rows, including those that do not respond. */
const PREVIEW_LIMIT_MS = 600000;
const ROWS_MAX = 200;
const HEAD = [['Row'], ['Name', 'mono'], ['BMC', 'mono'], ['Protocol'], ['Rack'], ['Result', 'wrap wide']];
const ACTIONS = { create: 'new', update: 'to update', unchanged: 'unchanged', error: 'with errors' };
const PROTOCOLS = { redfish: 'Redfish', ipmi: 'IPMI' };
/** The controls that stand for options of `baton enroll`. */
const LABELS = { '--username': 'BMC user', '--retry-logins': 'Retry logins that a BMC has refused', '--trust': 'Trust the certificates' };

const onlyAdmins = () => el('p', { class: 'none unless-admin' }, 'Sign in as an administrator to add machines.');

/** What a site without machines shows. */
export const welcome = () => el('section', { class: 'welcome' }, el('h2', {}, 'No machines yet'),
  el('p', {}, 'Begin with a spreadsheet that has the address, the user and the password of each BMC.'),
  el('a', { class: 'button primary for-admin', href: '#/add' }, 'Add machines'), onlyAdmins());

const base64 = (file) => new Promise((resolve, reject) => {
  const reader = new FileReader();
  reader.onload = () => resolve(reader.result.split('base64,')[1] ?? '');
  reader.onerror = () => reject(new Error('The file cannot be read. If it has changed, choose it again.'));
  reader.readAsDataURL(file);
});

const note = (...words) => el('p', { class: 'none' }, ...words);
const more = (all) => all.length > ROWS_MAX && note(`and ${count(all.length - ROWS_MAX)} more`);

const row = (one) => [one.place, one.node === one.place ? '–' : one.node, one.bmc || '–', PROTOCOLS[one.protocol] ?? '–', one.rack ?? '–',
  one.action === 'error' ? marked(CARE[3], prose(withLabels(one.error, LABELS))) : marked(CARE[0], prose([ACTIONS[one.action], (one.differences ?? one.changes)?.join(', '), one.warning].filter(Boolean).join('; ')))];

/** Without a change, the enrollment only logs in to each BMC, and finishes what an earlier one has left. */
const submitButton = (created, updated, unchanged) => {
  if (created + updated === 0) return ['There is nothing to add or to update.', el('button', {}, `Check ${machines(unchanged)} again`)];
  const both = `Add ${count(created)} and update ${machines(updated)}`;
  return el('button', { class: 'primary' }, created && updated ? both : `${created ? 'Add' : 'Update'} ${machines(created + updated)}`);
};

const preview = ({ format, warnings, machines: all }, enroll) => {
  const having = (action) => all.filter((one) => one.action === action);
  const [bad, good] = [having('error'), all.filter((one) => one.action !== 'error')];
  const unknown = good.filter((one) => one.certificate && !one.certificate.trusted);
  const trust = el('input', { type: 'checkbox', required: unknown.length === good.length });
  const submit = (event) => {
    event.preventDefault();
    enroll(trust.checked ? [...new Set(unknown.map((one) => one.certificate.sha256))] : [], all.length);
  };
  const counts = Object.entries(ACTIONS).filter(([action]) => having(action).length > 0).map(([action, word]) => `${count(having(action).length)} ${word}`);
  return el('form', { class: 'contents', onsubmit: submit },
    section('Preview', [format, ...counts].join(' · '),
      warnings.slice(0, ROWS_MAX).map((text) => el('p', { class: 'warning' }, prose(text))),
      el('div', { class: 'rows', tabindex: 0 }, table(HEAD, [...bad, ...good].slice(0, ROWS_MAX).map(row), 'The file has no machines.'), more(all))),
    unknown.length > 0 && section('Certificates to trust', 'no password was sent to these BMCs',
      el('div', { class: 'rows', tabindex: 0 }, table([['BMC', 'mono'], ['Subject', 'wrap'], ['SHA-256', 'mono']],
        unknown.slice(0, ROWS_MAX).map(({ bmc, certificate }) => [bmc, certificate.subject, certificate.sha256])), more(unknown)),
      el('label', { class: 'check' }, trust, `Trust the certificates of ${machines(unknown.length)}, and accept no others from now on. Without this, they are not added.`)),
    good.length > 0 && el('div', { class: 'submit' }, submitButton(having('create').length, having('update').length, having('unchanged').length),
      bad.length > 0 && ' Rows with errors are left out. Correct them, and add the file again.'));
};

export const add = ({ root }) => {
  const result = el('div', { class: 'contents' });
  // Without the reset, choosing the same file after a correction would not count as a change.
  const file = el('input', { type: 'file', required: true, onclick: () => { file.value = ''; }, onchange: () => form.requestSubmit() });
  const defaults = { username: el('input', { autocomplete: 'off' }), password: el('input', { type: 'password', autocomplete: 'new-password' }), rack: el('input', { autocomplete: 'off' }) };
  const retry = el('input', { type: 'checkbox' });
  // Counts changes of the form, so that only the preview of its present content is shown.
  let version = 0;
  const show = (...content) => {
    version += 1;
    result.replaceChildren(...content);
    return version;
  };

  const check = async (event) => {
    event.preventDefault();
    const mine = show(section('Preview', null, note('Reading the file and contacting the BMCs…')));
    let content;
    try {
      if (file.files[0].size > FILE_MIB_MAX * 2 ** 20) throw new Error(`The file is larger than ${FILE_MIB_MAX} MiB.`);
      const given = Object.entries(defaults).filter(([, input]) => input.value).map(([key, input]) => [key, input.value]);
      const body = { file: await base64(file.files[0]), ...Object.fromEntries(given), retry_logins: retry.checked };
      const planned = await ask('/admin/v1/enroll/preview', 'POST', body, PREVIEW_LIMIT_MS);
      content = preview(planned, (trust, total) => {
        show();
        // Each retry brings the BMC closer to locking the account.
        retry.checked = false;
        const next = el('a', { href: '#/fleet' }, 'Select machines in the fleet to deploy them');
        follow({ title: 'Add machines', next, hasNodes: false, labels: LABELS }, '/admin/v1/enroll', { ...body, trust, as_of: planned.as_of }, total);
      });
    } catch (error) {
      content = section('Preview', null, note(el('span', { class: 'bad-text', role: 'alert' }, prose(error.message))));
    }
    if (mine === version) show(content);
  };
  const form = el('form', { class: 'form for-admin', onsubmit: check, oninput: () => show() },
    el('p', {}, 'A spreadsheet (CSV or XLSX) with a header, such as ', el('code', {}, 'name, bmc, username, password, rack'),
      ', or an inventory of Bifrost, TripleO, EKS Anywhere or NetBox. Only the address and the credentials of each BMC are required. The preview changes nothing.'),
    field('File', file),
    el('fieldset', {}, el('legend', {}, 'For rows that lack them'),
      field('BMC user', defaults.username), field('BMC password', defaults.password), field('Rack', defaults.rack)),
    el('div', { class: 'submit' }, el('button', {}, 'Preview'), el('label', { class: 'check' }, retry, 'Retry logins that a BMC has refused')));

  root.replaceChildren(heading('Add machines'), section('Add machines from a file', null, onlyAdmins(), form), panels, result);
  return {};
};
