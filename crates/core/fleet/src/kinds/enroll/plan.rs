//! Compares a row with its node, and lists the requests that make them equal. The preview shows the
//! result, and the kind carries it out.

use super::fields::{self, RAID, add, differs, pointer};
use super::login::{BmcAccess, Detector, Found, Trust};
use super::matching::{Entry, is_verified};
use super::row::{UNFINISHED, Wanted, protocol_of, word};
use super::{address, disk, ports, unfinished};
use crate::backend::Request;
use crate::differences;
use baton_admin_types::{Certificate, EnrollAction, EnrollMachine};
use baton_inventory::Protocol;
use baton_model::boot_report::has_port;
use baton_model::driver::passwords::is_same_target;
use baton_model::driver::redfish::CERTIFICATE_KEY;
use baton_model::hardware::{
    Enabled, InspectInterface, Provided, Slot, Validation, bmc_target, validate,
};
use baton_model::ids::NodeId;
use baton_model::machine::BmcError;
use baton_model::nic;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::state::{ClusterState, StateView};
use serde_json::{Value, json};
use std::sync::Arc;

/// The resource class of a node if neither the file nor the configuration has one.
const RESOURCE_CLASS: &str = "baremetal";

const MAY_BOOT: &str = "it has no MAC address, so if the machine is off, baton boots the ramdisk, and then switches the machine off again";

/// What all rows of a request share.
pub struct Planner {
    /// This conductor's copy of the records.
    pub state: StateView,
    /// Finds the protocols of BMCs.
    pub detector: Arc<Detector>,
    /// What the configuration provides for ramdisks.
    pub provided: Provided,
    /// Whether the conductor serves boot files.
    pub serves_files: bool,
    /// The interfaces that nodes can have.
    pub enabled: Enabled,
    /// `[DEFAULT] default_resource_class`
    pub default_resource_class: Option<Box<str>>,
    /// The certificates that the user has accepted.
    pub trust: Trust,
    /// Whether credentials that a BMC has refused are tried again.
    pub retries_logins: bool,
    /// Whether a row ends when its node is verified.
    pub logins_only: bool,
    /// Whether the hardware of enrolled machines is read again.
    pub checks_hardware: bool,
}

/// What has to be done for a row before its node is verified and inspected.
pub(super) struct Plan {
    pub(super) login: BmcAccess,
    pub(super) node: Node,
    pub(super) edits: Vec<Request>,
    /// Whether baton has chosen Redfish, and the row has not.
    pub(super) may_try_ipmi: bool,
    /// Whether the row has a new MAC address, or the user has accepted a new certificate.
    pub(super) has_new_hardware: bool,
}

#[derive(Clone)]
pub(super) enum Node {
    Existing(NodeId),
    /// The body that creates it.
    New(Value),
}

impl Planner {
    /// Returns the node of a row as it is now.
    pub(super) fn node(&self, entry: &Entry) -> Option<Arc<NodeRecord>> {
        self.state.read().node(entry.node?).cloned()
    }

    pub(super) async fn plan(&self, entry: &Entry, found: &mut Found) -> Result<Plan, String> {
        let wanted = entry.wanted.as_ref().map_err(Clone::clone)?;
        let node = self.node(entry);
        let node = node.as_deref();
        // In a file without a column for the BMC, a column `address` takes its place.
        if let (Some(node), Ok(address)) = (node, wanted.bmc.host.parse())
            && address::has_system_address(node, address)
            && bmc_target(node).is_ok_and(|bmc| bmc.ip() != Some(address))
        {
            return Err(format!(
                "{address} is the address of the node's system; add a column for the BMC"
            ));
        }
        let login = match node.filter(|_| entry.moves) {
            Some(node) => {
                BmcAccess::moved(&self.detector, wanted, node, &self.trust, found).await?
            }
            None => BmcAccess::new(&self.detector, wanted, node, &self.trust, found).await?,
        };
        let repeated = node.filter(|node| node.driver_info.to_map() == login.info);
        if let Some(error) = repeated.filter(|_| !self.retries_logins).and_then(refusal) {
            return Err(error);
        }
        let (state, mut edits) = (self.state.copy(), Vec::new());
        let has_new_hardware = node.is_some_and(|node| {
            ports::has_new_mac(&state, node, wanted)
                || node.driver_info.to_map().get(CERTIFICATE_KEY) != login.info.get(CERTIFICATE_KEY)
        });
        if let Some(node) = node {
            edits.extend(ports::replaced(&state, node, wanted, &mut found.warning));
            edits.extend(patch(
                &state,
                node,
                &entry.name,
                wanted,
                &login,
                has_new_hardware,
            )?);
        }
        edits.extend(ports::of_row(&state, node, wanted));
        edits.extend(additions(wanted, node));
        let hints = disk::new_hints(wanted, node).unwrap_or_else(|warning| {
            found.warn(&warning);
            None
        });
        let node = if let Some(node) = node {
            let patch = hints.map(|hints| json!([add("/properties/root_device", &hints.into())]));
            edits.extend(patch.map(Request::Patch));
            Node::Existing(node.id)
        } else {
            let mut body = creation(self, &entry.name, wanted, &login);
            if let Some(hints) = hints {
                body["properties"][disk::HINTS] = hints.into();
            }
            Node::New(body)
        };
        let may_try_ipmi = wanted.bmc.protocol.is_none() && login.protocol == Protocol::Redfish;
        Ok(Plan {
            login,
            node,
            edits,
            may_try_ipmi,
            has_new_hardware,
        })
    }

