//! After short sequences of requests and faults, a machine is as the last person wanted it, and the
//! real Nova shows that. The search for such sequences is in `tests/openstack/power`.

use crate::support::namespace::Namespace;

fn search(arguments: &[&str]) {
    Namespace::new().run_search("tests/openstack/power/search.py", arguments);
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
