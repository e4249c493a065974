//! Node selectors, such as `state=deploy-failed group=r12 age>10m sim-*`. Each word is a term: a
//! filter if it contains `=`, `<` or `>`, and otherwise a name. A node must match one of the names
//! and all of the filters. The following also count as names: a MAC address, a BMC address, the
//! first eight characters of a UUID, a host range (`node[01-40]`) and an address block (a subnet of
//! BMCs in CIDR notation). The dashboard, its URL and the command line use the same syntax.

mod columns;
mod field;
mod image;
mod index;
mod pattern;
mod search;

pub(super) use self::columns::FieldColumns;
pub(super) use self::field::FieldReader;

use self::field::{Fact, FieldFilter, FieldPath, PATHS_MAX};
use self::pattern::{HostRange, split_list};
use super::error::AdminError;
use super::trouble::{has_log_alarm, held_for, power_word};
use baton_admin_types::{Impact, Selector};
use baton_fleet::kinds::deploy::allocation_name;
use baton_model::hardware::bmc_target;
use baton_model::ids::WallMs;
use baton_model::machine::Health;
use baton_model::node::held::HoldReason;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::object::Kind;
use baton_model::ownership::without_route;
use baton_model::state::ClusterState;
use ipnet::IpNet;
use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::Duration;

/// Maximum number of terms that each cost work for each node.
const WORDS_MAX: usize = 2000;

/// Maximum number of names and of host ranges: Slurm can list a whole fleet.
const NAMES_MAX: usize = 100_000;
const RANGES_MAX: usize = 20_000;

/// A pattern with fewer digits fits some UUID by chance: `db*` fits one in 256.
const UUID_DIGITS_MIN: usize = 4;

/// A parsed selector.
#[derive(Debug, Default)]
pub(super) struct Matcher {
    /// The names without `*`, in lower case.
    names: BTreeSet<String>,
    /// The names with `*`, in lower case.
    patterns: Vec<String>,
    /// The names as they were typed.
    typed: HashSet<String>,
    /// The names that could also be a MAC address, a BMC address or a UUID prefix.
    marks: Vec<MachineIdent>,
    /// Host ranges; `blocks` has the address blocks of BMCs. Unlike a plain name, a range or block
    /// is not an error if it covers names or addresses that no node has.
    ranges: Vec<HostRange>,
    blocks: Vec<IpNet>,
    /// The names with `*` that are also matched against node UUIDs; computed when the first node is
    /// matched.
    of_uuids: OnceLock<Vec<String>>,
    tests: Vec<NodeFilter>,
    /// The filters whose key is the path of a field.
    fields: Vec<FieldFilter>,
    reader: FieldReader,
}

/// An identifier of a machine other than its node's name.
#[derive(Clone, Debug, PartialEq, Eq)]
enum MachineIdent {
    Mac(String),
    Bmc(IpAddr),
    Uuid(String),
}

impl MachineIdent {
    fn parse(word: &str) -> Option<Self> {
        let is_hex = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_hexdigit());
        let parts: Vec<&str> = word.split([':', '-']).collect();
        if parts.len() == 6 && parts.iter().all(|part| part.len() == 2 && is_hex(part)) {
            return Some(Self::Mac(parts.join(":")));
        }
        if let Ok(address) = word.trim_matches(['[', ']']).parse() {
            return Some(Self::Bmc(address));
        }
        let is_uuid = word.len() >= 8 && word.split('-').all(is_hex);
        is_uuid.then(|| Self::Uuid(word.to_owned()))
    }

    fn is_of(&self, state: &ClusterState, node: &NodeRecord) -> bool {
        match self {
            Self::Mac(address) => {
                let port = state.objects().by_address(Kind::Port, address);
                port.is_some_and(|port| port.node == Some(node.id))
            }
            Self::Bmc(address) => {
                bmc_target(node).is_ok_and(|target| target.ip() == Some(*address))
            }
            Self::Uuid(start) => node.id.to_string().starts_with(start.as_str()),
        }
    }
}

