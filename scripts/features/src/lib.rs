//! Gives each library the same features in all debug builds, so that it is compiled once.
//!
//! Cargo enables the features that the selected packages ask for. So `cargo run`, `cargo test` and
//! `cargo test -p baton-model` would each compile their own `libc`, and everything that uses it.
//! The manifest of this crate asks for all features that differ. Plain cargo commands select this
//! crate, and the other crates have it as a dev-dependency. `cargo build -p baton` and
//! `cargo install` do not use it, so a package gets no feature of the tests.

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::process::Command;

    /// Returns a line for each crate that cargo builds with these arguments, with its features.
    fn crates(arguments: &str) -> BTreeSet<String> {
        let output = Command::new(env!("CARGO"))
            .args([
                "tree", "--locked", "--prefix", "none", "--format", "{p} {f}",
            ])
            .args(arguments.split(' '))
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let lines = str::from_utf8(&output.stdout).unwrap().lines();
        let lines = lines.filter(|line| !line.is_empty());
        lines.map(|line| line.replace(" (*)", "")).collect()
    }

    #[test]
    #[ignore = "slow"]
    fn every_command_builds_a_library_with_the_same_features() {
        let all = crates("--features ssh,openssl");
        let is_ours = |line: &&String| line.starts_with("baton");
        let name = |line: &str| line.split(' ').next().unwrap().to_owned();
        let of_one_crate = all
            .iter()
            .filter(is_ours)
            .map(|line| format!("-p {}", name(line)));
        let of_cargo_run = "--edges normal,build".to_owned();
        for arguments in of_one_crate.chain([of_cargo_run]) {
            if let Some(found) = crates(&arguments)
                .difference(&all)
                .find(|line| !is_ours(line))
            {
                let wanted = Vec::from_iter(all.iter().filter(|line| name(line) == name(found)));
                panic!(
                    "`{arguments}` builds `{found}`, and scripts/test builds {wanted:?}: \
                     add the missing features to scripts/features/Cargo.toml"
                );
            }
        }
    }

    #[test]
    fn a_package_is_built_without_this_crate() {
        let built = crates("-p baton --edges normal,build");
        assert!(!built.iter().any(|line| line.starts_with("baton-features")));
    }
}
