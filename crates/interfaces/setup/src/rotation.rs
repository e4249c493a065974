//! `baton setup --rotate-ca`: replaces the certificate authority while the cluster serves.
//!
//! All conductors finish one [`Step`] before any begins the next, so each always trusts the
//! certificates of all others. A step can be repeated. It reaches another host through SSH, and not
//! through the cluster, because the conductor's user must never get the authority's key.

use crate::credentials::{self, Issued};
use crate::files::{self, Files, Readers};
use crate::layout::Layout;
use crate::services;
use crate::site::{Conductor, Site};
use anyhow::{Context as _, ensure};
use baton_model::ids::WallMs;
use baton_terminal::output;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{IsTerminal as _, Read as _, stdin};
use std::process::Command;
use std::time::Duration;

/// A conductor looks for changed certificate files once a second.
const RELOAD_WAIT: Duration = Duration::from_secs(3);

/// A step has a few certificates and keys of 1 KiB each.
const STEP_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Serialize, Deserialize)]
enum Step {
    /// Changes nothing.
    Check,
    /// Trusts this authority too.
    Trust(String),
    /// Uses a certificate of the new authority.
    Switch { own: Issued, authority: Issued },
    /// No longer trusts the former authority.
    Distrust,
}

#[derive(Serialize, Deserialize)]
struct Request {
    /// With `former`, it makes sure that the request has reached the right host.
    conductor: Conductor,
    /// The certificate of the authority that is being replaced.
    former: String,
    step: Step,
}

/// Takes the step that another conductor has written to standard input.
pub(super) fn take_step(layout: &Layout) -> anyhow::Result<()> {
    // The parser's message could quote a key.
    let request = serde_json::from_reader(stdin().take(STEP_BYTES_MAX)).ok();
    let request = request.context("all conductors need the same version of baton")?;
    let _lock = layout.lock()?;
    apply(request, layout)
}

fn apply(
    Request {
        conductor,
        former,
        step,
    }: Request,
    layout: &Layout,
) -> anyhow::Result<()> {
    let is_meant = Site::load(layout)?.is_some_and(|site| *site.own() == conductor);
    ensure!(
        is_meant && credentials::has_ever_trusted(&former, layout)?,
        "this host is not the conductor {} of this site",
        conductor.name
    );
    let (mut files, trusted) = (Files::open(layout)?, files::read(&layout.ca())?);
    let with = |list: String, one: &str| {
        if list.contains(one) {
            list
        } else {
            format!("{}\n{one}", list.trim_end())
        }
    };
    match step {
        Step::Check => {
            let cluster = layout.load()?.cluster;
            let is_used = (cluster.ca_file, cluster.cert_file)
                == (Some(layout.ca()), Some(layout.certificate()));
            ensure!(
                is_used && !files.is_edited(&layout.certificate())?,
                "its certificate is not from `baton setup`, so a new one could lack names; replace the authority by hand"
            );
            Ok(())
        }
        Step::Trust(new) => files.replace(&layout.ca(), &with(trusted, &new), Readers::All),
        Step::Switch { own, authority } => {
            // A site that keeps its authority offline gets no copy on this host.
            if credentials::check_authority(layout).is_ok() {
                credentials::store_authority(&authority, layout)?;
            }
            credentials::install(&own, &mut files, layout)
        }
        Step::Distrust => {
            let earlier = files::read_optional(&layout.former_cas())?.unwrap_or_default();
            files::write(
                &layout.former_cas(),
                &with(earlier, &former),
                Readers::All,
                layout,
            )?;
            files.replace(&layout.ca(), &trusted.replace(&former, ""), Readers::All)
        }
    }
}

/// Replaces the authority on all members. `via` is the shell command for `baton setup` on one.
pub(super) async fn run(via: &str, layout: &Layout, now: WallMs) -> anyhow::Result<()> {
    let site = Site::load(layout)?.context("this host is no conductor; run `baton setup`")?;
    let _lock = layout.lock()?;
    credentials::check_authority(layout)?;
    // A conductor can join while the command waits for the operator.
    let members = || {
        let all: Option<Vec<_>> = services::members(&services::status(layout)?).collect();
        let all = all.filter(|all| all.contains(site.own()));
        all.context("a conductor is not from `baton setup`; replace the authority by hand")
    };

    // It stays until the end, so that a second run continues with the same authorities.
    let next = layout.etc.join("next-authority");
    credentials::provide_authority(&next, now)?;
    let former = next.join("former-ca");
    if !former.exists() {
        let current = files::read(&credentials::authority(layout).join("ca.pem"))?;
        files::write(&former, &current, Readers::Nobody, layout)?;
    }
    let former = files::read(&former)?;
    let authority =
        credentials::read_authority(&next)?.context("the new authority is incomplete")?;

    let send = |conductor: &Conductor, step: Step| {
        let Conductor { name, address } = conductor;
        let request = Request {
            conductor: conductor.clone(),
            former: former.clone(),
            step,
        };
        let done = if conductor == site.own() {
            apply(request, layout)
        } else {
            let line = via
                .replace("{name}", name)
                .replace("{address}", &address.to_string());
            let json = serde_json::to_vec(&request)?;
            services::feed(
                Command::new("sh").args(["-c", &(line + " --rotation-step")]),
                &mut &*json,
            )
        };
        done.with_context(|| {
            format!("stopped at {name}; correct the cause, and repeat the command on this host")
        })
    };
    let send_to_all = |step: Step| {
        members()?
            .iter()
            .try_for_each(|one| send(one, step.clone()))
    };

    send_to_all(Step::Check)?;
    send_to_all(Step::Trust(authority.certificate.clone()))?;
    let ca = layout.ca().display().to_string();
    output::print(&format!(
        "All conductors trust both authorities. Give {ca} to all clients."
    ));
    if stdin().is_terminal() {
        output::print("Then press Enter. Or press Ctrl-C, and repeat the command later.");
        stdin().read_line(&mut String::new())?;
    }
    tokio::time::sleep(RELOAD_WAIT).await;
    for member in &members()? {
        let (own, authority) = (
            credentials::issue_by(&next, member, now)?,
            authority.clone(),
        );
        send(member, Step::Switch { own, authority })?;
    }
    tokio::time::sleep(RELOAD_WAIT).await;
    send_to_all(Step::Distrust)?;
    let finished = next.with_added_extension("part");
    fs::rename(&next, &finished).and_then(|()| fs::remove_dir_all(finished))?;
    output::print(&format!(
        "All conductors have new certificates, and earlier invitations no longer work.\n\
         Make a backup. If a key was stolen, give {ca} to the clients again,\n\
         and restart the conductors one after another: open connections are not checked again."
    ));
    Ok(())
}