#[derive(Debug)]
struct NodeFilter {
    of: FilterKey,
    /// Patterns, of which one must match.
    wanted: Vec<String>,
    /// The patterns that contain host ranges.
    ranges: Vec<HostRange>,
    is_negated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FilterKey {
    State,
    Power,
    Fault,
    Health,
    Event,
    Maintenance,
    Locked,
    Held,
    Protection,
    Login,
    Route,
    Rack,
    Conductor,
    Group,
    Class,
    Driver,
    Error,
    Find,
    Image,
    Owner,
    Lessee,
    Claim,
    /// Compares the time that the node has been in its provision state with this duration.
    Age(Duration),
}

impl FilterKey {
    /// Returns the key as written in a selector.
    fn key(self) -> &'static str {
        let known = KEYS.iter().find(|(_, of)| *of == self);
        known.map_or("age", |(key, _)| key)
    }

    /// Whether the values are free-form instead of a fixed set.
    const fn is_free_form(self) -> bool {
        matches!(
            self,
            Self::Rack
                | Self::Conductor
                | Self::Group
                | Self::Class
                | Self::Driver
                | Self::Owner
                | Self::Lessee
                | Self::Claim
        )
    }

    /// Whether the values of this key are allowed to contain host ranges. In the values of other
    /// keys, brackets are literal characters.
    const fn has_ranges(self) -> bool {
        matches!(self, Self::Rack | Self::Conductor | Self::Group)
    }

    /// Returns the node's value for this key.
    fn value(self, state: &ClusterState, node: &NodeRecord) -> String {
        let yes = |is: bool| if is { "yes" } else { "no" };
        match self {
            Self::State => node.provision_state.as_str().replace(' ', "-"),
            Self::Power => power_word(node.power_state).to_owned(),
            Self::Fault => node.fault.map_or("none", Fault::as_str).replace(' ', "-"),
            Self::Health => node
                .health()
                .map_or("unknown", Health::as_str)
                .to_lowercase(),
            Self::Event if has_log_alarm(node) => "critical".to_owned(),
            Self::Event => "none".to_owned(),
            Self::Maintenance => yes(node.maintenance).to_owned(),
            Self::Locked => yes(node.is_locked()).to_owned(),
            Self::Held => node
                .awaiting_decision()
                .map_or("none", |held| held_for(held).as_str())
                .to_owned(),
            Self::Login if node.login_refused.is_some() => "refused".to_owned(),
            Self::Login if node.has_expired_password() => "expired".to_owned(),
            Self::Login if node.relies_on_previous_password().is_some() => "previous".to_owned(),
            Self::Route if without_route(state.conductors(), node).next().is_some() => {
                "broken".to_owned()
            }
            Self::Login | Self::Route => "ok".to_owned(),
            Self::Rack => node.rack().into(),
            Self::Conductor => state.owner(node).map_or_else(
                || "none".to_owned(),
                |conductor| state.host_of(conductor).to_string(),
            ),
            Self::Group => node.conductor_group.to_string(),
            Self::Class => node.resource_class.as_deref().unwrap_or("none").to_owned(),
            Self::Driver => node.driver.to_string(),
            Self::Error => node.last_error.as_deref().unwrap_or_default().to_owned(),
            Self::Owner => node.owner.as_deref().unwrap_or("none").to_owned(),
            Self::Lessee => node.lessee.as_deref().unwrap_or("none").to_owned(),
            Self::Claim => allocation_name(state, node).unwrap_or_else(|| "none".to_owned()),
            // Ages are compared as durations, and the others have several values.
            Self::Age(_) | Self::Protection | Self::Find | Self::Image => String::new(),
        }
    }

    /// Returns the key of a column. `find` has no value.
    fn of_column(name: &str) -> Option<Self> {
        let mut all = KEYS.into_iter().chain([("age", Self::Age(Duration::ZERO))]);
        all.find_map(|(known, key)| (known == name && key != Self::Find).then_some(key))
    }

    /// Like [`Self::value`], for a column.
    fn shown(self, state: &ClusterState, node: &NodeRecord, now: WallMs) -> serde_json::Value {
        match self {
            Self::Age(_) => format!("{}s", age(node, now).as_secs()).into(),
            Self::Protection => node
                .protections()
                .iter()
                .map(|one| one.kind.as_str())
                .collect(),
            _ => self.value(state, node).into(),
        }
    }