    pub(super) fn inspection(&self, state: &ClusterState, node: &NodeRecord) -> Inspection {
        Inspection::of(self, state, node)
    }

    /// Returns the preview of one row.
    pub async fn preview(self: Arc<Self>, entry: Entry) -> EnrollMachine {
        let mut found = Found::default();
        let mut plan = self.plan(&entry, &mut found).await;
        let is_unchanged = |node: &NodeRecord| {
            plan.as_ref().is_ok_and(|plan| plan.edits.is_empty()) && self.is_done(node)
        };
        let unchanged = self.node(&entry).filter(|node| is_unchanged(node));
        // Any other row is compared after its inspection.
        if let Some(node) = &unchanged {
            match entry.serials.compare_inspected(&self.state.copy(), node.id) {
                Ok(warning) => warning.iter().for_each(|warning| found.warn(warning)),
                Err(error) => plan = Err(error),
            }
        }
        let action = match (&plan, self.node(&entry)) {
            (Err(_), _) => EnrollAction::Error,
            (Ok(_), None) => EnrollAction::Create,
            (Ok(_), Some(_)) if unchanged.is_some() => EnrollAction::Unchanged,
            (Ok(_), Some(_)) => EnrollAction::Update,
        };
        if let Ok(plan) = &plan
            && action != EnrollAction::Unchanged
            && self.may_boot(&entry, plan)
        {
            found.warn(MAY_BOOT);
        }
        let certificate = found.certificate.map(|one| Certificate {
            sha256: one.sha256,
            subject: one.subject,
            trusted: one.is_trusted,
        });
        let edits = plan
            .iter()
            .filter(|_| action == EnrollAction::Update)
            .flat_map(|plan| &plan.edits);
        let mut values = Vec::new();
        if let Some(node) = self.node(&entry) {
            for edit in edits.clone() {
                values.extend(differences::of(
                    &self.state.copy(),
                    &node,
                    edit,
                    self.provided,
                ));
            }
        }
        let changes = std::collections::BTreeSet::from_iter(edits.flat_map(changed_fields));
        EnrollMachine {
            changes: changes.into_iter().map(str::to_owned).collect(),
            differences: values,
            place: entry.place.to_string(),
            node: entry.name,
            bmc: entry.bmc,
            protocol: found.protocol.map(|one| word(one).to_owned()),
            rack: entry.wanted.ok().and_then(|wanted| wanted.rack),
            action,
            error: plan.err(),
            warning: found.warning,
            certificate,
        }
    }

    /// Whether a run boots the ramdisk if the machine is off. A preview does not log in, so it
    /// cannot know the power state.
    fn may_boot(&self, entry: &Entry, plan: &Plan) -> bool {
        let Ok(wanted) = &entry.wanted else {
            return false;
        };
        let (state, node) = (self.state.copy(), self.node(entry));
        let node = node.as_deref();
        let has_mac = !wanted.ports.is_empty() || node.is_some_and(|node| has_port(&state, node));
        let is_inspected = node.is_some_and(|node| {
            node.inspection_finished_at.is_some()
                || is_verified(node) && !can_be_inspected(node) && !is_enrolling(node)
        });
        let interface = (wanted.field("inspect_interface").as_str())
            .or(node.map(|node| Slot::Inspect.of(&node.interfaces)))
            .or(self
                .enabled
                .defaults
                .get(&Slot::Inspect)
                .map(|name| &**name));
        let uses_agent = match interface {
            Some(name) => name == "agent",
            None => plan.login.protocol == Protocol::Ipmi && self.has_agent(),
        };
        uses_agent && self.serves_files && !has_mac && !is_inspected && !self.logins_only
    }

    /// Whether the inspect interface `agent` is enabled.
    fn has_agent(&self) -> bool {
        let enabled = self.enabled.interfaces.get(&Slot::Inspect);
        enabled.is_some_and(|all| all.iter().any(|name| &**name == "agent"))
    }

