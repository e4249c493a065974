//! Every cause that can need an operator. The list of problems, the metric `baton_attention` and
//! the alert `BatonNeedsAttention` all come from this list.

use crate::admin::trouble::NodeProblem;
use baton_admin_types::Problem;
use baton_model::node::record::Fault;

macro_rules! causes {
    ($($unit:expr => { $($cause:ident $name:literal,)+ })+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Cause {
            $($($cause,)+)+
        }

        impl Cause {
            pub(super) const ALL: &[Self] = &[$($(Self::$cause,)+)+];

            /// Alert rules use these names, so they never change.
            pub(super) const fn name(self) -> &'static str {
                match self {
                    $($(Self::$cause => $name,)+)+
                }
            }

            /// What the count of a problem counts; `None` for the whole cluster.
            const fn unit(self) -> Option<&'static str> {
                match self {
                    $($(Self::$cause)|+ => $unit,)+
                }
            }
        }
    };
}

causes! {
    None => {
        NoLeader "no_leader",
        Hold "hold",
    }
    Some("conductor") => {
        OtherCluster "other_cluster",
        ReadOnly "read_only",
        ConductorDown "conductor_down",
        Drained "drained",
        Connection "connection",
        Impaired "impaired",
        SlowDisk "slow_disk",
        FailedRequests "failed_requests",
        RoundTrip "round_trip",
        Clock "clock",
        Certificate "certificate",
        Backup "backup",
        Dnsmasq "dnsmasq",
        DeployAgent "deploy_agent",
        OptionsDiffer "options_differ",
        OptionsNotInEffect "options_not_in_effect",
        DiskSpace "disk_space",
        Quota "quota",
        HungDirectory "hung_directory",
        DamagedData "damaged_data",
        Crashes "crashes",
    }
    Some("rollout") => {
        RolloutStopped "rollout_stopped",
    }
    Some("power event") => {
        RefusedEvent "refused_event",
    }
    Some("machine") => {
        FailedStop "failed_stop",
        NoConductor "no_conductor",
        NoRoute "no_route",
        PreviousPassword "previous_password",
        OverdueLock "overdue_lock",
        Held "held",
        Protection "protection",
        UnerasedDisk "unerased_disk",
        LoginRefused "login_refused",
        PowerFailure "power_failure",
        FailedOperation "failed_operation",
        Health "health",
        RackHealth "rack_health",
        EventLog "event_log",
        StuckBoot "stuck_boot",
        SilentSystem "silent_system",
        BmcUpdate "bmc_update",
        SilentBmc "silent_bmc",
        StalePower "stale_power",
        NovaDiffers "nova_differs",
    }
}

impl Cause {
    pub(super) fn of(problem: NodeProblem<'_>) -> Self {
        use NodeProblem as Node;
        match problem {
            Node::FailedStop => Self::FailedStop,
            Node::NoConductor => Self::NoConductor,
            Node::NoRoute(_) => Self::NoRoute,
            Node::PreviousPassword => Self::PreviousPassword,
            Node::OverdueLock => Self::OverdueLock,
            Node::Held(..) => Self::Held,
            Node::Protected(_) | Node::ErasureNotBegun => Self::Protection,
            Node::UnerasedDisk => Self::UnerasedDisk,
            Node::Login => Self::LoginRefused,
            Node::Fault(fault) if fault == Fault::Power.as_str() => Self::PowerFailure,
            Node::Fault(_)
            | Node::Failed(_)
            | Node::FailedIntact(_)
            | Node::FailedInUse(_)
            | Node::FailedReinstallation
            | Node::NotVerified => Self::FailedOperation,
            Node::Health(_) => Self::Health,
            Node::RackHealth => Self::RackHealth,
            Node::Log => Self::EventLog,
            Node::Boot(_) => Self::StuckBoot,
            Node::SilentSystem => Self::SilentSystem,
            Node::Update => Self::BmcUpdate,
            Node::Silent => Self::SilentBmc,
            Node::Stale(_) => Self::StalePower,
        }
    }

    /// Returns the problem with its cause and its headline. Appends its detail to `what`.
    pub(super) fn label(self, mut problem: Problem) -> Problem {
        if let Some(detail) = &problem.detail {
            problem.what = format!("{}: {detail}", problem.what);
        }
        let (what, count) = (&problem.what, problem.count);
        let plural = if count == 1 { "" } else { "s" };
        let headline = match self.unit().map(|unit| (unit, what.strip_prefix(unit))) {
            None => what.clone(),
            Some((unit, Some(rest))) => format!("{count} {unit}{plural}{rest}"),
            Some((unit, None)) => format!("{count} {unit}{plural}: {what}"),
        };
        Problem {
            cause: self.name().to_owned(),
            headline,
            ..problem
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_headline_says_what_it_counts() {
        for (cause, count, what, expected) in [
            (
                Cause::SilentBmc,
                10,
                "unresponsive BMC",
                "10 machines: unresponsive BMC",
            ),
            (
                Cause::ConductorDown,
                2,
                "conductor not up",
                "2 conductors not up",
            ),
            (
                Cause::Clock,
                1,
                "clock 5 s ahead",
                "1 conductor: clock 5 s ahead",
            ),
            (Cause::NoLeader, 1, "no leader", "no leader"),
        ] {
            let what = what.to_owned();
            let problem = cause.label(Problem {
                what,
                count,
                ..Problem::default()
            });
            assert_eq!(problem.headline, expected);
        }
    }

    #[test]
    fn the_general_alert_leaves_out_only_causes_that_exist() {
        let rules = include_str!("../../../../../../docs/alerts.yml");
        let (_, rest) = rules.split_once("baton_attention{cause!~\"").unwrap();
        for name in rest.split('"').next().unwrap().split('|') {
            assert!(Cause::ALL.iter().any(|one| one.name() == name), "{name}");
        }
    }
}