    /// Returns the valid values; empty if any value is valid.
    fn values(self) -> Vec<String> {
        let all: Vec<&str> = match self {
            Self::State => ProvisionState::ALL.iter().map(|one| one.as_str()).collect(),
            Self::Power => vec!["on", "off", "unknown"],
            Self::Fault => {
                let all = Fault::ALL.iter().map(|one| one.as_str());
                all.chain(["none"]).collect()
            }
            Self::Health => vec!["ok", "warning", "critical", "unknown"],
            Self::Event => vec!["critical", "none"],
            Self::Maintenance | Self::Locked => vec!["yes", "no"],
            Self::Login => vec!["ok", "previous", "refused", "expired"],
            Self::Route => vec!["ok", "broken"],
            Self::Protection => {
                let all = ProtectionKind::ALL.iter().map(|one| one.as_str());
                all.chain(["none"]).collect()
            }
            Self::Held => {
                let all = HoldReason::ALL.iter().map(|one| one.as_str());
                all.chain(["none"]).collect()
            }
            Self::Rack
            | Self::Conductor
            | Self::Group
            | Self::Class
            | Self::Driver
            | Self::Error
            | Self::Find
            | Self::Image
            | Self::Owner
            | Self::Lessee
            | Self::Claim
            | Self::Age(_) => Vec::new(),
        };
        all.into_iter().map(|one| one.replace(' ', "-")).collect()
    }
}

const KEYS: [(&str, FilterKey); 22] = [
    ("state", FilterKey::State),
    ("power", FilterKey::Power),
    ("fault", FilterKey::Fault),
    ("health", FilterKey::Health),
    ("event", FilterKey::Event),
    ("maintenance", FilterKey::Maintenance),
    ("locked", FilterKey::Locked),
    ("held", FilterKey::Held),
    ("protection", FilterKey::Protection),
    ("login", FilterKey::Login),
    ("route", FilterKey::Route),
    ("rack", FilterKey::Rack),
    ("conductor", FilterKey::Conductor),
    ("group", FilterKey::Group),
    ("class", FilterKey::Class),
    ("driver", FilterKey::Driver),
    ("error", FilterKey::Error),
    ("find", FilterKey::Find),
    ("image", FilterKey::Image),
    ("owner", FilterKey::Owner),
    ("lessee", FilterKey::Lessee),
    ("claim", FilterKey::Claim),
];

