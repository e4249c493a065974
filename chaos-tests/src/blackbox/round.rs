//! One round: start a new cluster, run clients while faults are injected, let the cluster heal, and
//! run the checks.

use super::checks::{self, Violation};
use super::clients::{self, CLIENTS, ClientState};
use super::flows::{self, Fleet, is_flow_node};
use super::history::{ClientRequest, ClientResult, INITIAL, Ms};
use super::member::{Member, StartFaults};
use super::nemesis;
use super::services::{CARD, CHASSIS, MACHINES, Machine, Services, compute_control, instance};
use super::world::{Final, Records, World, pause};
use super::{Plan, config, network, shell, views, watch};
use anyhow::{Context as _, bail};
use baton_flows::rng::Rng;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How long a new cluster may take to become ready.
const START_LIMIT_MS: Ms = 60_000;
/// The time limit for the cluster to heal after the last fault. A member that lost its disk is
/// rebuilt in about 10 s. If baton cannot end a previous conductor's BMC session, it waits 35 s
/// before it uses that BMC.
const HEAL_LIMIT_MS: Ms = 60_000;

/// The results of a round.
pub(super) struct Round {
    pub(super) plan: Plan,
    pub(super) records: Records,
    pub(super) last: Final,
    pub(super) violations: Vec<Violation>,
    pub(super) faults_end_ms: Ms,
    pub(super) end_ms: Ms,
}

/// Runs one round.
pub(super) async fn play(plan: Plan) -> anyhow::Result<Round> {
    let world = Arc::new(start_cluster(&plan).await?);
    let mut watchers = JoinSet::new();
    let tended = Arc::clone(&world);
    watchers.spawn(async move { watch::supervise(&tended).await });
    let (peace_ms, mut last) = match enroll(&world).await {
        Ok(names) => run_with_faults(&world, &plan, &names, &mut watchers).await?,
        Err(error) => {
            let unhealed = vec![format!("before any fault: {error:#}")];
            let last = Final {
                unhealed,
                ..Final::default()
            };
            (world.now(), last)
        }
    };
    last.nodes = read_all(&world).await;
    last.compute = compute_control("").await?;
    last.compute["servers"] = compute_control("/servers").await?["servers"].take();
    last.networks = flows::network_changes().await?;
    watchers.shutdown().await;
    watch::ReadPosition::of(&world).read(&world).await?;
    let violations = checks::judge(&world, &last);
    let end_ms = world.now();
    if !violations.is_empty() {
        keep_data(&world).await;
    }
    end(&world).await?;
    let records = std::mem::take(&mut *world.records());
    Ok(Round {
        plan,
        records,
        last,
        violations,
        faults_end_ms: peace_ms,
        end_ms,
    })
}

/// Runs clients while faults are injected, and then waits until the cluster has healed. Returns the
/// time at which the last fault ended, and the final state of the cluster.
async fn run_with_faults(
    world: &Arc<World>,
    plan: &Plan,
    names: &[String],
    watchers: &mut JoinSet<()>,
) -> anyhow::Result<(Ms, Final)> {
    for number in 1..=plan.members {
        let watched = Arc::clone(world);
        watchers.spawn(async move { watch::poll_status(&watched, number).await });
        let viewed = Arc::clone(world);
        watchers.spawn(async move { watch::view(&viewed, number).await });
    }
    let collected = Arc::clone(world);
    watchers.spawn(async move { watch::collect(&collected).await });

    let rng = Rng::seeded(plan.seed);
    let work = Arc::new(ClientState::default());
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (world, work) = (Arc::clone(world), Arc::clone(&work));
        let (names, rng) = (names.to_vec(), rng.child(&format!("client {client}")));
        clients.spawn(async move { clients::run(&world, &work, client, rng, &names).await });
    }
    let mut operators = JoinSet::new();
    for node in world.fleet.nodes.clone() {
        let (world, work) = (Arc::clone(world), Arc::clone(&work));
        let rng = rng.child(&format!("operator {}", node.name));
        operators.spawn(async move { flows::run(&world, &work, &node, rng).await });
    }
    nemesis::run(world, plan, rng.child("nemesis")).await;
    let peace_ms = world.now();
    nemesis::end(world).await?;
    // The clients also run briefly without faults.
    pause(2000).await;
    work.stop();
    while clients.join_next().await.is_some() {}
    let last = heal(world, peace_ms, world.now()).await;
    // The simulated operators have been finishing their last provisioning operations meanwhile.
    // They have their own timeouts, so this wait ends.
    while let Some(ended) = operators.join_next().await {
        ended??;
    }
    Ok((peace_ms, last))
}

