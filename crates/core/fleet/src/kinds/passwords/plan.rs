//! Finds the nodes of a password change, their new passwords, and which of them share an account.

use baton_admin_types::{BmcAccount, PasswordPreview, RejectedNode};
use baton_inventory::{Bmc, Machine, Row};
use baton_model::driver::{BmcTarget, ipmi, redfish};
use baton_model::hardware::bmc_target;
use baton_model::ids::NodeId;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::secret::Secret;
use baton_model::state::ClusterState;
use baton_model::url::Url;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The ports of IPMI, HTTPS and HTTP. On one host, they all belong to one BMC.
const DEFAULT_PORTS: [u16; 3] = [623, 443, 80];

/// Some BMCs confirm a longer password over IPMI, but store only this many of its bytes.
const IPMI_PASSWORD_MAX: usize = 16;

/// The host of a BMC, and its port unless that is a default.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Address(String, Option<u16>);

impl Address {
    fn new(host: &str, port: Option<u16>) -> Self {
        let ip = host.parse::<IpAddr>();
        let host = ip.map_or_else(|_| host.to_owned(), |ip| ip.to_canonical().to_string());
        Self(host, port.filter(|port| !DEFAULT_PORTS.contains(port)))
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self(host, None) => f.write_str(host),
            Self(host, Some(port)) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self(host, Some(port)) => write!(f, "{host}:{port}"),
        }
    }
}

/// A user of a BMC. All systems and bridged blades of the BMC share it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Account {
    pub(super) address: Address,
    /// The path before `/redfish/v1/`, by which a proxy tells its BMCs apart.
    prefix: String,
    pub(super) username: String,
}

/// How a node logs in.
pub(super) struct AccountUse {
    pub(super) account: Account,
    pub(super) password: Secret<Box<str>>,
    /// The prefix of the keys in `driver_info`.
    protocol: &'static str,
    system: Option<Box<str>>,
}

impl AccountUse {
    pub(super) fn of(node: &NodeRecord) -> Result<Self, String> {
        match bmc_target(node).map_err(|error| error.to_string())? {
            BmcTarget::Ipmi(target) => Ok(Self::of_ipmi(&target)),
            BmcTarget::Redfish(target) => Ok(Self::of_redfish(&target)),
            BmcTarget::Fake => Err("the node has no BMC".to_owned()),
        }
    }

    fn of_ipmi(target: &ipmi::IpmiTarget) -> Self {
        Self {
            account: Account {
                address: Address::new(&target.address, Some(target.port)),
                prefix: String::new(),
                username: target.username.to_string(),
            },
            password: target.password.clone(),
            protocol: "ipmi",
            system: None,
        }
    }

    fn of_redfish(target: &redfish::RedfishTarget) -> Self {
        let (host, port) = Url::split(&target.origin).host_and_port();
        Self {
            account: Account {
                address: Address::new(host, port.and_then(|port| port.parse().ok())),
                prefix: target.root.trim_end_matches(redfish::SERVICE_ROOT).into(),
                username: target.username.as_deref().unwrap_or_default().into(),
            },
            password: target.password.clone(),
            protocol: "redfish",
            system: target.system_id.clone(),
        }
    }
}

/// The credentials that a node is to have.
#[derive(Clone)]
pub(super) struct Credentials {
    /// `None` keeps the user.
    pub(super) username: Option<String>,
    pub(super) password: Secret<Box<str>>,
}

impl Credentials {
    /// Returns the entries of `driver_info` that have to change. If the node has the same user and
    /// password for both protocols of one host, that is one account, and both change.
    pub(super) fn changes(&self, node: &NodeRecord) -> Result<Map<String, Value>, String> {
        let (own, mut info) = (AccountUse::of(node)?, node.driver_info.to_map());
        let ipmi = ipmi::parse(node.id, &info).map(|target| AccountUse::of_ipmi(&target));
        let redfish = redfish::parse(node.id, &info).map(|target| AccountUse::of_redfish(&target));
        let logins = [ipmi, redfish].into_iter().flatten().filter(|login| {
            login.account.address.0 == own.account.address.0
                && login.account.username == own.account.username
                && login.password == own.password
        });
        let username = self.username.as_deref();
        let username = username.filter(|username| *username != own.account.username);
        let mut changes = Map::new();
        for AccountUse { protocol, .. } in logins {
            changes.extend(username.map(|name| (format!("{protocol}_username"), name.into())));
            // The API drops the password of another user, unless the request sets it too.
            if username.is_some() || self.password != own.password {
                let password = self.password.expose().as_ref();
                changes.insert(format!("{protocol}_password"), Value::from(password));
            }
        }
        info.extend(changes.clone());
        AccountUse::of(&NodeRecord {
            driver_info: info.into(),
            ..node.clone()
        })?;
        Ok(changes)
    }
}

