//! HTTP Basic authentication against a file of users and bcrypt hashes. A "pair" is a user name
//! with a password, as sent by a client.
//!
//! bcrypt is slow on purpose (about 50 ms of CPU time), and clients poll. So each pair is checked
//! once, and the result is cached until the file changes. The cache key is a digest of the pair and
//! a random secret, so neither memory nor a core dump holds a password. Uncached pairs wait in a
//! queue, with a small limit per IP address, so that a password guesser cannot lock others out.

use super::Identity;
use crate::http::error::ApiError;
use axum::http::StatusCode;
use baton_admin_types::Role;
use sha2::{Digest as _, Sha256};
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// Maximum number of cached pairs. At the limit, the pairs with wrong passwords are evicted. The
/// correct pairs can stay, because there is at most one per user.
const PAIRS_MAX: usize = 1024;

/// How often the file's modification time is checked.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Number of bcrypt checks that run at once. Each check occupies a CPU core, and a flood of wrong
/// passwords must not occupy all cores.
const CHECKS_AT_ONCE: usize = 1;

/// Maximum number of uncached pairs from one IP address that wait for a check. So a password
/// guesser delays other callers by at most four checks of 50 ms, or 0.2 s. Four is enough for a
/// legitimate host: it runs few services, and each service uses one pair.
const WAITING_EACH: usize = 4;

/// How long a check is allowed to wait in the queue. In this time a few hundred other checks
/// finish. That is enough even if all hosts of a site log in at once after a restart.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest password that bcrypt uses (its key is 72 bytes with the final zero).
const PASSWORD_BYTES_MAX: usize = 72;

/// A hash that matches no password. The password of an unknown user is checked against it, so that
/// the response time does not reveal which users exist.
const DUMMY_HASH: &str = "$2b$10$abcdefghijklmnopqrstuuoHBNVuN6hxCWqVOTBJ9lCn1sFD2xMEu";

/// The users of one file.
pub(crate) struct Users {
    file: PathBuf,
    key: [u64; 4],
    known: Mutex<UserCache>,
    /// Held during a read of the file, so that a mount that hangs blocks only one thread.
    reader: Arc<tokio::sync::Mutex<()>>,
    checks: Arc<Semaphore>,
    waiting: Mutex<HashMap<Option<IpAddr>, Arc<Semaphore>>>,
}

/// One line of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct User {
    hash: String,
    /// The user's role; `None` allows everything.
    role: Option<String>,
}

#[derive(Default)]
struct UserCache {
    users: HashMap<String, User>,
    read: Option<Stamp>,
    checked_at: Option<Instant>,
    /// For the digest of each pair, whether the password is correct. The cell is empty while the
    /// pair is being checked.
    pairs: HashMap<[u8; 32], Arc<OnceCell<bool>>>,
}

impl Users {
    pub(super) fn new(file: PathBuf, key: [u64; 4]) -> Self {
        Self {
            file,
            key,
            known: Mutex::default(),
            reader: Arc::default(),
            checks: Arc::new(Semaphore::new(CHECKS_AT_ONCE)),
            waiting: Mutex::default(),
        }
    }

    /// Returns the identity for this user and password; `None` if they are wrong. `from` is the
    /// caller's address, if known.
    pub(super) async fn authenticate(
        &self,
        user: &str,
        password: &str,
        from: Option<IpAddr>,
    ) -> Result<Option<Identity>, ApiError> {
        let pair = self.digest(user, password);
        self.refresh().await?;
        let (verdict, known) = {
            let mut known = self.known();
            if known.pairs.len() >= PAIRS_MAX {
                known
                    .pairs
                    .retain(|_, verdict| verdict.get() == Some(&true));
            }
            let verdict = Arc::clone(known.pairs.entry(pair).or_default());
            (verdict, known.users.get(user).cloned())
        };
        if let Some(known) = &known {
            check_format(user, &known.hash)?;
        }
        let hash = known.as_ref().map(|known| known.hash.clone());
        let right = verdict.get_or_try_init(|| self.check(password, hash, from));
        let right = *right.await?;
        let known = known.filter(|_| right);
        known
            .map(|known| identity(user, known.role.as_deref()))
            .transpose()
    }

    /// Returns the names and roles, sorted by name.
    pub(crate) async fn list(&self) -> Vec<(String, Role)> {
        // The failure is logged, and must not prevent the management of other users.
        drop(self.refresh().await);
        let role = |user: &User| user.role.as_deref().map_or(Role::Admin, Role::named);
        let mut all = Vec::from_iter(
            self.known()
                .users
                .iter()
                .map(|(name, user)| (name.clone(), role(user))),
        );
        all.sort_by(|one, other| one.0.cmp(&other.0));
        all
    }