/// Starts the simulators and the members of a new cluster.
async fn start_cluster(plan: &Plan) -> anyhow::Result<World> {
    let programs = &plan.programs;
    let certificates = plan.dir.join("tls");
    let hosts: Vec<String> = (1..=plan.members)
        .map(|number| format!("c{number}"))
        .collect();
    std::fs::create_dir_all(&plan.dir)?;
    shell::run(&format!(
        "{} cluster certs {} --out {}",
        programs.baton.display(),
        hosts.join(" "),
        certificates.display()
    ))
    .await?;
    let services = Services::start(&programs.baton, &plan.dir, plan.members).await?;
    let delay = network::Delay::start(&programs.delay)?;
    delay.set_round_trip(plan.round_trip_ms)?;
    let fleet = Fleet::start(plan).await?;
    let mut members = Vec::new();
    for number in 1..=plan.members {
        let dir = plan.dir.join(format!("c{number}"));
        let (baton, faults) = (programs.baton.clone(), programs.faults.clone());
        let member = Member::new(number, dir, baton, faults, plan.plant.clone()).await?;
        let text = config::text(number, plan, &member.data(), &certificates);
        std::fs::write(member.config(), text)?;
        member.start(&StartFaults::default())?;
        members.push(member);
    }
    Ok(World::new(members, services, fleet, delay))
}

/// Enrolls all machines. Some machines are only powered on and off, and are never provisioned.
/// Makes their nodes `available`, and returns the names of those that the clients use.
async fn enroll(world: &Arc<World>) -> anyhow::Result<Vec<String>> {
    while !world.all_up().await {
        if world.now() > START_LIMIT_MS {
            bail!("the cluster did not begin to work: see the members' logs");
        }
        pause(200).await;
    }
    let mut tasks = JoinSet::new();
    for machine in world.services.machines.clone() {
        let world = Arc::clone(world);
        tasks.spawn(async move { enroll_one(&world, &machine).await });
    }
    while let Some(enrolled) = tasks.join_next().await {
        enrolled??;
    }
    for (machine, member) in world.services.probed().zip(&world.members) {
        let path = format!("/admin/v1/nodes/m{machine}/pin");
        let body = json!({"conductor": member.host});
        let pinned = member.admin_request("PUT", &path, &body).await;
        if !matches!(pinned, Ok((200..=299, _))) {
            bail!("could not pin m{machine}: {pinned:?}");
        }
    }
    let created = clients::perform(world, 1, nemesis::EDITED_NODE, ClientRequest::Create).await;
    if created != ClientResult::Done {
        bail!("could not create a node: {created:?}");
    }
    let card = format!("/v1/nodes/m{CARD}");
    let chassis = world
        .member(1)
        .get_json(&format!("/v1/nodes/m{CHASSIS}"))
        .await;
    let chassis = chassis.context("a node that was enrolled is not there")?;
    let uuid = chassis["uuid"].as_str().unwrap_or_default();
    set(world.member(1), &card, "parent_node", uuid).await?;
    for node in &world.fleet.nodes {
        node.enroll(world).await?;
    }
    Ok((0..MACHINES).map(|number| format!("m{number}")).collect())
}