/// A node of the change.
pub(super) struct Member {
    pub(super) node: Arc<NodeRecord>,
    /// Its row in the file.
    pub(super) place: Option<String>,
    /// `None` only in the preview of passwords that are yet to be generated.
    pub(super) wanted: Option<Credentials>,
}

impl Member {
    fn rejected(self, error: String) -> RejectedNode {
        let (name, place) = (self.node.label(), self.place);
        RejectedNode {
            node: name,
            place,
            error,
        }
    }

    /// Checks that the BMC can be given the password without the risk of losing the present one.
    fn check_rotation(&self, login: &AccountUse, has_file: bool) -> Result<(), &'static str> {
        if self.node.provision_state == ProvisionState::Enroll
            && self.node.required_change().is_none()
        {
            return Err("the node is in state \"enroll\"; manage it first");
        }
        if login.password.expose().is_empty() {
            return Err("the node has no password in driver_info");
        }
        match &self.wanted {
            None if has_file => Err("the file has no password for this node"),
            Some(Credentials {
                username: Some(username),
                ..
            }) if *username != login.account.username => {
                Err("the row has another user than the node")
            }
            Some(wanted) if wanted.password.expose().contains(char::is_control) => {
                Err("the password contains a control character")
            }
            Some(wanted)
                if login.protocol == "ipmi"
                    && wanted.password.expose().len() > IPMI_PASSWORD_MAX =>
            {
                Err("the password has more than 16 bytes, which some BMCs cut off over IPMI")
            }
            _ => Ok(()),
        }
    }
}

/// The nodes of a change, by their BMC account.
#[derive(Default)]
pub struct Plan {
    pub(super) accounts: BTreeMap<Account, Vec<Member>>,
    pub(super) rejected: Vec<RejectedNode>,
}

/// All nodes that have a BMC, by its address.
struct Bmcs(HashMap<Address, Vec<(AccountUse, Arc<NodeRecord>)>>);

impl Bmcs {
    fn new(state: &ClusterState) -> Self {
        let mut all = HashMap::<_, Vec<_>>::new();
        for node in state.nodes() {
            if let Ok(login) = AccountUse::of(node) {
                let nodes = all.entry(login.account.address.clone()).or_default();
                nodes.push((login, Arc::clone(node)));
            }
        }
        Self(all)
    }

    fn at(&self, address: &Address) -> impl Iterator<Item = &(AccountUse, Arc<NodeRecord>)> {
        self.0.get(address).into_iter().flatten()
    }

    /// Returns the nodes that a row means: the one with its name, or else all of its BMC.
    fn of_row(
        &self,
        state: &ClusterState,
        machine: &Machine,
    ) -> Result<Vec<Arc<NodeRecord>>, String> {
        let address = |bmc: &Bmc| Address::new(&bmc.host, bmc.port);
        let named = machine.name.as_deref().and_then(|name| {
            let id = name.parse().ok().map(NodeId);
            let node = id.map_or_else(|| state.node_by_name(name), |id| state.node(id));
            node.cloned()
        });
        match (named, &machine.bmc) {
            (Some(node), Some(bmc))
                if AccountUse::of(&node)?.account.address.0 != address(bmc).0 =>
            {
                Err("the row has another BMC than the node".to_owned())
            }
            (Some(node), _) => Ok(vec![node]),
            (None, None) => Err("no node has this name".to_owned()),
            (None, Some(bmc)) => {
                let is_system = |login: &AccountUse| match (&bmc.system_id, &login.system) {
                    (Some(row), Some(own)) => {
                        row.trim_end_matches('/') == own.trim_end_matches('/')
                    }
                    _ => true,
                };
                let address = address(bmc);
                // An owner can give their node any address, and so get the password of another.
                let owners: HashSet<_> = self.at(&address).map(|one| &one.1.owner).collect();
                if owners.len() > 1 {
                    let error = "the BMC has nodes of several owners; give the row a node's name";
                    return Err(error.to_owned());
                }
                let mut nodes: Vec<_> = self.at(&address).filter(|one| is_system(&one.0)).collect();
                let is_user =
                    |login: &AccountUse| Some(&login.account.username) == machine.username.as_ref();
                if nodes.iter().any(|one| is_user(&one.0)) {
                    nodes.retain(|one| is_user(&one.0));
                }
                match nodes.first() {
                    None => Err("no node has this BMC".to_owned()),
                    Some(first) if nodes.iter().any(|one| one.0.account != first.0.account) => {
                        Err("the BMC has several accounts; give the row a node's name".to_owned())
                    }
                    Some(_) => Ok(nodes.into_iter().map(|one| Arc::clone(&one.1)).collect()),
                }
            }
        }
    }
}

impl Plan {
    /// Plans to store the passwords of a file. Takes seconds in a large cluster.
    #[must_use]
    pub fn to_set(state: &ClusterState, rows: Vec<Row>) -> Self {
        let mut plan = Self::default();
        let members = plan.match_rows(state, &Bmcs::new(state), rows);
        for member in members.into_values() {
            plan.add(member, |_, _| Ok(()));
        }
        plan
    }

