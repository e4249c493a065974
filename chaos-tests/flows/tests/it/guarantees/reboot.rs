//! Tests that a possible stop does not disturb work on a machine that is running.

use super::DEPLOY;
use baton_flows::sequences::Event;
use baton_flows::sequences::{Defaults, Search};
use baton_model::node::power::PowerRequest;
use baton_model::node::provision::Verb;

#[test]
#[ignore = "slow"]
fn work_on_a_running_machine_ends_after_a_reboot_as_after_a_takeover() {
    let search = Search::new(Defaults::Plain, &[DEPLOY]);
    let verbs = [Verb::Rebuild, Verb::Delete, Verb::Service].map(Event::Provision);
    let mut compared = 0;
    for event in verbs
        .into_iter()
        .chain([Event::Power(PowerRequest::Reboot)])
    {
        for moment in 1..40 {
            let outcome = |is_rebooted: bool| {
                let mut site = search.site_after(&[(event, Some(moment))]);
                let world = &mut site.now.world;
                if !world.machine.is_on() {
                    return None;
                }
                if is_rebooted {
                    world.commit(world.state.reboot_command());
                }
                assert_eq!(site.play(Event::Takeover, |_| false), Ok(()));
                Some((site.node().provision_state, site.now.world.machine.is_on()))
            };
            let expected = outcome(false);
            assert_eq!(outcome(true), expected, "{event:?} after {moment} changes");
            compared += usize::from(expected.is_some());
        }
    }
    assert!(compared > 50, "{compared}");
}
