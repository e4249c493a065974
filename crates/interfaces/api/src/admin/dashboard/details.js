// The hardware, the image, the BMC events and the problems of machines, in a few words.

import { ask } from './draw.js';

/** Returns a map from each of these names to its details. */
export const loadDetails = async (names) => {
  const { nodes } = await ask(`/admin/v1/fleet/details?${new URLSearchParams({ nodes: names.join(',') })}`);
  return new Map(nodes.map((one) => [one.name, one]));
};

export const NO_IPMI_EVENTS = 'none: events need Redfish, and the driver is ipmi';

/** How the events of a BMC arrive, or why none do. Takes the document of `/admin/v1/nodes/{node}`. */
export const eventSource = ({ live, driver, maintenance, provision_state: state, live_unknown_because: unknown }) => {
  if (!live) return `unknown: ${unknown}`;
  if (live.events) return `by ${live.events}`;
  if (live.no_events_because) return `none: ${live.no_events_because}`;
  if (driver === 'ipmi') return NO_IPMI_EVENTS;
  if (maintenance) return 'none: the node is in maintenance';
  if (state === 'enroll') return 'none: the node is in the state enroll';
  return live.confirmed_age_ms === null ? 'none: its conductor has not read the power state yet' : 'none: changes are found by polling';
};

/** Disks are sold in decimal units. */
export const diskSize = (bytes) => (bytes < 1e12 ? `${Math.round(bytes / 1e9)} GB` : `${Number((bytes / 1e12).toFixed(2))} TB`);

/** `v3.raw (requested: v4.raw)` while a deployment has not succeeded. */
export const imageOnDisk = ({ image: requested, image_on_disk: installed }) =>
  (requested && requested !== installed ? `${installed ?? 'unknown'} (requested: ${requested})` : installed);

export const memory = ({ memory_mb: mb }) => mb && `${Number((mb / 1024).toFixed(1))} GiB`;

/** `480 GB + 4 × 1.92 TB` */
export const disks = ({ disk_bytes: sizes }) => {
  const counts = new Map();
  for (const size of sizes.map(diskSize)) counts.set(size, (counts.get(size) ?? 0) + 1);
  return [...counts].map(([size, n]) => (n > 1 ? `${n} × ${size}` : size)).join(' + ');
};
