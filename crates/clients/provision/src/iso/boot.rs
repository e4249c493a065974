//! El Torito: the boot catalog, through which firmware finds the boot loaders of a CD.

use super::{SECTOR, SectorSpan};

/// The platform IDs in the boot catalog. El Torito defines the ID for BIOS, and UEFI 2.10 §13.3.2.1
/// the ID for UEFI.
const BIOS: u8 = 0;
const UEFI: u8 = 0xef;

/// Files of the CD that firmware starts.
pub(crate) struct BootFiles<'a> {
    /// The path of ISOLINUX. The file's content must be in memory, because it is patched.
    pub(crate) bios: Option<&'a str>,
    /// The path of an image of an EFI system partition.
    pub(crate) uefi: Option<&'a str>,
}

impl BootFiles<'_> {
    /// The boot catalog (El Torito §2.0): one entry per platform.
    pub(super) fn catalog(
        &self,
        place: impl Fn(&str) -> Option<SectorSpan>,
    ) -> Result<Vec<u8>, String> {
        let mut entries = Vec::new();
        for (platform, path) in [(BIOS, self.bios), (UEFI, self.uefi)] {
            if let Some(path) = path {
                let place = place(path)
                    .ok_or_else(|| format!("{path} is to be booted and is not there"))?;
                entries.push((platform, entry(platform, place)));
            }
        }
        let mut catalog = Vec::with_capacity(SECTOR);
        for (number, (platform, entry)) in entries.iter().enumerate() {
            let mut head = [0; 32];
            if number == 0 {
                (head[0], head[1], head[30], head[31]) = (1, *platform, 0x55, 0xaa);
                // The checksum makes the 16-bit words of this entry sum to zero.
                let words = head
                    .as_chunks::<2>()
                    .0
                    .iter()
                    .map(|word| u16::from_le_bytes(*word));
                let sum = words.fold(0, u16::wrapping_add);
                head[28..30].copy_from_slice(&sum.wrapping_neg().to_le_bytes());
            } else {
                // The header of the last section of the catalog. The section has one entry.
                (head[0], head[1], head[2]) = (0x91, *platform, 1);
            }
            catalog.extend(head);
            catalog.extend(entry);
        }
        catalog.resize(SECTOR, 0);
        Ok(catalog)
    }
}

/// Builds a catalog entry that boots the file at `place` without emulating a floppy.
fn entry(platform: u8, place: SectorSpan) -> [u8; 32] {
    let sectors = match platform {
        // The firmware loads only the first four 512-byte sectors of ISOLINUX, which then loads the
        // rest of itself.
        BIOS => 4,
        // If the sector count does not fit into 16 bits, write 0. Firmware interprets 0 as
        // everything up to the end of the CD.
        _ => u16::try_from(place.bytes.div_ceil(512)).unwrap_or(0),
    };
    let mut entry = [0; 32];
    entry[0] = 0x88;
    entry[6..8].copy_from_slice(&sectors.to_le_bytes());
    entry[8..12].copy_from_slice(&place.sector.to_le_bytes());
    entry
}

/// Builds the boot record volume descriptor (El Torito, figure 7), which points to the sector
/// `catalog`.
pub(super) fn record(catalog: u32) -> Vec<u8> {
    let mut sector = vec![0; SECTOR];
    sector[..7].copy_from_slice(b"\0CD001\x01");
    sector[7..30].copy_from_slice(b"EL TORITO SPECIFICATION");
    sector[71..75].copy_from_slice(&catalog.to_le_bytes());
    sector
}

/// Returns a copy of ISOLINUX with the boot info table filled in, as `mkisofs -boot-info-table`
/// does. The table tells ISOLINUX where on the CD its own file is.
pub(super) fn with_info_table(loader: &[u8], descriptor: u32, place: SectorSpan) -> Vec<u8> {
    let mut loader = loader.to_vec();
    let mut sum: u32 = 0;
    for word in loader.get(64..).unwrap_or_default().chunks(4) {
        let mut padded = [0; 4];
        padded[..word.len()].copy_from_slice(word);
        sum = sum.wrapping_add(u32::from_le_bytes(padded));
    }
    if let Some(table) = loader.get_mut(8..64) {
        table.fill(0);
        for (number, value) in [descriptor, place.sector, place.bytes, sum]
            .into_iter()
            .enumerate()
        {
            table[4 * number..4 * number + 4].copy_from_slice(&value.to_le_bytes());
        }
    }
    loader
}
