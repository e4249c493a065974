//! [`Tree`]: the text files of the repository.

use anyhow::Context as _;
use std::collections::BTreeMap;
use std::path::Path;

/// Folders with build output, downloads or third-party files.
const SKIPPED: &[&str] = &["target", ".git", ".venv", "node_modules"];

/// Larger files are generated data and are skipped.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The text of each file, by its `/`-separated path from the root.
pub(crate) struct Tree(BTreeMap<String, String>);

impl Tree {
    /// Reads every UTF-8 file below `root`.
    pub(crate) fn read(root: &Path) -> anyhow::Result<Self> {
        let mut files = BTreeMap::new();
        let mut folders = vec![root.to_owned()];
        while let Some(folder) = folders.pop() {
            let entries = folder
                .read_dir()
                .with_context(|| format!("reading {}", folder.display()))?;
            for entry in entries {
                let entry = entry?;
                let (path, kind) = (entry.path(), entry.file_type()?);
                let name = entry.file_name();
                if SKIPPED.iter().any(|skipped| name == *skipped) {
                    continue;
                }
                if kind.is_dir() {
                    folders.push(path);
                } else if kind.is_file() && entry.metadata()?.len() <= FILE_BYTES_MAX {
                    let bytes = std::fs::read(&path)
                        .with_context(|| format!("reading {}", path.display()))?;
                    let relative = path
                        .strip_prefix(root)?
                        .to_string_lossy()
                        .replace('\\', "/");
                    if let Ok(text) = String::from_utf8(bytes) {
                        files.insert(relative, text);
                    }
                }
            }
        }
        Ok(Self(files))
    }

    #[cfg(test)]
    pub(crate) fn of(files: &[(&str, &str)]) -> Self {
        Self(
            files
                .iter()
                .map(|(path, text)| ((*path).to_owned(), (*text).to_owned()))
                .collect(),
        )
    }

    /// Every file.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Rust sources.
    pub(crate) fn rust(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files().filter(|(path, _)| path.ends_with(".rs"))
    }

    /// The Rust sources without test files, examples and `tests` modules.
    pub(crate) fn production(&self) -> impl Iterator<Item = (&str, &str)> {
        let is_test = |path: &str| {
            let mut parts = path.trim_end_matches(".rs").split('/');
            parts.any(|part| matches!(part, "tests" | "examples"))
        };
        self.rust()
            .filter(move |(path, _)| !is_test(path))
            .map(|(path, text)| (path, text.split("\nmod tests {").next().unwrap_or(text)))
    }

    /// One file.
    pub(crate) fn get(&self, path: &str) -> Option<&str> {
        self.0.get(path).map(String::as_str)
    }

    /// Returns the names of the files directly in `folder` that end in `ending`, without that
    /// ending.
    pub(crate) fn names<'a>(
        &'a self,
        folder: &'a str,
        ending: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        self.files().filter_map(move |(path, _)| {
            let name = path
                .strip_prefix(folder)?
                .strip_prefix('/')?
                .strip_suffix(ending)?;
            (!name.contains('/')).then_some(name)
        })
    }
}