    /// Waits in the queue, then verifies the password with bcrypt. `hash` is `None` for an unknown
    /// user, and the result is then `false`.
    async fn check(
        &self,
        password: &str,
        hash: Option<String>,
        from: Option<IpAddr>,
    ) -> Result<bool, ApiError> {
        let busy = || {
            ApiError::basic_auth(
                StatusCode::SERVICE_UNAVAILABLE,
                "Too many logins are being checked; please retry.",
            )
        };
        let _slot = self.queue_slot(from).ok_or_else(busy)?;
        let turn = timeout(QUEUE_TIMEOUT, Arc::clone(&self.checks).acquire_owned());
        let turn = turn.await.map_err(|_| busy())?;
        let password = password.to_owned();
        // bcrypt runs on a blocking thread, because it would otherwise stall every other request.
        // The task is awaited immediately. The semaphore permit moves into the task, because the
        // check continues even if the caller disconnects.
        let checking = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let right = bcrypt::verify(&password, hash.as_deref().unwrap_or(DUMMY_HASH));
            hash.is_some() && password.len() < PASSWORD_BYTES_MAX && right.unwrap_or(false)
        });
        Ok(checking.await.unwrap_or(false))
    }

    /// Takes one of the queue slots of an address; `None` if all are in use.
    fn queue_slot(&self, from: Option<IpAddr>) -> Option<OwnedSemaphorePermit> {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.retain(|_, places| places.available_permits() < WAITING_EACH);
        let places = waiting
            .entry(from.map(network))
            .or_insert_with(|| Arc::new(Semaphore::new(WAITING_EACH)));
        Arc::clone(places).try_acquire_owned().ok()
    }

    fn digest(&self, user: &str, password: &str) -> [u8; 32] {
        let mut hasher = Sha256::new();
        for word in self.key {
            hasher.update(word.to_be_bytes());
        }
        // Without the length, user `a` with password `bc` would have the same digest as user `ab`
        // with password `c`.
        hasher.update(user.len().to_be_bytes());
        hasher.update(user);
        hasher.update(password);
        hasher.finalize().into()
    }

    fn known(&self) -> MutexGuard<'_, UserCache> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the file again if it has changed. While its file system hangs, the known users stay.
    async fn refresh(&self) -> Result<(), ApiError> {
        let has_users = self.known().read.is_some();
        let limit = if has_users {
            FILE_CHECK_INTERVAL
        } else {
            QUEUE_TIMEOUT
        };
        let result = match timeout(limit, self.check_file()).await {
            Err(_) if has_users => Ok(()),
            Err(elapsed) => Err(elapsed.into()),
            Ok(result) => result,
        };
        result.map_err(|error| {
            tracing::error!(
                file = %self.file.display(), %error,
                "could not read the file with the API users; no user can log in. Check `http_basic_auth_user_file`"
            );
            ApiError::basic_auth(
                StatusCode::INTERNAL_SERVER_ERROR,
                "Problem reading auth user file",
            )
        })
    }

    async fn check_file(&self) -> io::Result<()> {
        let turn = self.reader.clone().lock_owned().await;
        let (now, file, former) = (Instant::now(), self.file.clone(), self.known().read);
        if self
            .known()
            .checked_at
            .is_some_and(|at| now - at < FILE_CHECK_INTERVAL)
        {
            return Ok(());
        }
        let read = tokio::task::spawn_blocking(move || (read_if_changed(&file, former), turn));
        let (changed, _turn) = read.await?;
        let mut known = self.known();
        if let Some((stamp, text)) = changed? {
            (known.users, known.read) = (parse(&text), Some(stamp));
            known.pairs.clear();
        }
        known.checked_at = Some(now);
        Ok(())
    }
}

/// The modification time and the size of the file.
type Stamp = (SystemTime, u64);

#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
fn read_if_changed(file: &Path, former: Option<Stamp>) -> io::Result<Option<(Stamp, String)>> {
    let metadata = std::fs::metadata(file)?;
    let stamp = (metadata.modified()?, metadata.len());
    if former == Some(stamp) {
        return Ok(None);
    }
    Ok(Some((stamp, baton_config::text_file::read(file)?)))
}

/// Returns the key for the per-address limit. For IPv6 the key is the /64 prefix, because one host
/// can use all addresses in a /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
        v4 @ IpAddr::V4(_) => v4,
    }
}

/// Parses lines of the form `user:hash` or `user:hash:role`. Empty lines and comments are skipped.
/// If a user has several lines, the first line is used.
fn parse(text: &str) -> HashMap<String, User> {
    let mut users = HashMap::new();
    for line in text.lines().map(str::trim) {
        if let Some((user, rest)) = line.split_once(':').filter(|_| !line.starts_with('#')) {
            let (hash, role) = match rest.split_once(':') {
                Some((hash, role)) => (hash, Some(role.to_owned())),
                None => (rest, None),
            };
            users.entry(user.to_owned()).or_insert_with(|| User {
                hash: hash.to_owned(),
                role,
            });
        }
    }
    users
}

/// Returns the identity of a user of the file.
fn identity(user: &str, role: Option<&str>) -> Result<Identity, ApiError> {
    Identity::with_role(user, role.map_or(Role::Admin, Role::named)).ok_or_else(|| {
        tracing::error!(
            user,
            role,
            "the file with the API users has an unknown role; use admin, member, power or reader"
        );
        let text = "The role of this user is not known; see the log of the conductor.";
        ApiError::basic_auth(StatusCode::FORBIDDEN, text)
    })
}