    /// Whether a run would neither send a provision request for the node nor wait for one.
    fn is_done(&self, node: &NodeRecord) -> bool {
        let has_failed = node.provision_state == ProvisionState::InspectFailed && !node.maintenance;
        let inspection = self.inspection(&self.state.copy(), node);
        let is_inspected = matches!(
            inspection,
            Inspection::Unneeded | Inspection::Running | Inspection::Impossible(_)
        );
        is_verified(node)
            && !unfinished::is_marked(node)
            && is_inspected
            && !has_failed
            && !is_enrolling(node)
            && !ports::is_check_due(node)
            && !self.checks(node)
    }

    /// Whether the request has the hardware of this enrolled node read again.
    pub(super) fn checks(&self, node: &NodeRecord) -> bool {
        self.checks_hardware && ports::is_inspected_by_bmc(node)
    }
}

pub(super) const fn can_be_inspected(node: &NodeRecord) -> bool {
    let is_free = matches!(
        node.provision_state,
        ProvisionState::Manageable | ProvisionState::InspectFailed
    );
    is_free && !node.maintenance
}

/// Whether work is running that an interrupted enrollment may have started.
pub(super) const fn is_enrolling(node: &NodeRecord) -> bool {
    matches!(
        node.provision_state,
        ProvisionState::Verifying | ProvisionState::Inspecting | ProvisionState::InspectWait
    ) || is_switching_off(node)
}

/// Whether the machine is being switched off after a failed inspection.
pub(super) const fn is_switching_off(node: &NodeRecord) -> bool {
    matches!(node.provision_state, ProvisionState::InspectFailed)
        && node.unfinished.power.is_some()
        && !node.maintenance
}

/// Names what a request changes. The values can be passwords.
fn changed_fields(request: &Request) -> Vec<&str> {
    match request {
        Request::Patch(patch) | Request::ChangeDriver(patch) => {
            let operations = patch.as_array().into_iter().flatten();
            operations
                .filter_map(|one| one["path"].as_str()?.strip_prefix('/'))
                .collect()
        }
        Request::CreatePort(_) | Request::PatchPort(..) | Request::DeletePort(_) => vec!["ports"],
        Request::SetRack(_) => vec!["rack"],
        Request::SetTraits(_) => vec!["traits"],
        Request::SetRaid(_) => vec![RAID],
        _ => Vec::new(),
    }
}

/// Returns the requests for the rack, the traits and the RAID configuration that a node lacks.
fn additions(wanted: &Wanted, node: Option<&NodeRecord>) -> impl Iterator<Item = Request> {
    let rack = wanted.rack.clone();
    let has_rack = node.is_some_and(|node| Some(&*node.rack()) == rack.as_deref());
    let own = node.iter().flat_map(|node| &node.traits);
    let own: Vec<Value> = own.map(|name| json!(name)).collect();
    let new = wanted.field("traits").as_array().into_iter().flatten();
    let new: Vec<Value> = new.filter(|name| !own.contains(name)).cloned().collect();
    let rack = rack.filter(|_| !has_rack).map(Request::SetRack);
    let traits = (!new.is_empty()).then(|| Request::SetTraits([own, new].concat()));
    let stored = node.map(|node| node.target_raid_config.to_map());
    let raid = wanted.field(RAID);
    let has_raid = raid.is_null()
        || *raid == json!({})
        || raid.as_object() == Some(&stored.unwrap_or_default());
    let raid = (!has_raid).then(|| Request::SetRaid(raid.clone()));
    rack.into_iter().chain(traits).chain(raid)
}

/// Returns the driver for a node: that of the file, such as `idrac`, or that of the protocol.
fn driver<'a>(wanted: &'a Wanted, login: &BmcAccess) -> &'a str {
    let named = wanted.field("driver").as_str();
    named.unwrap_or(word(login.protocol))
}

fn creation(options: &Planner, name: &str, wanted: &Wanted, login: &BmcAccess) -> Value {
    let mut body = wanted.fields.expose().clone();
    if let Some(fields) = body.as_object_mut() {
        fields.remove("traits");
        fields.remove(RAID);
    }
    body["name"] = name.into();
    body["driver"] = driver(wanted, login).into();
    body["driver_info"] = login.info.clone().into();
    if body["resource_class"].is_null() {
        let class = options.default_resource_class.as_deref();
        body["resource_class"] = class.unwrap_or(RESOURCE_CLASS).into();
    }
    // The hardware types default to no rescue, and `redfish` to no console, even if one is enabled.
    let console = (login.protocol == Protocol::Redfish).then_some((
        Slot::Console,
        "console_interface",
        "redfish-ssh",
    ));
    for (slot, field, name) in
        console
            .into_iter()
            .chain([(Slot::Rescue, "rescue_interface", "agent")])
    {
        let mut enabled = options.enabled.interfaces.get(&slot).into_iter().flatten();
        if body[field].is_null()
            && !options.enabled.defaults.contains_key(&slot)
            && enabled.any(|one| &**one == name)
        {
            body[field] = name.into();
        }
    }
    body["extra"] = wanted.extra(true).into();
    body["extra"][UNFINISHED] = true.into();
    body
}

