//! [`Qcow2`]: reads the content of a qcow2 image.
//!
//! The format is specified in QEMU's `docs/interop/qcow2.txt`. Only the image file itself is read.
//! An image that refers to a backing file or an external data file is refused, because the
//! reference would name a file on the conductor's host. Even if the image's tables are damaged or
//! malicious, a read needs a bounded amount of memory and the reader terminates.

#![deny(clippy::indexing_slicing)]

use flate2::{Decompress, FlushDecompress, Status};
use ruzstd::decoding::StreamingDecoder;
use std::io::{self, Read, Seek, SeekFrom};

/// Largest first-level table, as in QEMU (`QCOW_MAX_L1_SIZE`).
const L1_BYTES_MAX: u64 = 32 << 20;
/// Cluster sizes that QEMU allows, as powers of two.
const CLUSTER_BITS: std::ops::RangeInclusive<u32> = 9..=21;
/// The bits of a table entry that hold the file offset of a cluster or of a second-level table.
const OFFSET_MASK: u64 = 0x00ff_ffff_ffff_fe00;
/// Bit of a second-level entry: the cluster is compressed.
const COMPRESSED: u64 = 1 << 62;
/// Bit of a second-level entry: the cluster reads as zeros, regardless of the data stored for it.
const ZEROS: u64 = 1;
/// The first of the header's incompatible feature bits. It means that reference counts could be
/// wrong, which does not matter for reading.
const DIRTY: u64 = 1;
const CORRUPT: u64 = 1 << 1;
const EXTERNAL_DATA: u64 = 1 << 2;
const COMPRESSION_TYPE: u64 = 1 << 3;
const EXTENDED_L2: u64 = 1 << 4;

/// With extended second-level entries, a cluster has 2^5 subclusters that are allocated separately.
const SUBCLUSTER_BITS: u32 = 5;
/// The smallest cluster size with subclusters, as a power of two.
const EXTENDED_BITS_MIN: u32 = 14;

/// Advice for an image with an unsupported feature.
const CONVERT: &str = "convert it with `qemu-img convert -O qcow2`";

/// The content of an image, read in order.
pub(super) struct Qcow2<R> {
    file: R,
    file_bytes: u64,
    pub(super) header: Header,
    l1: Vec<u64>,
    /// The cached second-level table. `l2_for` is its index in the first-level table.
    l2: Vec<u64>,
    l2_for: Option<u64>,
    /// The content of the compressed cluster that was decompressed most recently. `unpacked_for` is
    /// that cluster's number on the virtual disk.
    unpacked: Vec<u8>,
    unpacked_for: Option<u64>,
    position: u64,
}

/// The header's fields that matter.
pub(super) struct Header {
    cluster_bits: u32,
    /// Whether second-level entries have a second half, with the subcluster bitmaps. The deploy
    /// agent refuses such images (oslo.utils `QcowInspector`).
    pub(super) is_extended: bool,
    /// Whether compressed clusters use zstd. The deploy agent unpacks such an image, with
    /// `qemu-img`.
    pub(super) is_zstd: bool,
    /// Size of the disk.
    pub(super) size: u64,
    l1_entries: u32,
    l1_offset: u64,
}

