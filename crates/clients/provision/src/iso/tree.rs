//! [`Tree`]: the directory tree of an ISO 9660 file system, in one of two naming schemes.
//!
//! Each file system has two trees. The plain tree has short upper-case names, and keeps the real
//! names in Rock Ridge entries, which Linux and GRUB read. The Joliet tree has the real names in
//! UCS-2, for Windows. Both trees point to the same files.

use super::{SECTOR, SHORT_DATE, SectorSpan, both16, both32};

/// Maximum length of a name. The directory record of a file has at most 255 bytes and contains the
/// name twice.
const NAME_MAX: usize = 64;

/// The encoding of names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Naming {
    /// Capitals, digits and underscores, with Rock Ridge.
    Iso,
    /// UCS-2.
    Joliet,
}

impl Naming {
    /// Encodes a text field of a descriptor, padded with spaces to `bytes`.
    pub(super) fn text(self, text: &str, bytes: usize) -> Vec<u8> {
        let mut field: Vec<u8> = match self {
            Self::Iso => text.bytes().collect(),
            Self::Joliet => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        };
        while field.len() < bytes {
            match self {
                Self::Iso => field.push(b' '),
                Self::Joliet => field.extend([0, b' ']),
            }
        }
        field.truncate(bytes);
        field
    }

    /// Encodes a name for a directory record (ECMA-119 §7.5, §7.6).
    fn identifier(self, name: &str, is_folder: bool) -> Vec<u8> {
        if self == Self::Joliet {
            return name.encode_utf16().flat_map(u16::to_be_bytes).collect();
        }
        let plain = |part: &str| -> String {
            let letters = part.chars().map(|c| {
                if c.is_ascii_alphanumeric() {
                    c.to_ascii_uppercase()
                } else {
                    '_'
                }
            });
            letters.collect()
        };
        if is_folder {
            return format!("{:.31}", plain(name)).into_bytes();
        }
        let (stem, ending) = name.rsplit_once('.').unwrap_or((name, ""));
        format!("{:.22}.{:.8};1", plain(stem), plain(ending)).into_bytes()
    }
}

struct Folder<'a> {
    /// The path components from the root; empty for the root.
    path: Vec<&'a str>,
    identifier: Vec<u8>,
    parent: usize,
    entries: Vec<Entry<'a>>,
    place: SectorSpan,
}

struct Entry<'a> {
    name: &'a str,
    identifier: Vec<u8>,
    target: Target,
}

#[derive(Clone, Copy)]
enum Target {
    Folder(usize),
    File(usize),
}

/// A directory tree. In `folders`, parents precede their children, and siblings are sorted by name.
pub(super) struct Tree<'a> {
    naming: Naming,
    folders: Vec<Folder<'a>>,
}