async fn enroll_one(world: &World, machine: &Machine) -> anyhow::Result<()> {
    let name = format!("m{}", machine.number);
    let member = world.member(machine.number % world.members.len() + 1);
    let body = json!({
        "name": name, "driver": machine.driver, "driver_info": machine.driver_info,
        "extra": {"turn": INITIAL}, "description": INITIAL.to_string(),
    });
    let limit = Duration::from_secs(10);
    let start = world.now();
    let created = member.api("POST", "/v1/nodes", &body, limit).await;
    if !matches!(created, Ok((201, _))) {
        bail!("could not enroll {name}: {created:?}");
    }
    world.records().calls.push(super::history::Call {
        node: name.clone(),
        member: member.number,
        start,
        end: world.now(),
        request: ClientRequest::Create,
        result: ClientResult::Done,
    });
    let path = format!("/v1/nodes/{name}");
    while world.now() < START_LIMIT_MS * 2 {
        let node = member.get_json(&path).await.unwrap_or_default();
        let target = match node["provision_state"].as_str() {
            Some("enroll") => Some("manage"),
            Some("manageable") => Some("provide"),
            Some("available") if !node["power_state"].is_null() => {
                if let Some(instance) = instance(machine.number) {
                    set(member, &path, "instance_uuid", &instance).await?;
                }
                return Ok(());
            }
            _ => None,
        };
        if let Some(target) = target {
            let body = json!({ "target": target });
            let path = format!("{path}/states/provision");
            drop(member.api("PUT", &path, &body, limit).await);
        }
        pause(100).await;
    }
    bail!("{name} did not become available")
}

/// Sets an attribute of a node.
async fn set(member: &Member, path: &str, attribute: &str, value: &str) -> anyhow::Result<()> {
    let patch = json!([{"op": "add", "path": format!("/{attribute}"), "value": value}]);
    match member
        .api("PATCH", path, &patch, Duration::from_secs(10))
        .await
    {
        Ok((200, _)) => Ok(()),
        other => bail!("could not set {attribute} of {path} to {value}: {other:?}"),
    }
}

// --- After the faults ----------------------------------------------------------------------------

/// Waits until the cluster has healed, or the timeout has passed. `peace_ms` is when the last fault
/// ended, and `quiet_ms` is when the clients stopped sending requests.
async fn heal(world: &World, peace_ms: Ms, quiet_ms: Ms) -> Final {
    loop {
        for member in &world.members {
            match member.rescue() {
                Ok(Some(done)) => world.record_event(member.number, done.to_owned()),
                Ok(None) => {}
                Err(error) => world.record_event(member.number, format!("{error:#}")),
            }
        }
        let unhealed = problems(world, quiet_ms).await;
        let took = world.now() - peace_ms;
        if unhealed.is_empty() || took > HEAL_LIMIT_MS {
            return Final {
                unhealed,
                healed_after_ms: took,
                ..Final::default()
            };
        }
        pause(500).await;
    }
}

/// Describes each problem that has not healed yet.
async fn problems(world: &World, quiet_ms: Ms) -> Vec<String> {
    let mut found = Vec::new();
    for member in &world.members {
        let host = &member.host;
        let Some(list) = member.get_json(views::ALL).await else {
            let last = member.log().lines().last().unwrap_or_default().to_owned();
            found.push(format!("{host} does not answer; it said last: {last}"));
            continue;
        };
        for node in list["nodes"].as_array().into_iter().flatten() {
            let name = node["name"].as_str().unwrap_or_default();
            if node["conductor"].is_null() {
                found.push(format!("{host}: node {name} has no owner"));
            }
            if is_flow_node(name) {
                continue;
            }
            if !node["reservation"].is_null() {
                let holder = &node["reservation"];
                found.push(format!("{host}: node {name} is locked by {holder}"));
            }
            if !node["fault"].is_null() || node["maintenance"] == true {
                let (fault, error) = (&node["fault"], &node["last_error"]);
                found.push(format!("{host}: node {name} has fault {fault}: {error}"));
            }
        }
    }
    if found.is_empty() {
        found.extend(stale(world, quiet_ms).await);
        found.extend(undelivered_events(world).await);
    }
    if found.is_empty() && !world.all_up().await {
        found.push("not every member takes every other one for alive".to_owned());
    }
    found
}