impl<R: Read + Seek> Qcow2<R> {
    /// Reads the header and the first-level table. The error text describes the image and is worded
    /// to complete the sentence "The image is ...".
    pub(super) fn open(mut file: R, size_max: u64) -> Result<Self, String> {
        let damaged = |what: &str| format!("a damaged qcow2 image ({what})");
        let file_bytes = file
            .seek(SeekFrom::End(0))
            .map_err(|error| damaged(&error.to_string()))?;
        let mut head = Vec::new();
        let read = file
            .rewind()
            .and_then(|()| (&mut file).take(512).read_to_end(&mut head));
        read.map_err(|error| damaged(&error.to_string()))?;
        let header = Header::read(&head)?;
        if header.size > size_max {
            return Err(format!(
                "a disk of {} MiB, and at most {} MiB are allowed (`image_size_max`)",
                header.size >> 20,
                size_max >> 20
            ));
        }
        let l1_bytes = 8 * u64::from(header.l1_entries);
        // Compute how many first-level entries the disk needs. Each points to a second-level table
        // that fills one cluster, and each entry of that table points to one data cluster. A
        // second-level entry has 2^3 bytes, or 2^4 with subclusters, so one first-level entry
        // covers 2^(2 * `cluster_bits` - `entry_bits`) bytes of the disk.
        let entry_bits = 3 + u32::from(header.is_extended);
        let spans = header
            .size
            .div_ceil(1 << (2 * header.cluster_bits - entry_bits));
        let is_at_cluster = header.l1_offset.is_multiple_of(1 << header.cluster_bits);
        if l1_bytes > L1_BYTES_MAX || u64::from(header.l1_entries) < spans || !is_at_cluster {
            return Err(damaged("the size or place of its first table is wrong"));
        }
        let l1_offset = header.l1_offset;
        let mut qcow2 = Self {
            file,
            file_bytes,
            header,
            l1: Vec::new(),
            l2: Vec::new(),
            l2_for: None,
            unpacked: Vec::new(),
            unpacked_for: None,
            position: 0,
        };
        qcow2.l1 = qcow2
            .table(l1_offset, l1_bytes)
            .map_err(|error| damaged(&error.to_string()))?;
        Ok(qcow2)
    }

    pub(super) const fn size(&self) -> u64 {
        self.header.size
    }

    /// Continues to read at this position of the disk.
    pub(super) fn set_position(&mut self, position: u64) {
        self.position = position.min(self.header.size);
    }

    fn cluster_bytes(&self) -> u64 {
        1 << self.header.cluster_bits
    }

    /// Returns the place in the file to which a table entry points.
    fn offset_of(&self, entry: u64) -> io::Result<u64> {
        let offset = Some(entry & OFFSET_MASK);
        let offset = offset.filter(|offset| offset.is_multiple_of(self.cluster_bytes()));
        offset.ok_or_else(|| damaged("a table points into the middle of a cluster"))
    }

    /// Reads a table of big-endian numbers. The table must lie inside the file, so that a small
    /// file cannot cause a large allocation.
    fn table(&mut self, offset: u64, bytes: u64) -> io::Result<Vec<u64>> {
        if offset
            .checked_add(bytes)
            .is_none_or(|end| end > self.file_bytes)
        {
            return Err(damaged("a table lies beyond the end of the file"));
        }
        self.file.seek(SeekFrom::Start(offset))?;
        let mut table = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
        self.file.read_exact(&mut table)?;
        let entries = table.as_chunks::<8>().0;
        Ok(entries
            .iter()
            .map(|entry| u64::from_be_bytes(*entry))
            .collect())
    }

    /// Returns the second-level entry of a cluster (0 if it was never written) and its subcluster
    /// bitmap. The lower half of the bitmap marks allocated subclusters, and the upper half those
    /// that read as zeros.
    fn entry(&mut self, cluster: u64) -> io::Result<(u64, u64)> {
        let l2_bits = self.header.cluster_bits - 3 - u32::from(self.header.is_extended);
        let (outer, inner) = (cluster >> l2_bits, cluster & ((1 << l2_bits) - 1_u64));
        if self.l2_for != Some(outer) {
            let at = usize::try_from(outer).ok().and_then(|at| self.l1.get(at));
            let offset = self.offset_of(at.copied().unwrap_or_default())?;
            self.l2 = if offset == 0 {
                Vec::new()
            } else {
                self.table(offset, self.cluster_bytes())?
            };
            self.l2_for = Some(outer);
        }
        let number = |at: u64| {
            let at = usize::try_from(at).ok().and_then(|at| self.l2.get(at));
            at.copied().unwrap_or_default()
        };
        if self.header.is_extended {
            return Ok((number(2 * inner), number(2 * inner + 1)));
        }
        let entry = number(inner);
        let all = u64::from(u32::MAX);
        Ok((entry, if entry & ZEROS == 0 { all } else { all << 32 }))
    }