impl<'a> Tree<'a> {
    pub(super) fn new(paths: &[&'a str], naming: Naming) -> Result<Self, String> {
        let split: Vec<Vec<&'a str>> = paths.iter().map(|path| path.split('/').collect()).collect();
        let spell = |path: &[&str]| -> Vec<Vec<u8>> {
            path.iter()
                .map(|name| naming.identifier(name, true))
                .collect()
        };
        let mut folders: Vec<&[&str]> = split
            .iter()
            .flat_map(|path| (0..path.len()).map(|depth| &path[..depth]))
            .collect();
        folders.sort_by_cached_key(|path| (path.len(), spell(path)));
        folders.dedup();
        let mut tree = Self {
            naming,
            folders: Vec::new(),
        };
        for path in folders {
            let parent = path.split_last().map_or(0, |(_, parent)| tree.find(parent));
            let number = tree.folders.len();
            let identifier = spell(path).pop().unwrap_or_else(|| vec![0]);
            if let Some(&name) = path.last() {
                let target = Target::Folder(number);
                tree.add(parent, name, identifier.clone(), target)?;
            }
            tree.folders.push(Folder {
                path: path.to_vec(),
                identifier,
                parent,
                entries: Vec::new(),
                place: SectorSpan::default(),
            });
        }
        for (number, path) in split.iter().enumerate() {
            let Some((&name, folder)) = path.split_last() else {
                continue;
            };
            let identifier = naming.identifier(name, false);
            tree.add(tree.find(folder), name, identifier, Target::File(number))?;
        }
        for folder in &mut tree.folders {
            folder
                .entries
                .sort_by(|a, b| a.identifier.cmp(&b.identifier));
        }
        Ok(tree)
    }

    fn find(&self, path: &[&str]) -> usize {
        let found = self.folders.iter().position(|folder| folder.path == path);
        found.unwrap_or_default()
    }

    fn add(
        &mut self,
        folder: usize,
        name: &'a str,
        identifier: Vec<u8>,
        target: Target,
    ) -> Result<(), String> {
        if name.is_empty() || name.len() > NAME_MAX || !name.is_ascii() {
            return Err(format!(
                "`{name}` is no name of 1 to {NAME_MAX} ASCII characters"
            ));
        }
        let entries = &mut self.folders[folder].entries;
        if entries.iter().any(|other| other.identifier == identifier) {
            return Err(format!("two files are called `{name}`, or nearly so"));
        }
        entries.push(Entry {
            name,
            identifier,
            target,
        });
        Ok(())
    }

    pub(super) const fn naming(&self) -> Naming {
        self.naming
    }

    /// Allocates the sectors of every folder.
    pub(super) fn place(
        &mut self,
        mut take: impl FnMut(usize) -> Result<u32, String>,
    ) -> Result<(), String> {
        for number in 0..self.folders.len() {
            let bytes = self.folder_sectors(number, &[]).len();
            let sector = take(bytes)?;
            self.folders[number].place = SectorSpan {
                sector,
                bytes: bytes as u32,
            };
        }
        Ok(())
    }

    /// Returns the first sector and the directory records of each folder.
    pub(super) fn records(&self, places: &[SectorSpan]) -> Vec<(u32, Vec<u8>)> {
        let folders = self.folders.iter().enumerate();
        folders
            .map(|(number, folder)| (folder.place.sector, self.folder_sectors(number, places)))
            .collect()
    }

    /// Returns the records of a folder, which never cross a sector boundary. Their size depends
    /// only on names, so it is known before files are allocated.
    fn folder_sectors(&self, number: usize, places: &[SectorSpan]) -> Vec<u8> {
        let mut bytes: Vec<u8> = Vec::new();
        for record in self.folder_records(number, places) {
            if bytes.len() % SECTOR + record.len() > SECTOR {
                bytes.resize(bytes.len().next_multiple_of(SECTOR), 0);
            }
            bytes.extend(record);
        }
        bytes.resize(bytes.len().next_multiple_of(SECTOR), 0);
        bytes
    }

    fn folder_records(&self, number: usize, places: &[SectorSpan]) -> Vec<Vec<u8>> {
        let folder = &self.folders[number];
        let mut records = vec![
            self.record(&[0], Target::Folder(number), "", number == 0, places),
            self.record(&[1], Target::Folder(folder.parent), "", false, places),
        ];
        let entries = folder.entries.iter();
        records.extend(
            entries.map(|entry| {
                self.record(&entry.identifier, entry.target, entry.name, false, places)
            }),
        );
        records
    }

    /// Returns the root folder's directory record for the volume descriptor. This record has no
    /// Rock Ridge entries.
    pub(super) fn root_record(&self) -> Vec<u8> {
        plain_record(&[0], self.folders[0].place, true)
    }

    /// A directory record (§9.1).
    fn record(
        &self,
        identifier: &[u8],
        target: Target,
        name: &str,
        is_first: bool,
        places: &[SectorSpan],
    ) -> Vec<u8> {
        let (place, is_folder) = match target {
            Target::Folder(number) => (self.folders[number].place, true),
            Target::File(number) => (places.get(number).copied().unwrap_or_default(), false),
        };
        let mut record = plain_record(identifier, place, is_folder);
        if self.naming == Naming::Iso {
            if is_first {
                record.extend(b"SP\x07\x01\xbe\xef\x00");
                record.extend(b"ER\x12\x01\x0a\x00\x00\x01RRIP_1991A");
            }
            // The Rock Ridge entry `PX`: POSIX mode, link count, owner and group. Every file is
            // readable by all users.
            record.extend(b"PX\x24\x01");
            let (mode, links) = if is_folder {
                (0o040_555, 2)
            } else {
                (0o100_444, 1)
            };
            for number in [mode, links, 0, 0] {
                record.extend(both32(number));
            }
            if !name.is_empty() {
                record.extend([b'N', b'M', 5 + name.len() as u8, 1, 0]);
                record.extend(name.as_bytes());
            }
            record.resize(record.len().next_multiple_of(2), 0);
            record[0] = record.len() as u8;
        }
        record
    }

    pub(super) fn path_table_bytes(&self) -> usize {
        let folders = self.folders.iter();
        folders
            .map(|folder| 8 + folder.identifier.len().next_multiple_of(2))
            .sum()
    }

    /// The path table in one byte order (§9.4).
    pub(super) fn path_table(
        &self,
        long: fn(u32) -> [u8; 4],
        short: fn(u16) -> [u8; 2],
    ) -> Vec<u8> {
        let mut table = Vec::new();
        for folder in &self.folders {
            table.extend([folder.identifier.len() as u8, 0]);
            table.extend(long(folder.place.sector));
            table.extend(short(folder.parent as u16 + 1));
            table.extend(&folder.identifier);
            table.resize(table.len().next_multiple_of(2), 0);
        }
        table
    }
}

fn plain_record(identifier: &[u8], place: SectorSpan, is_folder: bool) -> Vec<u8> {
    let mut record = vec![0, 0];
    record.extend(both32(place.sector));
    record.extend(both32(place.bytes));
    record.extend(SHORT_DATE);
    record.extend([if is_folder { 2 } else { 0 }, 0, 0]);
    record.extend(both16(1)); // volume
    record.push(identifier.len() as u8);
    record.extend(identifier);
    record.resize(record.len().next_multiple_of(2), 0);
    record[0] = record.len() as u8;
    record
}