impl Matcher {
    /// Parses a selector.
    ///
    /// # Errors
    /// A message that describes the invalid term.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut selector = Self::default();
        for word in text.split_whitespace() {
            if Selector::is_filter(word) {
                selector.add_filter(word)?;
            } else {
                selector.typed.extend(word.split(',').map(str::to_owned));
                let word = word.to_lowercase();
                // Ignore a trailing comma, so that a printed list such as `a, b, c` can be pasted.
                for name in split_list(word.strip_suffix(',').unwrap_or(&word)) {
                    selector.add_name(name)?;
                }
            }
        }
        let values = selector.tests.iter().map(|test| test.wanted.len().max(1));
        let others = selector.patterns.len() + selector.marks.len() + selector.blocks.len();
        for (count, max, what) in [
            (selector.names.len(), NAMES_MAX, "names"),
            (selector.ranges.len(), RANGES_MAX, "host ranges"),
            (others.max(selector.tests.len()), WORDS_MAX, "terms"),
            (values.sum(), NAMES_MAX, "values"),
            (selector.fields.len(), PATHS_MAX, "paths of fields"),
        ] {
            if count > max {
                return Err(format!("the selector has more than {max} {what}"));
            }
        }
        Ok(selector)
    }

    /// Parses the selector of a request.
    ///
    /// # Errors
    /// A term is invalid, or has a field that the caller may not read.
    pub(super) fn of_request(
        text: &str,
        state: &ClusterState,
        reader: FieldReader,
    ) -> Result<Self, AdminError> {
        let selector = Self::parse(text).map_err(AdminError::of_select)?;
        selector
            .check_owners(state)
            .map_err(AdminError::of_select)?;
        for filter in &selector.fields {
            reader.check(&filter.path)?;
        }
        Ok(Self { reader, ..selector })
    }

    /// Returns a warning about a path or an excluded value that no node has.
    ///
    /// # Errors
    /// The same, if the request changes machines. Such a filter can match the whole fleet.
    pub(super) fn check_fields(
        &self,
        state: &ClusterState,
        impact: Impact,
    ) -> Result<Option<String>, AdminError> {
        match field::slip(&self.fields, &self.reader, state) {
            Some(slip) if impact != Impact::Reads => Err(AdminError::of_select(slip)),
            warning => Ok(warning),
        }
    }

    /// Refuses a value of `owner` that fits a conductor, and an `owner=none` that excludes no node.
    /// `owner` used to stand for `conductor`, and a script that means that would select other nodes
    /// than it expects.
    fn check_owners(&self, state: &ClusterState) -> Result<(), String> {
        let owners = self.tests.iter().filter(|test| test.of == FilterKey::Owner);
        for test in owners {
            let mut hosts = state.conductors().values().map(|one| &*one.host);
            if let Some(host) = hosts.find(|host| test.matches(host)) {
                let operator = if test.is_negated { "!=" } else { "=" };
                return Err(format!(
                    "`owner{operator}` selects by project, but its value fits the conductor \
                     {host}; write `conductor{operator}` for a conductor. For a project, give its \
                     whole name; if a conductor has that name too, name the nodes that \
                     `baremetal node list --owner NAME` lists"
                ));
            }
            let wants_none = !test.is_negated && test.wanted.iter().any(|one| one == "none");
            if wants_none && state.nodes().all(|node| node.owner.is_none()) {
                return Err(
                    "no node has an owner, so `owner=none` would match all nodes: leave it \
                            out, or write `conductor=none` for the nodes without a conductor"
                        .to_owned(),
                );
            }
        }
        Ok(())
    }

    /// A key such as `owner` wins against the field of the same name.
    fn add_filter(&mut self, word: &str) -> Result<(), String> {
        let key = word.split(['=', '<', '>']).next().unwrap_or_default();
        let key = key.strip_suffix('!').unwrap_or(key);
        let is_key = KEYS.iter().any(|(name, _)| *name == key);
        match FieldPath::parse(key).filter(|_| !is_key) {
            Some(path) => {
                let condition = word.strip_prefix(key).unwrap_or_default();
                self.fields.push(FieldFilter::parse(path, condition)?);
            }
            None => self.tests.push(NodeFilter::parse(word)?),
        }
        Ok(())
    }

    fn add_name(&mut self, name: &str) -> Result<(), String> {
        let mark = MachineIdent::parse(name);
        if name.is_empty() {
            return Err("a list of names has an empty one".to_owned());
        } else if let Ok(block) = name.parse() {
            self.blocks.push(block);
        } else if mark.is_none()
            && let Some(range) = HostRange::parse(name)?
        {
            self.ranges.push(range);
        } else if name.contains('*') {
            self.patterns.push(name.to_owned());
        } else {
            self.marks.extend(mark);
            self.names.insert(name.to_owned());
        }
        Ok(())
    }

    /// Whether the selector has host ranges or address blocks.
    pub(super) const fn has_groups(&self) -> bool {
        !self.ranges.is_empty() || !self.blocks.is_empty()
    }

    fn has_block_of(&self, node: &NodeRecord) -> bool {
        let address = || bmc_target(node).ok()?.ip();
        let is_in_block = |address| self.blocks.iter().any(|block| block.contains(&address));
        !self.blocks.is_empty() && address().is_some_and(is_in_block)
    }

    /// Returns the terms that each must match at least one node, because a term without a match is
    /// probably a typo. These terms are the names without `*`, and the values of negated free-form
    /// filters, such as `r1` in `rack!=r1`.
    pub(super) fn expected(&self) -> Expected {
        let names = self.names.iter();
        let marks = names
            .clone()
            .filter_map(|name| Some((name.clone(), MachineIdent::parse(name)?)));
        let tests = self
            .tests
            .iter()
            .filter(|test| test.is_negated && test.of.is_free_form());
        let values = tests.flat_map(|test| test.wanted.iter().map(|wanted| (test.of, wanted)));
        // `none` is valid even if no node has it, as in `conductor=none`.
        let values = values.filter(|(_, wanted)| *wanted != "none");
        Expected {
            names: names.cloned().collect(),
            marks: marks.collect(),
            values: values.map(|(of, wanted)| (of, wanted.clone())).collect(),
        }
    }

    /// Returns the patterns that are matched against UUIDs. A pattern is used for UUIDs only if it
    /// matches no node name. Otherwise `db*`, meant for database servers, would also select every
    /// node whose UUID happens to start with `db`, which is one node in 256.
    fn of_uuids(&self, state: &ClusterState) -> &[String] {
        self.of_uuids.get_or_init(|| {
            let may_be = |word: &&String| {
                word.chars()
                    .all(|c| c.is_ascii_hexdigit() || "*-".contains(c))
            };
            let fits_no_name = |word: &&String| {
                let mut names = state.nodes().filter_map(|node| node.name.as_deref());
                !names.any(|name| glob_matches(word, &name.to_lowercase()))
            };
            self.patterns
                .iter()
                .filter(may_be)
                .filter(fits_no_name)
                .cloned()
                .collect()
        })
    }

    /// Whether one of the names fits the node. A pattern needs `digits_min` digits to fit its UUID.
    fn names(&self, state: &ClusterState, node: &NodeRecord, digits_min: usize) -> bool {
        let name = node.name.as_deref().unwrap_or_default().to_lowercase();
        let fits_uuid = |word: &String| {
            word.chars().filter(char::is_ascii_hexdigit).count() >= digits_min
                && glob_matches(word, &node.id.to_string())
        };
        self.names.contains(&name) && !self.means_namesake(state, node)
            || self.patterns.iter().any(|word| glob_matches(word, &name))
            || self.of_uuids(state).iter().any(fits_uuid)
            || self.marks.iter().any(|mark| mark.is_of(state, node))
            || self.ranges.iter().any(|range| range.matches(&name))
            || self.has_block_of(node)
    }

    /// Whether the selector has the exact name of another node, which differs from that of `node`
    /// only in letter case.
    fn means_namesake(&self, state: &ClusterState, node: &NodeRecord) -> bool {
        let name = node.name.as_deref().unwrap_or_default();
        let is_typed = |node: &NodeRecord| {
            node.name
                .as_deref()
                .is_some_and(|name| self.typed.contains(name))
        };
        let namesakes = || index::named(state, &name.to_lowercase()).into_iter();
        !is_typed(node)
            && namesakes()
                .filter_map(|id| state.node(id))
                .any(|one| is_typed(one))
    }

    /// Describes a match by a name or a host range that fits another node too, in another case.
    pub(super) fn ambiguous_case(&self, state: &ClusterState, node: &NodeRecord) -> Option<String> {
        let name = node
            .name
            .as_deref()
            .filter(|name| !self.typed.contains(*name))?;
        let lower = name.to_lowercase();
        let is_listed =
            || self.names.contains(&lower) || self.ranges.iter().any(|range| range.matches(&lower));
        (lower != name && is_listed() && index::named(state, &lower).len() > 1).then(|| {
            format!("`{lower}` is the name of several nodes in different letter case, such as {name}; type the exact name")
        })
    }

    /// Whether the selector matches this node.
    pub(super) fn matches(&self, state: &ClusterState, node: &NodeRecord, now: WallMs) -> bool {
        let has_no_names = self.names.is_empty() && self.patterns.is_empty() && !self.has_groups();
        (has_no_names || self.names(state, node, 0))
            && self.tests.iter().all(|test| test.fits(state, node, now))
            && self.fits_fields(state, node)
    }

    fn fits_fields(&self, state: &ClusterState, node: &NodeRecord) -> bool {
        let mut filters = self.fields.iter();
        filters.all(|filter| filter.fits(&self.reader, state, node))
    }

    /// Warns of a pattern or a host range that matches nothing, which other names would hide.
    pub(super) fn unused_term(&self, state: &ClusterState) -> Option<String> {
        let count = self.patterns.len() + self.ranges.len();
        if count == 0 || count + self.names.len() < 2 {
            return None;
        }
        let names = Vec::from_iter(state.nodes().map(|node| node.label().to_lowercase()));
        let mut patterns = self.patterns.iter();
        if let Some(word) = patterns.find(|word| !names.iter().any(|name| glob_matches(word, name)))
        {
            return Some(format!("`{word}` matches no name"));
        }
        let mut ranges = self.ranges.iter();
        let are_used = ranges.all(|range| names.iter().any(|name| range.matches(name)));
        (!are_used).then(|| "a host range matches no name; leading zeros count".to_owned())
    }

    /// Describes the match of a named node that only a few digits of its UUID have caused.
    pub(super) fn chance_match(&self, state: &ClusterState, node: &NodeRecord) -> Option<String> {
        let (name, id) = (node.name.as_deref()?, node.id);
        let pattern = self
            .of_uuids(state)
            .iter()
            .find(|word| glob_matches(word, &id.to_string()))?;
        (!self.names(state, node, UUID_DIGITS_MIN)).then(|| {
            format!(
                "`{pattern}` matches no name, but by chance the UUID of {name}; to select by UUID, \
                 give at least {UUID_DIGITS_MIN} of its digits"
            )
        })
    }
}