fn check_format(user: &str, hash: &str) -> Result<(), ApiError> {
    if ["$2y$", "$2a$", "$2b$"]
        .iter()
        .any(|prefix| hash.starts_with(prefix))
    {
        return Ok(());
    }
    tracing::error!(
        user,
        "the password hash of an API user is not a bcrypt hash; create it with `htpasswd -nB`"
    );
    Err(ApiError::basic_auth(
        StatusCode::INTERNAL_SERVER_ERROR,
        "Only bcrypt digested passwords are supported",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    async fn is_right(users: &Users, user: &str, password: &str, from: Option<IpAddr>) -> bool {
        users
            .authenticate(user, password, from)
            .await
            .unwrap()
            .is_some()
    }

    #[tokio::test]
    async fn the_third_field_says_what_a_user_may_do() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("htpasswd");
        let hash = bcrypt::hash("secret", 4).unwrap();
        let lines = ["a:#", "b:#:admin", "c:#:member", "d:#:reader", "e:#:king"];
        std::fs::write(&file, lines.join("\n").replace('#', &hash)).unwrap();
        let users = Users::new(file, [1, 2, 3, 4]);
        let roles = async |user: &str| match users.authenticate(user, "secret", None).await {
            Ok(Some(Identity::Admin(_))) => "everything".to_owned(),
            Ok(Some(Identity::Person(person))) if person.is_system => person.roles.join(" "),
            Err(error) => error.status.to_string(),
            Ok(_) => "nothing".to_owned(),
        };
        assert_eq!(roles("a").await, "everything");
        assert_eq!(roles("b").await, "everything");
        assert_eq!(roles("c").await, "member reader");
        assert_eq!(roles("d").await, "reader");
        assert_eq!(roles("e").await, "403 Forbidden");
        assert!(
            !is_right(&users, "e", "wrong", None).await,
            "no word about his role"
        );
    }

    #[tokio::test]
    async fn somebody_who_guesses_passwords_keeps_nobody_out() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("htpasswd");
        let hash = bcrypt::hash("secret", 8).unwrap();
        std::fs::write(&file, format!("me:{hash}\n")).unwrap();
        let users = Arc::new(Users::new(file, [1, 2, 3, 4]));
        let checked = Arc::new(AtomicUsize::new(0));
        let address = |text: &str| Some(text.parse::<IpAddr>().unwrap());
        // All these addresses are in one /64, so they count as one host.
        let guesses = (0..500).map(|n| {
            let (users, checked) = (Arc::clone(&users), Arc::clone(&checked));
            let from = address(&format!("2001:db8::{n}"));
            tokio::spawn(async move {
                let answer = users.authenticate("me", &format!("guess {n}"), from).await;
                if answer.is_ok() {
                    checked.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        let guesses: Vec<_> = guesses.collect();
        tokio::task::yield_now().await;
        let from = address("2001:db8:0:1::1");
        assert!(is_right(&users, "me", "secret", from).await);
        assert!(checked.load(Ordering::Relaxed) <= WAITING_EACH);
        for guess in guesses {
            guess.await.unwrap();
        }
        // A cached pair needs no queue slot, whether it is right or wrong.
        let _all = users.checks.acquire().await.unwrap();
        assert!(is_right(&users, "me", "secret", None).await);
        assert!(!is_right(&users, "me", "guess 0", None).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_file_counts_at_once_for_pairs_that_were_right() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("htpasswd");
        let hash = bcrypt::hash("secret", 4).unwrap();
        std::fs::write(&file, format!("me:{hash}\n")).unwrap();
        let users = Users::new(file.clone(), [1, 2, 3, 4]);
        assert!(is_right(&users, "me", "secret", None).await);
        std::fs::write(&file, "").unwrap();
        tokio::time::advance(FILE_CHECK_INTERVAL).await;
        assert!(!is_right(&users, "me", "secret", None).await);
    }

    #[tokio::test]
    async fn a_byte_order_mark_does_not_hide_the_first_user() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let hash = bcrypt::hash("secret", 4).unwrap();
        std::fs::write(&file, format!("\u{feff}me:{hash}\r\n")).unwrap();
        let users = Users::new(file.path().to_owned(), [1, 2, 3, 4]);
        assert!(is_right(&users, "me", "secret", None).await);
    }

    #[test]
    fn files_are_read_line_by_line() {
        let users = parse("# comment\n\nme:$2y$05$x\nme:later\nno line\n you:$2b$x:reader \n");
        assert_eq!(users.len(), 2);
        assert_eq!(users["me"].hash, "$2y$05$x");
        assert_eq!(users["me"].role, None);
        assert_eq!(users["you"].hash, "$2b$x");
        assert_eq!(users["you"].role.as_deref(), Some("reader"));
    }

    #[test]
    fn the_hash_of_nobody_is_a_hash() {
        assert_eq!(bcrypt::verify("x", DUMMY_HASH).ok(), Some(false));
    }
}
