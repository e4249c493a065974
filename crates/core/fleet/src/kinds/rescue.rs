//! Boots a deployed machine into the rescue ramdisk, or back into its system.

use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View, check_in_service};
use crate::retry::Retries;
use baton_model::node::provision::{ProvisionState as State, Verb};

pub(crate) enum Rescue<'a> {
    /// With the password of the user `rescue`.
    Begin(&'a str),
    End,
}

#[derive(PartialEq, Eq)]
pub(crate) enum Stage {
    Nothing,
    Requested,
    Ended,
}

impl Kind for Rescue<'_> {
    type Stage = Stage;
    const FIRST: Stage = Stage::Nothing;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        let (node, state) = (view.node, view.node.provision_state);
        if *stage == Stage::Ended {
            return Ok(Step::Done);
        } else if let Some(activity) = view.activity() {
            return view.wait_for(activity);
        }
        let request = match (self, state) {
            (Self::End, State::Active) => {
                return Ok(Step::Report("active".to_owned(), Stage::Ended));
            }
            (Self::Begin(_), State::Rescue) if *stage == Stage::Requested => {
                let text = "in rescue; `baton node NAME` shows the address of its agent";
                return Ok(Step::Report(text.to_owned(), Stage::Ended));
            }
            _ if *stage == Stage::Requested => {
                return Err(node.last_error.as_deref().unwrap_or(state.as_str()).into());
            }
            (Self::Begin(password), _) if state.after(Verb::Rescue).is_some() => {
                Request::verb_with(Verb::Rescue, "rescue_password", (*password).into())
            }
            (Self::End, _) if state.after(Verb::Unrescue).is_some() => {
                Request::verb(Verb::Unrescue)
            }
            _ => {
                return Err(Failure::skipped(format!(
                    "it is {state}, and has no system to rescue"
                )));
            }
        };
        check_in_service(node)?;
        Ok(Step::Send(request, Stage::Requested))
    }
}