impl NodeFilter {
    fn parse(word: &str) -> Result<Self, String> {
        if let Some((is_older, span)) = ["age>", "age<"]
            .iter()
            .find_map(|start| Some((*start == "age>", word.strip_prefix(start)?)))
        {
            let span = baton_model::duration::parse(span)?;
            return Ok(Self {
                of: FilterKey::Age(span),
                wanted: Vec::new(),
                ranges: Vec::new(),
                is_negated: !is_older,
            });
        }
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        let (key, is_negated) = key
            .strip_suffix('!')
            .map_or((key, false), |key| (key, true));
        let known = KEYS.iter().find(|(name, _)| *name == key);
        let (_, of) = *known.ok_or_else(|| {
            let names = KEYS.into_iter().map(|(name, _)| name).chain(Fact::names());
            let names = Vec::from_iter(names).join(", ");
            format!(
                "unknown filter '{key}'; use a name, age>10m, the path of a field such as \
                 extra/asset, or one of {names}"
            )
        })?;
        let value = value.to_lowercase();
        let (mut wanted, mut ranges) = (Vec::new(), Vec::new());
        if of.has_ranges() {
            for one in split_list(&value) {
                ranges.extend(HostRange::parse(one)?);
                wanted.push(one.to_owned());
            }
        } else {
            wanted.extend(value.split(',').map(str::to_owned));
        }
        if of == FilterKey::Find
            && (wanted.len() > WORDS_MAX || wanted.iter().any(String::is_empty))
        {
            return Err("`find=` needs a text to search for, or a few with commas".to_owned());
        }
        let values = of.values();
        let wrong = wanted.iter().find(|wanted| {
            !values.is_empty() && !values.iter().any(|value| glob_matches(wanted, value))
        });
        if let Some(wrong) = wrong {
            let values = values.join(", ");
            return Err(format!("invalid {key} '{wrong}'; use one of {values}"));
        }
        // With an empty shell variable, `image!=` would select the finished machines too.
        if of == FilterKey::Image && wanted.iter().any(String::is_empty) {
            return Err("`image=` needs a file name, a URL, a checksum or `none`".to_owned());
        } else if of == FilterKey::Claim && wanted.iter().any(String::is_empty) {
            return Err("`claim=` needs a name or `none`".to_owned());
        }
        Ok(Self {
            of,
            wanted,
            ranges,
            is_negated,
        })
    }

