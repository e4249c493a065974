//! Writes files so that an interruption leaves no half of one, and an operator's edits stay.

use crate::layout::Layout;
use anyhow::Context as _;
use baton_config::durable::rename_durably;
use baton_terminal::output;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// Who can read a file besides its owner, who is the caller.
#[derive(Clone, Copy)]
pub(super) enum Readers {
    Nobody,
    Conductor,
    All,
}

/// Returns the digest in hexadecimal.
pub(super) fn digits(digest: Sha256) -> String {
    data_encoding::HEXLOWER.encode(&digest.finalize())
}

/// Prints what has happened to a file.
pub(super) fn report(verb: &str, path: &Path) {
    output::print(&format!("{verb:<6}{}", path.display()));
}

/// A file that gets its name only when it is complete. Otherwise it is removed.
pub(super) struct Draft {
    file: File,
    pub(super) path: PathBuf,
}

impl Draft {
    pub(super) fn new(path: &Path, readers: Readers, layout: &Layout) -> anyhow::Result<Self> {
        let (mode, group) = match (readers, layout.account) {
            (Readers::All, _) => (0o644, None),
            (Readers::Conductor, Some(account)) => (0o640, Some(account.gid)),
            (Readers::Conductor, None) | (Readers::Nobody, _) => (0o600, None),
        };
        let create = || {
            let draft = path.with_added_extension("part");
            remove(&draft)?;
            let file = File::create_new(&draft)?;
            fchown(&file, None, group)?;
            file.set_permissions(Permissions::from_mode(mode))?;
            let path = path.to_owned();
            io::Result::Ok(Self { file, path })
        };
        create().with_context(|| cannot_write(path))
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let written = self.file.write_all(bytes);
        written.with_context(|| cannot_write(&self.path))
    }

    pub(super) fn commit(self) -> anyhow::Result<()> {
        let draft = self.path.with_added_extension("part");
        let done = self.file.sync_all();
        done.and_then(|()| rename_durably(&draft, &self.path))
            .with_context(|| cannot_write(&self.path))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        drop(fs::remove_file(self.path.with_added_extension("part")));
    }
}

fn cannot_write(path: &Path) -> String {
    format!("could not write {}", path.display())
}

/// Removes a file, if it exists.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Creates or replaces a file.
pub(super) fn write(
    path: &Path,
    text: &str,
    readers: Readers,
    layout: &Layout,
) -> anyhow::Result<()> {
    let mut draft = Draft::new(path, readers, layout)?;
    draft.append(text.as_bytes())?;
    draft.commit()
}

/// Returns the text of a file that must exist.
pub(super) fn read(path: &Path) -> anyhow::Result<String> {
    baton_config::text_file::read(path)
        .with_context(|| format!("could not read {}", path.display()))
}

/// Returns the text of a file, or `None` if there is no such file.
pub(super) fn read_optional(path: &Path) -> anyhow::Result<Option<String>> {
    path.exists().then(|| read(path)).transpose()
}

fn checksum(text: &str) -> String {
    digits(Sha256::new_with_prefix(text))
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().display().to_string()
}

/// The files whose content follows from the settings, and which operators may edit.
pub(super) struct Files<'a> {
    layout: &'a Layout,
    /// The SHA-256 of what each file would contain without edits, by file name.
    generated: BTreeMap<String, String>,
}

impl<'a> Files<'a> {
    fn list(layout: &Layout) -> PathBuf {
        layout.etc.join("setup-checksums.json")
    }

    pub(super) fn open(layout: &'a Layout) -> anyhow::Result<Self> {
        let text = read_optional(&Self::list(layout))?;
        // Without the list every file counts as edited, so nothing is lost.
        let generated = text.and_then(|text| serde_json::from_str(&text).ok());
        let generated = generated.unwrap_or_default();
        Ok(Self { layout, generated })
    }

    /// Whether a file has other content than `baton setup` has given it.
    pub(super) fn is_edited(&self, path: &Path) -> anyhow::Result<bool> {
        let found = read_optional(path)?.as_deref().map(checksum);
        Ok(found.is_some() && found.as_ref() != self.generated.get(&name_of(path)))
    }

    /// Gives a file this content, even if the operator has edited it.
    pub(super) fn replace(
        &mut self,
        path: &Path,
        text: &str,
        readers: Readers,
    ) -> anyhow::Result<()> {
        self.generated.insert(name_of(path), checksum(text));
        self.save()?;
        write(path, text, readers, self.layout)?;
        report("wrote", path);
        Ok(())
    }

    /// Gives a file this content, unless the operator has edited it. Returns whether an existing
    /// file was replaced.
    pub(super) fn update(
        &mut self,
        path: &Path,
        text: &str,
        readers: Readers,
    ) -> anyhow::Result<bool> {
        let wanted = Some(checksum(text));
        let found = read_optional(path)?.as_deref().map(checksum);
        let earlier = self.generated.insert(name_of(path), checksum(text));
        let is_outdated = found != wanted && found == earlier;
        if found.is_none() || is_outdated {
            write(path, text, readers, self.layout)?;
            report("wrote", path);
        } else if found == wanted {
            report("kept", path);
        } else {
            output::print(&format!("kept  {}, with your changes", path.display()));
            if earlier != wanted {
                let new = path.with_added_extension("new");
                write(&new, text, readers, self.layout)?;
                output::warn(&format!(
                    "{} needs a change; copy it from {}",
                    path.display(),
                    new.display()
                ));
            }
        }
        self.save()?;
        Ok(found.is_some() && is_outdated)
    }

    fn save(&self) -> anyhow::Result<()> {
        let list = serde_json::to_string_pretty(&self.generated)?;
        write(
            &Self::list(self.layout),
            &list,
            Readers::Nobody,
            self.layout,
        )
    }
}