/// Reports power events that the simulated Nova has not accepted.
async fn undelivered_events(world: &World) -> Option<String> {
    let report = world.members.first()?.admin("/admin/v1/compute").await;
    let Some(report) = report else {
        return Some("no report of compute events".to_owned());
    };
    let (waiting, dead) = (&report["waiting"], &report["dead"]);
    let is_delivered = *waiting == 0 && *dead == 0;
    (!is_delivered).then(|| format!("{waiting} compute events wait, {dead} were given up"))
}

/// Reports a machine that power sync has not read since the clients stopped. Machines that run
/// provisioning operations are exempt, because power sync does not read a machine while its node is
/// locked.
async fn stale(world: &World, quiet_ms: Ms) -> Option<String> {
    let member = world.members.first()?;
    let path = format!("/admin/v1/staleness?worst={}", world.fleet.nodes.len() + 1);
    let Some(report) = member.admin(&path).await else {
        return Some("no report of staleness".to_owned());
    };
    let mut rows = report["worst"].as_array().into_iter().flatten();
    let Some(worst) = rows.find(|row| !row["name"].as_str().is_some_and(is_flow_node)) else {
        return Some("the report of staleness has no node".to_owned());
    };
    let (name, age, is_read) = (&worst["name"], &worst["age_ms"], &worst["confirmed"]);
    let quiet_for = world.now() - quiet_ms;
    let is_fresh = age.as_u64().is_some_and(|age| age < quiet_for) && *is_read == true;
    (!is_fresh).then(|| format!("the power state of {name} is {age} ms old; ever read: {is_read}"))
}

/// Reads every node from every member. The reads are also added to the request history, as the
/// final reads for the `linearizable` check.
async fn read_all(world: &World) -> BTreeMap<usize, BTreeMap<String, Value>> {
    let mut all = BTreeMap::new();
    for member in &world.members {
        let start = world.now();
        let Some(list) = member.get_json(views::ALL).await else {
            continue;
        };
        let end = world.now();
        let mut nodes = BTreeMap::new();
        for node in list["nodes"].as_array().into_iter().flatten() {
            let name = node["name"].as_str().unwrap_or_default().to_owned();
            if !is_flow_node(&name) {
                world.records().calls.push(super::history::Call {
                    node: name.clone(),
                    member: member.number,
                    start,
                    end,
                    request: ClientRequest::Read,
                    result: ClientResult::Saw(clients::values(node)),
                });
            }
            let fields = [
                "uuid",
                "extra",
                "description",
                "provision_state",
                "power_state",
                "instance_uuid",
            ];
            let kept = fields.map(|field| (field.to_owned(), node[field].clone()));
            nodes.insert(name, Value::Object(kept.into_iter().collect()));
        }
        all.insert(member.number, nodes);
    }
    all
}

/// Kills the members, and copies each member's data into the directory with its log, for debugging.
async fn keep_data(world: &World) {
    for member in &world.members {
        drop(member.kill().await);
        let (from, to) = (member.data(), member.beside("data-at-the-end"));
        let copy = format!("cp -a {} {}", from.display(), to.display());
        drop(shell::run(&copy).await);
    }
}

/// Kills all members and unmounts their disks.
async fn end(world: &World) -> anyhow::Result<()> {
    for member in &world.members {
        member.kill().await?;
        let data = member.data();
        shell::run(&format!("umount -l {}", data.display())).await?;
        std::fs::remove_dir(&data).with_context(|| format!("{}", data.display()))?;
    }
    world.delay.stop().await?;
    network::heal(world.members.len()).await
}

/// Where a round's files are.
pub(super) fn dir(out: &Path, seed: u64) -> PathBuf {
    out.join(format!("seed-{seed}"))
}