    fn fits(&self, state: &ClusterState, node: &NodeRecord, now: WallMs) -> bool {
        if let FilterKey::Age(span) = self.of {
            return (age(node, now) > span) != self.is_negated;
        }
        if self.of == FilterKey::Find {
            let mut wanted = self.wanted.iter();
            return wanted.any(|text| search::finds(text, state, node)) != self.is_negated;
        }
        if self.of == FilterKey::Image {
            return image::fits(&self.wanted, node) != self.is_negated;
        }
        if self.of == FilterKey::Protection {
            let all = node.protections();
            let has_one = all.iter().any(|one| self.matches(one.kind.as_str()));
            return (has_one || all.is_empty() && self.matches("none")) != self.is_negated;
        }
        self.matches(&self.of.value(state, node)) != self.is_negated
    }

    fn matches(&self, has: &str) -> bool {
        let has = has.to_lowercase();
        self.wanted.iter().any(|wanted| glob_matches(wanted, &has))
            || self.ranges.iter().any(|range| range.matches(&has))
    }
}

/// The names and values of a selector that no node has matched so far. See [`Matcher::expected`].
pub(super) struct Expected {
    names: HashSet<String>,
    /// The names that could also be a MAC address, a BMC address or a UUID prefix.
    marks: Vec<(String, MachineIdent)>,
    values: Vec<(FilterKey, String)>,
}

impl Expected {
    /// Removes the names and values that this node matches from those that are still expected.
    pub(super) fn observe(&mut self, state: &ClusterState, node: &NodeRecord) {
        if !self.names.is_empty() {
            let name = node.name.as_deref().unwrap_or_default().to_lowercase();
            self.names.remove(&name);
            self.names.remove(&node.id.to_string());
        }
        self.marks.retain(|(name, mark)| {
            if mark.is_of(state, node) {
                self.names.remove(name);
            }
            self.names.contains(name)
        });
        self.values.retain(|(of, wanted)| {
            let has = of.value(state, node).to_lowercase();
            let range = HostRange::parse(wanted).ok().flatten();
            !glob_matches(wanted, &has) && !range.is_some_and(|range| range.matches(&has))
        });
    }

