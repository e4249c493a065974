// The firmware of one machine with its running update, and its RAID volumes.

import { drawer, el, section, table } from './draw.js';

/** The stages of a job (crates/core/model/src/node/jobs.rs). */
const STAGES = {
  Fetch: 'fetching the file', Look: 'reading the versions', Send: 'sending the request to the BMC', Watch: 'waiting for the BMC',
  Start: 'restarting the machine', Verify: 'waiting for the new version',
};

const nameOf = ({ Update: file }) => file.component ?? 'a file';

/** How far the running update is, if there is one. */
const progress = (record, live) => {
  const { clean_steps: clean, service_steps: service } = record?.driver_internal_info ?? {};
  const jobs = (clean ?? service ?? []).find((step) => step.bmc_jobs?.left[0]?.Update)?.bmc_jobs;
  if (!jobs) return null;
  const [now, ...later] = jobs.left.map(nameOf);
  const words = live?.waiting_for?.match(/^the task of the BMC is not finished: (.*)/)?.[1];
  const percent = words?.match(/(\d+) %/)?.[1];
  return el('dl', { class: 'facts' },
    el('dt', {}, `Updating ${now}`),
    el('dd', {}, el('progress', { max: 100, value: percent, 'aria-label': `Update of ${now}` }), ` ${words ?? STAGES[jobs.current.stage]}`,
      jobs.failed_transfers > 0 && ` (attempt ${jobs.failed_transfers + 1})`),
    later.length > 0 && [el('dt', {}, 'Next'), el('dd', {}, later.join(', '))]);
};

const versionTable = (components) => table([['Component', 'mono'], ['Version', 'mono'], ['Initial version', 'mono'], ['Model']],
  components.map((one) => [one.component, one.current_version, one.initial_version, [one.vendor, one.model].filter(Boolean).join(' ') || '–']),
  'No versions are recorded.');

const volumeTable = (disks) => table([['Volume'], ['Level'], ['Size'], ['Controller', 'mono'], ['Disks', 'mono wrap']],
  disks.map((one, at) => [
    `${one.id ?? one.volume_name ?? at + 1}${one.is_root_volume ? ' (root)' : ''}`,
    one.raid_level === 'JBOD' ? 'JBOD' : `RAID ${one.raid_level}`,
    typeof one.size_gb === 'number' ? `${one.size_gb} GiB` : one.size_gb,
    one.controller ?? '–',
    // Software RAID names its disks by hints.
    (one.physical_disks ?? []).map((disk) => (typeof disk === 'string' ? disk : JSON.stringify(disk))).join(', ') || '–']));

export const firmwareAndRaid = () => {
  const [update, versions, volumes] = [el('div', {}), el('div', {}), el('div', {})];
  const firmware = section('Firmware', null, update, versions);
  const raid = section('RAID', 'after the last RAID step', volumes);
  firmware.hidden = raid.hidden = true;
  const draw = drawer();
  return {
    roots: [firmware, raid],
    show(record, live, components = []) {
      const running = progress(record, live);
      const disks = record?.raid_config?.logical_disks ?? [];
      firmware.hidden = !running && components.length === 0;
      raid.hidden = disks.length === 0;
      update.replaceChildren(running ?? '');
      draw([components, disks], () => {
        versions.replaceChildren(versionTable(components));
        volumes.replaceChildren(volumeTable(disks));
      });
    },
  };
};
