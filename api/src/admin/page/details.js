// The hardware, the image and the problems of machines, in a few words.

import { ask } from './draw.js';

/** Returns a map from each of these names to its details. */
export const loadDetails = async (names) => {
  const { nodes } = await ask(`/admin/v1/fleet/details?${new URLSearchParams({ nodes: names.join(',') })}`);
  return new Map(nodes.map((one) => [one.name, one]));
};

/** Disks are sold in decimal units. */
export const diskSize = (bytes) => (bytes < 1e12 ? `${Math.round(bytes / 1e9)} GB` : `${Number((bytes / 1e12).toFixed(2))} TB`);

export const memory = ({ memory_mb: mb }) => mb && `${Number((mb / 1024).toFixed(1))} GiB`;

/** `480 GB + 4 × 1.92 TB` */
export const disks = ({ disk_bytes: sizes }) => {
  const counts = new Map();
  for (const size of sizes.map(diskSize)) counts.set(size, (counts.get(size) ?? 0) + 1);
  return [...counts].map(([size, n]) => (n > 1 ? `${n} × ${size}` : size)).join(' + ');
};