    /// Plans to give the BMCs of the selected nodes the passwords of a file.
    #[must_use]
    pub fn to_rotate(
        state: &ClusterState,
        nodes: Vec<Arc<NodeRecord>>,
        rows: Option<Vec<Row>>,
    ) -> Self {
        let (mut plan, bmcs, has_file) = (Self::default(), Bmcs::new(state), rows.is_some());
        let mut listed = plan.match_rows(state, &bmcs, rows.unwrap_or_default());
        for node in nodes {
            let member = listed.remove(&node.id).unwrap_or(Member {
                node,
                place: None,
                wanted: None,
            });
            plan.add(member, |member, login| {
                member.check_rotation(login, has_file)
            });
        }
        for (account, members) in std::mem::take(&mut plan.accounts) {
            match check_shared(&bmcs, &account, &members) {
                Ok(()) => drop(plan.accounts.insert(account, members)),
                Err(error) => {
                    let rejected = members.into_iter().map(|one| one.rejected(error.clone()));
                    plan.rejected.extend(rejected);
                }
            }
        }
        plan
    }

    /// Returns what the change would do.
    #[must_use]
    pub fn preview(self, warnings: Vec<String>, digest: Option<String>) -> PasswordPreview {
        let accounts = self
            .accounts
            .into_iter()
            .map(|(account, members)| BmcAccount {
                bmc: account.address.to_string(),
                username: account.username,
                nodes: members.iter().map(|member| member.node.label()).collect(),
            });
        PasswordPreview {
            accounts: accounts.collect(),
            rejected: self.rejected,
            warnings,
            digest,
        }
    }

    fn add(
        &mut self,
        member: Member,
        check: impl Fn(&Member, &AccountUse) -> Result<(), &'static str>,
    ) {
        let account = AccountUse::of(&member.node).and_then(|login| {
            check(&member, &login)?;
            if let Some(wanted) = &member.wanted {
                wanted.changes(&member.node)?;
            }
            Ok(login.account)
        });
        match account {
            Ok(account) => self.accounts.entry(account).or_default().push(member),
            Err(error) => self.rejected.push(member.rejected(error)),
        }
    }

    /// Returns the nodes of the rows. A node for which two rows disagree gets neither password.
    fn match_rows(
        &mut self,
        state: &ClusterState,
        bmcs: &Bmcs,
        rows: Vec<Row>,
    ) -> BTreeMap<NodeId, Member> {
        let (mut members, mut disputed) = (BTreeMap::<NodeId, Member>::new(), HashSet::new());
        for row in rows {
            let place = Some(row.place.to_string());
            let own = row.machine.as_ref().ok().and_then(|one| one.name.clone());
            let found = row.machine.and_then(|machine| {
                let nodes = bmcs.of_row(state, &machine)?;
                let password = machine.password.ok_or("the row has no password")?;
                let wanted = Credentials {
                    username: machine.username,
                    password: Secret::new(password.expose().as_str().into()),
                };
                Ok((nodes, wanted))
            });
            let (nodes, wanted) = match found {
                Ok(found) => found,
                Err(error) => {
                    let name = own.unwrap_or_default().into();
                    self.rejected.push(RejectedNode {
                        node: name,
                        place,
                        error,
                    });
                    continue;
                }
            };
            for node in nodes {
                let member = Member {
                    node,
                    place: place.clone(),
                    wanted: Some(wanted.clone()),
                };
                match members.get(&member.node.id) {
                    None => drop(members.insert(member.node.id, member)),
                    Some(first) if password_of(first) == password_of(&member) => {}
                    Some(first) => {
                        let first = first.place.as_deref().unwrap_or_default();
                        let error = format!("{first} has another password for this node");
                        disputed.insert(member.node.id);
                        self.rejected.push(member.rejected(error));
                    }
                }
            }
        }
        members.retain(|node, _| !disputed.contains(node));
        members
    }
}

fn password_of(member: &Member) -> Option<&Secret<Box<str>>> {
    member.wanted.as_ref().map(|wanted| &wanted.password)
}

/// Checks that all nodes of an account take part in its rotation, with the same password.
fn check_shared(bmcs: &Bmcs, account: &Account, members: &[Member]) -> Result<(), String> {
    let included: HashSet<NodeId> = members.iter().map(|member| member.node.id).collect();
    let mut nodes = bmcs.at(&account.address);
    let left =
        nodes.find(|(login, node)| login.account == *account && !included.contains(&node.id));
    if let Some((_, node)) = left {
        return Err(format!(
            "node {} uses the same BMC account, and is not part of this rotation",
            node.label()
        ));
    }
    let first = members.first().and_then(password_of);
    if members.iter().any(|member| password_of(member) != first) {
        return Err("the file has different passwords for the nodes of one BMC account".to_owned());
    }
    Ok(())
}