fn patch(
    state: &ClusterState,
    node: &NodeRecord,
    name: &str,
    wanted: &Wanted,
    login: &BmcAccess,
    has_new_hardware: bool,
) -> Result<Option<Request>, String> {
    let path_of = |key: &str| pointer("/driver_info", key);
    let (stored, mut patch) = (
        node.driver_info.to_map(),
        fields::patch(state, node, wanted, is_verified(node))?,
    );
    if stored != login.info {
        // The API removes a password whose target changes, unless the same patch sets it.
        let password = format!("{}_password", word(login.protocol));
        let uuid = bmc_target(node).ok().map(|own| own.system_uuid_key());
        let is_lost = |key: &str| {
            Some(key) == uuid && is_verified(node) && !is_same_target(key, &stored, &login.info)
        };
        let sets = |key: &str| key == password && wanted.password.is_some() || is_lost(key);
        for (key, value) in &login.info {
            if stored.get(key) != Some(value) || sets(key) {
                patch.push(add(&path_of(key), value));
            }
        }
        let gone = stored.keys().filter(|key| !login.info.contains_key(*key));
        patch.extend(gone.map(|key| json!({"op": "remove", "path": path_of(key)})));
    }
    if &*node.label() != name {
        patch.push(add("/name", &name.into()));
    }
    patch.extend(ports::patch(state, node, wanted, has_new_hardware)?);
    let own = bmc_target(node).ok();
    if own.as_ref().and_then(protocol_of) != Some(login.protocol)
        || differs(state, node, "driver", wanted.field("driver"))
    {
        patch.push(add("/driver", &driver(wanted, login).into()));
        return Ok(Some(Request::ChangeDriver(patch.into())));
    }
    Ok((!patch.is_empty()).then(|| Request::Patch(patch.into())))
}

/// Returns the error for an unverified node whose credentials the BMC has refused. To try them
/// again with each run would lock the account.
pub(super) fn refusal(node: &NodeRecord) -> Option<String> {
    let refusal = node
        .login_refused
        .as_deref()
        .filter(|_| !is_verified(node))?;
    Some(format!(
        "{}; correct the file, or correct the BMC and add `--retry-logins`",
        BmcError::from(refusal)
    ))
}

/// What a verified node still needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Inspection {
    /// It has what an inspection would find, or is in use.
    Unneeded,
    /// The BMC is asked, without effect on the machine.
    OutOfBand,
    /// The machine boots the ramdisk.
    InBand,
    /// It would boot the ramdisk, but is on.
    Running,
    /// The BMC lists no network card, so the node needs the inspect interface `agent`.
    NeedsAgent,
    /// Its MAC addresses stay unknown, for this reason.
    Impossible(&'static str),
}

impl Inspection {
    fn of(options: &Planner, state: &ClusterState, node: &NodeRecord) -> Self {
        // If a card was found, another node has its port, and its machine must not be booted.
        let has_no_card = || !nic::was_any_found(state, node.id);
        let is_first = node.inspection_finished_at.is_none();
        match node.interfaces.inspect {
            _ if !can_be_inspected(node) => Self::Unneeded,
            InspectInterface::Redfish if is_first => Self::OutOfBand,
            _ if has_port(state, node) => Self::Unneeded,
            InspectInterface::Redfish if options.has_agent() && has_no_card() => Self::NeedsAgent,
            InspectInterface::Agent if !is_first && has_no_card() => {
                Self::Impossible("the BMC lists none; `baton deploy` will find them")
            }
            _ if !is_first => Self::Impossible("the inspection found none; add one to the file"),
            InspectInterface::Agent => {
                let boot = validate(node, Slot::Boot, options.provided);
                if !options.serves_files || boot != Validation::Good {
                    Self::Impossible("the conductor cannot boot a ramdisk; see `baton doctor`")
                } else if node.disable_power_off {
                    Self::Impossible("baton could not switch it off again; add one to the file")
                } else if node.power_state == Some(PowerState::Off) {
                    Self::InBand
                } else {
                    Self::Running
                }
            }
            _ => Self::Impossible(
                "the node does not have the inspect interface `agent`; add one to the file",
            ),
        }
    }
}
