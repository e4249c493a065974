//! Checks that the user of baton can read its files. That user is the owner of the data directory,
//! as for `baton run`. Root can read them all, so none of this concerns a conductor that root runs.

use super::Finding;
use baton_config::sections::AuthStrategy;
use baton_config::{Config, Raw};
use baton_model::url::strip_scheme;
use std::collections::BTreeSet;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// When run as root, reports the files that the user of baton cannot read. `file` has `config`.
pub(super) fn check(config: &Config, file: Option<&Path>) -> Vec<Finding> {
    let data = &config.cluster.data_dir;
    let is_root = rustix::process::geteuid().is_root();
    let Some(owner) = data.metadata().ok().filter(|_| is_root) else {
        return Vec::new();
    };
    let id = owner.uid();
    let is_hidden = |path: &Path| {
        let found = path.metadata();
        found.is_ok_and(|found| !may_read(&found, id, owner.gid()))
    };
    let cannot_read = |path: &Path| {
        let path = path.display();
        format!("{path}: the user of baton (id {id}) cannot read it")
    };
    if let Some(file) = file.filter(|file| is_hidden(file)) {
        let text = format!("{}, so only root can run baton", cannot_read(file));
        return vec![Finding::Note(text)];
    }
    let named = named_files(config).into_iter();
    let named = named.filter(|path| path.is_file() && is_hidden(path));
    let failures = named.map(|path| {
        let (problem, path) = (cannot_read(&path), path.display());
        Finding::Failed(format!("{problem}; run `chown {id} {path}`"))
    });
    // It can be a file that baton does not use, such as a backup.
    let entries = data.read_dir().into_iter().flatten().flatten();
    let mut written = entries.map(|entry| entry.path());
    let foreign = written.find(|path| !path.ends_with("lost+found") && is_hidden(path));
    let note = foreign.map(|path| {
        let (problem, data) = (cannot_read(&path), data.display());
        Finding::Note(format!(
            "{problem}; unless root runs baton, run `chown -R {id} {data}`"
        ))
    });
    failures.chain(note).collect()
}

fn named_files(config: &Config) -> BTreeSet<PathBuf> {
    let has_users = config.default.auth_strategy == AuthStrategy::HttpBasic;
    let paths = config.specs().filter(|spec| spec.kind == "path");
    let paths = paths.filter(|spec| has_users || spec.key != "http_basic_auth_user_file");
    let files = paths.filter_map(|spec| match config.get(spec.section, spec.key) {
        Raw::Text(path) => Some(PathBuf::from(path)),
        _ => None,
    });
    let agent = config.conductor.agent_urls();
    let agent = agent.filter_map(|url| strip_scheme(url, "file").map(PathBuf::from));
    files.chain(agent).collect()
}

fn may_read(file: &Metadata, user: u32, group: u32) -> bool {
    let bit = if file.uid() == user {
        0o400
    } else if file.gid() == group {
        0o040
    } else {
        0o004
    };
    user == 0 || file.mode() & bit != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_only_root_can_read_is_not_for_the_user_of_baton() {
        use std::os::unix::fs::PermissionsExt as _;
        let file = tempfile::NamedTempFile::new().unwrap();
        let readable = |mode: u32, is_owner: bool| {
            let permissions = std::fs::Permissions::from_mode(mode);
            std::fs::set_permissions(file.path(), permissions).unwrap();
            let known = std::fs::metadata(file.path()).unwrap();
            let other = if is_owner { 0 } else { 1000 };
            may_read(&known, known.uid() + other, known.gid() + other)
        };
        assert!(readable(0o600, true) && readable(0o644, false));
        assert!(!readable(0o600, false) && !readable(0o640, false));
    }
}