    /// Decompresses the cluster that `entry` points to.
    fn unpack(&mut self, entry: u64) -> io::Result<()> {
        // The low `offset_bits` bits of `entry` are the file offset of the compressed data. The
        // bits above them count the 512-byte sectors that the data occupies after its first sector.
        let offset_bits = 70 - self.header.cluster_bits;
        let offset = entry & ((1 << offset_bits) - 1);
        let sectors = (entry & (COMPRESSED - 1)) >> offset_bits;
        let bytes = (sectors + 1) * 512 - (offset & 511);
        self.file.seek(SeekFrom::Start(offset))?;
        let mut packed = Vec::new();
        (&mut self.file).take(bytes).read_to_end(&mut packed)?;
        let cluster = usize::try_from(self.cluster_bytes()).map_err(io::Error::other)?;
        self.unpacked.clear();
        if self.header.is_zstd {
            self.unpacked.resize(cluster, 0);
            let frame = StreamingDecoder::new(&*packed).map_err(io::Error::other);
            let read = frame.and_then(|mut frame| frame.read_exact(&mut self.unpacked));
            return read.map_err(|_| damaged("a compressed cluster is no complete zstd frame"));
        }
        self.unpacked.reserve_exact(cluster);
        let mut inflate = Decompress::new(false);
        let status = inflate
            .decompress_vec(&packed, &mut self.unpacked, FlushDecompress::Finish)
            .map_err(|error| damaged(&error.to_string()))?;
        // Discard any decompressed data beyond the size of one cluster.
        self.unpacked.truncate(cluster);
        if self.unpacked.len() < cluster {
            let what = if status == Status::StreamEnd {
                "short"
            } else {
                "cut off"
            };
            return Err(damaged(&format!("a compressed cluster is {what}")));
        }
        Ok(())
    }
}

impl<R: Read + Seek> Read for Qcow2<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let left = self.header.size - self.position;
        let within = self.position & (self.cluster_bytes() - 1);
        let part_bytes = self.cluster_bytes() >> SUBCLUSTER_BITS;
        let alike = if self.header.is_extended {
            part_bytes
        } else {
            self.cluster_bytes()
        };
        let here = left.min(alike - within % alike);
        let count = out.len().min(usize::try_from(here).unwrap_or(usize::MAX));
        let Some(out) = out.get_mut(..count).filter(|out| !out.is_empty()) else {
            return Ok(0);
        };
        let cluster = self.position >> self.header.cluster_bits;
        let (entry, parts) = self.entry(cluster)?;
        let parts = parts >> (within / part_bytes);
        let (is_there, is_zero) = (parts & 1 != 0, parts >> 32 & 1 != 0);
        if entry & COMPRESSED != 0 {
            if self.unpacked_for != Some(cluster) {
                self.unpacked_for = None;
                self.unpack(entry)?;
                self.unpacked_for = Some(cluster);
            }
            let start = usize::try_from(within).map_err(io::Error::other)?;
            let from = self.unpacked.get(start..).unwrap_or_default();
            let from = from
                .get(..count)
                .ok_or_else(|| damaged("a short cluster"))?;
            out.copy_from_slice(from);
        } else if is_zero || !is_there || entry & OFFSET_MASK == 0 {
            out.fill(0);
        } else {
            let start = self.offset_of(entry)?;
            if start >= self.file_bytes {
                return Err(damaged("a cluster lies beyond the end of the file"));
            }
            let offset = self.file_bytes.min(start + within);
            self.file.seek(SeekFrom::Start(offset))?;
            // The file can end in the middle of its last cluster. The missing part reads as zeros.
            let there = usize::try_from(self.file_bytes - offset).unwrap_or(usize::MAX);
            let (there, beyond) = out.split_at_mut(there.min(count));
            self.file.read_exact(there)?;
            beyond.fill(0);
        }
        self.position += count as u64;
        Ok(count)
    }
}

