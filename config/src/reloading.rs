//! Loads certificates again when their files are renewed, for all listeners, for clients, and for
//! the connections between conductors.

use crate::tls::CertificateError;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// The interval between two reads of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A value that is built from files, and built again when their content changes. A thread of its
/// own reads the files, so a mount that hangs delays no connection.
pub struct Reloading<T> {
    files: Vec<PathBuf>,
    value: Arc<Mutex<T>>,
}

struct Watcher {
    files: Vec<PathBuf>,
    /// The fingerprint of the files from which the value was built.
    loaded: u64,
    /// The fingerprint at the last check.
    seen: u64,
}

impl Watcher {
    fn new(files: Vec<PathBuf>) -> Self {
        let loaded = fingerprint(&files);
        let seen = loaded;
        Self {
            files,
            loaded,
            seen,
        }
    }

    /// Returns the result of `load` if the files have changed, and each error only once.
    fn check<T, E>(&mut self, load: impl Fn() -> Result<T, E>) -> Option<Result<T, E>> {
        let found = fingerprint(&self.files);
        let is_new = std::mem::replace(&mut self.seen, found) != found;
        let result = (found != self.loaded).then(load)?;
        if result.is_ok() {
            self.loaded = found;
        }
        (is_new || result.is_ok()).then_some(result)
    }
}

impl<T: Clone + Send + 'static> Reloading<T> {
    /// Builds the first value with `load`, which reads `files`. `report` gets the result of each
    /// reload.
    ///
    /// # Errors
    /// That of `load`, or if no thread can be started.
    pub fn new(
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, CertificateError> + Send + 'static,
        report: impl Fn(Result<(), CertificateError>) + Send + 'static,
    ) -> Result<Self, CertificateError> {
        // Before `load`, so that the next check finds a change that happens in between.
        let mut watcher = Watcher::new(files.clone());
        let value = Arc::new(Mutex::new(load()?));
        let shared = Arc::downgrade(&value);
        let watch = move || {
            loop {
                thread::park_timeout(CHECK_INTERVAL);
                let Some(value) = shared.upgrade() else {
                    return;
                };
                let replace = |new| *value.lock().unwrap_or_else(PoisonError::into_inner) = new;
                if let Some(result) = watcher.check(&load) {
                    report(result.map(replace));
                }
            }
        };
        let started = thread::Builder::new()
            .name("baton-certs".to_owned())
            .spawn(watch);
        started.map_err(|error| CertificateError::unusable(&files[0], error))?;
        Ok(Self { files, value })
    }

    /// Like [`Self::new`], and logs the result of each reload with the name of the first file.
    ///
    /// # Errors
    /// Those of [`Self::new`].
    pub fn logged(
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, CertificateError> + Send + 'static,
    ) -> Result<Self, CertificateError> {
        let file = files[0].display().to_string();
        let report = move |reload: Result<(), CertificateError>| match reload {
            Ok(()) => tracing::info!(%file, "loaded a renewed certificate"),
            Err(error) => tracing::warn!(
                %file,
                error = &error as &dyn std::error::Error,
                "could not load the renewed certificate; still using the old one"
            ),
        };
        Self::new(files, load, report)
    }

    /// Returns the value for a new connection. If the files have changed but are unusable, for
    /// example because only one of them is written yet, that is the previous value.
    pub fn current(&self) -> T {
        self.value
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reloading").field(&self.files).finish()
    }
}

/// Hashes the content of the files. Their modification times need not change when a symbolic link
/// is swapped, as Kubernetes does for a secret, or when a file is written twice in quick
/// succession.
fn fingerprint(files: &[PathBuf]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for file in files {
        std::fs::read(file).ok().hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::time::SystemTime;

    #[test]
    fn a_complete_change_is_loaded_and_half_of_one_is_reported_once() {
        let dir = tempfile::tempdir().unwrap();
        let files = ["chain", "key"].map(|name| dir.path().join(name));
        let write = |file: &PathBuf, text: &str| {
            fs::write(file, text).unwrap();
            let file = fs::File::options().write(true).open(file).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        };
        let [chain, key] = files.clone();
        write(&chain, "a");
        write(&key, "a");
        let mut watcher = Watcher::new(files.to_vec());
        let load = || match files.each_ref().map(|file| fs::read_to_string(file).ok()) {
            [Some(chain), Some(key)] if chain == key => Ok(chain),
            _ => Err("another key"),
        };
        assert_eq!(watcher.check(load), None);
        write(&chain, "b");
        assert_eq!(watcher.check(load), Some(Err("another key")));
        assert_eq!(watcher.check(load), None);
        fs::remove_file(&key).unwrap();
        assert_eq!(watcher.check(load), Some(Err("another key")));
        write(&key, "b");
        assert_eq!(watcher.check(load), Some(Ok("b".to_owned())));
        assert_eq!(watcher.check(load), None);
    }
}
