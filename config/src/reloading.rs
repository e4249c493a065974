//! Loads certificates again when their files are renewed, for all listeners and for the
//! connections between conductors.

use crate::tls::CertificateError;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Minimum interval between two reads of the files, so that a burst of connections causes one.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

type Load<T> = Box<dyn Fn() -> Result<T, CertificateError> + Send + Sync>;

/// A value that is built from files, and built again when their content changes.
pub struct Reloading<T> {
    files: Vec<PathBuf>,
    load: Load<T>,
    value: Mutex<T>,
    state: Mutex<State>,
}

struct State {
    /// The fingerprint of the files from which `value` was built.
    loaded: u64,
    /// The fingerprint at the last check.
    seen: u64,
    checked_at: Instant,
}

impl<T: Clone> Reloading<T> {
    /// Builds the first value with `load`, which reads `files`.
    ///
    /// # Errors
    /// That of `load`.
    pub fn new(
        files: Vec<PathBuf>,
        now: Instant,
        load: impl Fn() -> Result<T, CertificateError> + Send + Sync + 'static,
    ) -> Result<Self, CertificateError> {
        // Taken before `load`, so that the next check finds a change that happens in between.
        let loaded = fingerprint(&files);
        let value = Mutex::new(load()?);
        let state = State {
            loaded,
            seen: loaded,
            checked_at: now,
        };
        Ok(Self {
            files,
            load: Box::new(load),
            value,
            state: Mutex::new(state),
        })
    }

    /// Returns the value for a new connection. If the files have changed but are unusable, for
    /// example because only one of them is written yet, that is the previous value. `report` gets
    /// the result of a reload, and each error only once.
    pub fn current(&self, now: Instant, report: impl FnOnce(Result<(), CertificateError>)) -> T {
        let value = || self.value.lock().unwrap_or_else(PoisonError::into_inner);
        // If the storage of the files stalls, only the one caller that reads them waits.
        if let Ok(mut state) = self.state.try_lock()
            && now.saturating_duration_since(state.checked_at) >= CHECK_INTERVAL
        {
            let found = fingerprint(&self.files);
            if found != state.loaded {
                match (self.load)() {
                    Ok(renewed) => {
                        *value() = renewed;
                        state.loaded = found;
                        report(Ok(()));
                    }
                    Err(error) if found != state.seen => report(Err(error)),
                    Err(_) => {}
                }
            }
            (state.seen, state.checked_at) = (found, now);
        }
        value().clone()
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
    #[expect(clippy::disallowed_methods, reason = "any instant will do")]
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
        let mut now = Instant::now();
        let pair = Reloading::new(files.to_vec(), now, move || {
            match files.each_ref().map(|file| fs::read_to_string(file).ok()) {
                [Some(chain), Some(key)] if chain == key => Ok(chain),
                _ => Err(CertificateError::unusable(&files[0], "another key")),
            }
        });
        let pair = pair.unwrap();
        let mut check = |after: Duration, value: &str, is_loaded: Option<bool>| {
            now += after;
            let mut reported = None;
            let current = pair.current(now, |result| reported = Some(result.is_ok()));
            assert_eq!((current.as_str(), reported), (value, is_loaded));
        };
        check(CHECK_INTERVAL, "a", None);
        write(&chain, "b");
        check(CHECK_INTERVAL, "a", Some(false));
        check(CHECK_INTERVAL, "a", None);
        fs::remove_file(&key).unwrap();
        check(CHECK_INTERVAL, "a", Some(false));
        write(&key, "b");
        check(Duration::ZERO, "a", None);
        check(CHECK_INTERVAL, "b", Some(true));
        check(CHECK_INTERVAL, "b", None);
    }
}