/// Reads only the clusters that an image has. That finds each damage that reading the whole disk
/// would find.
pub(super) struct Allocated<R>(pub(super) Qcow2<R>);

impl<R: Read + Seek> Read for Allocated<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let disk = &mut self.0;
        let bits = disk.header.cluster_bits;
        while disk.position < disk.header.size && disk.entry(disk.position >> bits)?.0 == 0 {
            // Without a second-level table, all clusters of that table are missing.
            let skipped_bits = match disk.l2.is_empty() {
                true => 2 * bits - 3 - u32::from(disk.header.is_extended),
                false => bits,
            };
            disk.set_position(((disk.position >> skipped_bits) + 1) << skipped_bits);
        }
        disk.read(out)
    }
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

impl Header {
    pub(super) fn read(head: &[u8]) -> Result<Self, String> {
        let short = || "a qcow2 image that ends in its header".to_owned();
        let u32_at = |at: usize| {
            let bytes = head.get(at..)?.first_chunk()?;
            Some(u32::from_be_bytes(*bytes))
        };
        let u64_at = |at: usize| {
            let bytes = head.get(at..)?.first_chunk()?;
            Some(u64::from_be_bytes(*bytes))
        };
        let version = u32_at(4).ok_or_else(short)?;
        if !(2..=3).contains(&version) {
            return Err(format!("a qcow image of version {version}; {CONVERT}"));
        }
        if u64_at(8).ok_or_else(short)? != 0 {
            return Err(format!(
                "a qcow2 image with a backing file, which is not part of it; {CONVERT}"
            ));
        }
        if u32_at(32).ok_or_else(short)? != 0 {
            return Err("an encrypted qcow2 image".to_owned());
        }
        let (mut is_extended, mut is_zstd) = (false, false);
        if version == 3 {
            let features = u64_at(72).ok_or_else(short)?;
            // The compression type is in byte 104 of the header. If the feature bit
            // `COMPRESSION_TYPE` is not set, or the header is too short to have that byte, the
            // compression is zlib.
            let has_type = u32_at(100).is_some_and(|bytes| bytes > 104);
            let packing = head.get(104).copied().filter(|_| has_type);
            let packing = packing.filter(|_| features & COMPRESSION_TYPE != 0);
            is_extended = features & EXTENDED_L2 != 0;
            is_zstd = packing == Some(1);
            let problem = if features & EXTERNAL_DATA != 0 {
                Some("with its data in another file")
            } else if features & CORRUPT != 0 {
                Some("that QEMU has marked as corrupt")
            } else if is_extended && is_zstd {
                Some("with subclusters (extended_l2) that is compressed with zstd")
            } else if packing.is_some_and(|packing| packing > 1)
                || features & !(DIRTY | COMPRESSION_TYPE | EXTENDED_L2) != 0
            {
                Some("with features that are not known here")
            } else {
                None
            };
            if let Some(problem) = problem {
                return Err(format!("a qcow2 image {problem}; {CONVERT}"));
            }
        }
        let cluster_bits = u32_at(20).ok_or_else(short)?;
        let is_small = is_extended && cluster_bits < EXTENDED_BITS_MIN;
        if is_small || !CLUSTER_BITS.contains(&cluster_bits) {
            return Err("a damaged qcow2 image (the size of its clusters is wrong)".to_owned());
        }
        Ok(Self {
            cluster_bits,
            is_extended,
            is_zstd,
            // QEMU leaves out an incomplete last sector.
            size: u64_at(24).ok_or_else(short)? / 512 * 512,
            l1_entries: u32_at(36).ok_or_else(short)?,
            l1_offset: u64_at(40).ok_or_else(short)?,
        })
    }
}

#[cfg(test)]
mod tests;
