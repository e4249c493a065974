//! In the life of a machine, no data is destroyed that nobody gave up, and an erasure leaves
//! nothing. The search for such lives is in `chaos-tests/disks`.

use crate::support::namespace::Namespace;

fn search(arguments: &[&str]) {
    Namespace::new().run_search("chaos-tests/disks/lives.py", arguments);
}

#[test]
#[ignore = "needs root"]
fn no_life_of_a_machine_loses_or_leaks_data() {
    // Each of the single seeds has found a fault in baton or in the judge. Fewer lives at a time
    // leave the other tests their share of the cores.
    let arguments = "1-120 700039 700442 710232 710420 821250 840812 841251 850224 851201 860822 \
                     861563 880150 881039 911623 911845 920148 930921 931293 940652 --at-once 12";
    search(&Vec::from_iter(arguments.split(' ')));
}

mod nightly {
    use super::*;
    use std::time::{SystemTime, UNIX_EPOCH};

    /// Quicker: `no_life_of_a_machine_loses_or_leaks_data`.
    #[test]
    #[ignore = "needs root"]
    fn no_life_with_a_new_seed_loses_or_leaks_data() {
        #[expect(clippy::disallowed_methods, reason = "each night has new seeds")]
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let seeds = format!("{}-{}", now.as_secs(), now.as_secs() + 1999);
        search(&[&seeds, "--minutes", "12"]);
    }
}