    /// Stops expecting the names that no node had, and returns a warning about them.
    pub(super) fn skip_names(&mut self) -> Option<String> {
        let names = std::mem::take(&mut self.names);
        let (first, count) = (names.iter().min()?, names.len());
        Some(format!(
            "skipped names that no node has: {count}, such as '{first}'"
        ))
    }

    /// Returns an error message for a name or value that no node had.
    pub(super) fn missing(self) -> Option<String> {
        let name = self.names.into_iter().min();
        let name = name.map(|name| {
            if name == "age" {
                return "there is no node 'age'; in a shell, quote a filter such as 'age>1h'".to_owned();
            }
            format!("there is no node '{name}'; `find={name}` searches names, addresses and hardware, `{name}*` matches names with this prefix, `rack={name}` a rack")
        });
        let value = self.values.into_iter().next();
        name.or_else(|| value.map(|(of, value)| format!("no node has the {} '{value}'", of.key())))
    }
}

/// Returns how long the node has been in its provision state.
fn age(node: &NodeRecord, now: WallMs) -> Duration {
    let since = node.provision_updated_at.unwrap_or(node.created_at);
    Duration::from_millis(now.0.saturating_sub(since.0))
}

/// Whether a text fits a pattern, in which `*` is any text.
fn glob_matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let Some(mut text) = text.strip_prefix(start) else {
        return false;
    };
    let mut parts: Vec<&str> = rest.split('*').collect();
    let end = parts.pop().unwrap_or_default();
    for part in parts {
        let Some(at) = text.find(part) else {
            return false;
        };
        text = text.get(at + part.len()..).unwrap_or_default();
    }
    text.ends_with(end)
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::NodeId;
    use baton_model::json::Json;
    use baton_model::node::power::PowerState;
    use uuid::Uuid;

    #[test]
    fn a_node_fits_each_word_or_is_not_meant() {
        let mut node = NodeRecord::new(NodeId(Uuid::from_u128(7)), "ipmi".into(), WallMs(0));
        node.name = Some("rack1-07".into());
        node.provision_state = ProvisionState::DeployFailed;
        node.power_state = Some(PowerState::On);
        node.conductor_group = "r1".into();
        node.last_error = Some("The disk is too small".into());
        node.interfaces.power = "ipmitool".into();
        node.driver_info = Json::parse("{\"ipmi_address\": \"10.3.4.17\"}").expect("JSON");
        let fits = |text: &str| {
            let selector = Matcher::parse(text).expect(text);
            selector.matches(&crate::empty_state(), &node, WallMs(600_000))
        };
        for text in [
            "",
            "rack1-07",
            "RACK1-* other",
            "*-07",
            "r*1*7",
            "00000000-0000-0000-0000-000000000007",
            "00000000",
            "10.3.4.17",
            "10.3.4.0/24",
            "rack=10.3.4.0/24 held=none",
            "rack[1-2]-[01-40]",
            "other,rack1-[05,07]",
            "other, rack1-07",
            "group=r[1,3],x",
            "state=deploy-failed",
            "state=active,*failed power=on",
            "power!=off group=r1 driver=ipmi",
            "fault=none maintenance=no locked=no owner=none conductor=none class=none",
            "error=*disk*",
            "age>5m age<1h",
        ] {
            assert!(fits(text), "{text}");
        }
        for text in [
            "rack1",
            "0000000",
            "10.3.4.1",
            "10.3.5.0/24",
            "rack1-[08-40]",
            "group!=r[1-3]",
            "rack2-*",
            "state=active",
            "rack1-* power=off",
            "age>1h",
            "group!=r1",
        ] {
            assert!(!fits(text), "{text}");
        }
        for text in [
            "colour=red",
            "rack[1-",
            ",",
            "image!=",
            "state=activ",
            "power!=of",
            "age>soon",
            "age>10",
            &"x* ".repeat(2001),
        ] {
            assert!(Matcher::parse(text).is_err(), "{text}");
        }
    }
}
