//! After short sequences of requests and faults, a machine is as the last person wanted it, and the
//! real Nova shows that. The search for such sequences is in `tests/openstack/power`.

use crate::support::namespace::Namespace;
use std::path::Path;

fn search(arguments: &[&str]) {
    let namespace = Namespace::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let status = namespace
        .command(root.join(".venv/bin/python"))
        .arg("-B")
        .arg(root.join("tests/openstack/power/search.py"))
        .arg(env!("CARGO_BIN_EXE_baton"))
        .args(arguments)
        .status();
    assert!(status.expect("run `scripts/setup`").success());
}

#[test]
#[ignore = "needs root"]
fn nova_undoes_no_request_in_the_known_races() {
    search(&["quick"]);
}

mod nightly {
    use super::*;

    /// Quicker: `nova_undoes_no_request_in_the_known_races`.
    #[test]
    #[ignore = "needs root"]
    fn nova_undoes_no_request_in_random_sequences() {
        search(&["all", "--minutes", "18", "--trace"]);
    }
}
