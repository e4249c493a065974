//! The hosts and groups of an inventory, and the precedence of their variables.

use crate::address::{Cause, is_digits};
use crate::entry::Object;
use crate::list::ROWS_MAX;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Ranges and inherited variables multiply a small file. This is about 20 variables for each of
/// [`ROWS_MAX`] hosts.
const COPIED_BYTES_MAX: usize = 256 << 20;

/// The memory of a name or a value, besides its text.
const ITEM_BYTES: usize = 96;

/// Real inventories have a few levels of groups.
const DEPTH_MAX: usize = 32;

/// The longest name of a node. It also bounds the recursion over ranges.
const PATTERN_BYTES_MAX: usize = 255;

const TOO_LARGE: Cause = "the inventory has too many hosts, groups or variables: split it";
const NO_RANGE: Cause = "not a range of hosts such as n[01:20] or n[a:f]";

#[derive(Default)]
pub(super) struct Host {
    pub(super) name: String,
    /// The first line that names it, in an INI file.
    pub(super) line: Option<usize>,
    pub(super) variables: Object,
    groups: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Groups {
    hosts: Vec<Host>,
    /// The position in `hosts` for each name.
    positions: BTreeMap<String, usize>,
    parents: BTreeMap<String, BTreeSet<String>>,
    variables: BTreeMap<String, Object>,
    budget: Budget,
}

#[derive(Default)]
struct Budget(usize);

impl Budget {
    fn charge(&mut self, bytes: usize) -> Result<(), Cause> {
        self.0 += ITEM_BYTES + bytes;
        (self.0 <= COPIED_BYTES_MAX).then_some(()).ok_or(TOO_LARGE)
    }

    fn copy(&mut self, from: &Object, to: &mut Object) -> Result<(), Cause> {
        for (key, value) in from {
            self.charge(key.len() + size(value))?;
            to.insert(key.clone(), value.clone());
        }
        Ok(())
    }
}

fn size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(all) => all.iter().map(|one| ITEM_BYTES + size(one)).sum(),
        Value::Object(all) => {
            let sizes = all
                .iter()
                .map(|(key, one)| ITEM_BYTES + key.len() + size(one));
            crate::tree::MAP_BYTES + sizes.sum::<usize>()
        }
        _ => 0,
    }
}

impl Groups {
    pub(super) fn add_variables(&mut self, group: &str, variables: Object) {
        self.variables
            .entry(group.to_owned())
            .or_default()
            .extend(variables);
    }

    pub(super) fn add_child(&mut self, group: &str, child: &str) -> Result<(), Cause> {
        if group != "all" {
            self.parents
                .entry(child.to_owned())
                .or_default()
                .insert(group.to_owned());
        }
        self.budget.charge(crate::tree::MAP_BYTES + group.len())
    }

    /// `pattern` is a name, which may have ranges and the port of SSH.
    pub(super) fn add_hosts(
        &mut self,
        group: &str,
        pattern: &str,
        line: Option<usize>,
        variables: &Object,
    ) -> Result<(), Cause> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err("the name of a host is longer than 255 bytes");
        }
        self.budget.charge(group.len())?;
        if let Some((head, rest)) = pattern.split_once('[')
            && let Some((inner, tail)) = rest.split_once(']')
            && inner.parse::<std::net::Ipv6Addr>().is_err()
        {
            for item in range(inner).ok_or(NO_RANGE)? {
                self.add_hosts(group, &format!("{head}{item}{tail}"), line, variables)?;
            }
            return Ok(());
        }
        let with_port = pattern.split_once(':').filter(|(_, port)| is_digits(port));
        let name = with_port.map_or(pattern, |(name, _)| name);
        let at = *self
            .positions
            .entry(name.to_owned())
            .or_insert(self.hosts.len());
        if at == ROWS_MAX {
            return Err(TOO_LARGE);
        }
        if at == self.hosts.len() {
            self.hosts.push(Host {
                name: name.to_owned(),
                line,
                ..Host::default()
            });
        }
        if !matches!(group, "all" | "ungrouped") {
            self.hosts[at].groups.insert(group.to_owned());
        }
        self.budget.copy(variables, &mut self.hosts[at].variables)
    }

    /// Returns the hosts with the variables that they inherit. As in Ansible, the host overrides
    /// its groups, which are ordered by depth, `ansible_group_priority` and name.
    pub(super) fn resolve(mut self) -> Result<Vec<Host>, Cause> {
        let mut hosts = std::mem::take(&mut self.hosts);
        for host in &mut hosts {
            if host.groups.is_empty() {
                host.groups.insert("ungrouped".to_owned());
            }
            let mut depths = BTreeMap::from([("all".to_owned(), 0)]);
            for group in &host.groups {
                depth(
                    group,
                    &self.parents,
                    DEPTH_MAX,
                    &mut depths,
                    &mut self.budget,
                )?;
            }
            let mut layers: Vec<_> = depths
                .iter()
                .filter_map(|(name, depth)| Some((*depth, self.variables.get(name)?)))
                .collect();
            layers.sort_by_key(|(depth, variables)| (*depth, priority(variables).unwrap_or(1)));
            let own = std::mem::take(&mut host.variables);
            for (_, variables) in layers {
                self.budget.copy(variables, &mut host.variables)?;
            }
            host.variables.extend(own);
            host.variables.remove("ansible_group_priority");
        }
        Ok(hosts)
    }
}

fn priority(variables: &Object) -> Option<i64> {
    let value = variables.get("ansible_group_priority")?;
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

/// Returns the length of the longest path from `all`, and adds it to `known` for this group and its
/// ancestors.
fn depth(
    group: &str,
    parents: &BTreeMap<String, BTreeSet<String>>,
    levels_left: usize,
    known: &mut BTreeMap<String, usize>,
    budget: &mut Budget,
) -> Result<usize, Cause> {
    budget.charge(group.len())?;
    if let Some(found) = known.get(group) {
        return Ok(*found);
    }
    let left = levels_left
        .checked_sub(1)
        .ok_or("groups contain each other, or have more than 32 levels")?;
    let mut own = 1_usize;
    for parent in parents.get(group).into_iter().flatten() {
        own = own.max(1 + depth(parent, parents, left, known, budget)?);
    }
    known.insert(group.to_owned(), own);
    Ok(own)
}

/// Expands `first:last` or `first:last:step`.
fn range(text: &str) -> Option<Box<dyn Iterator<Item = String>>> {
    let (first, rest) = text.split_once(':')?;
    let (last, step) = rest.split_once(':').unwrap_or((rest, "1"));
    let step = step.parse::<usize>().ok().filter(|step| *step > 0)?;
    if let (&[from @ b'a'..=b'z'], &[to @ b'a'..=b'z'])
    | (&[from @ b'A'..=b'Z'], &[to @ b'A'..=b'Z']) = (first.as_bytes(), last.as_bytes())
        && from <= to
    {
        return Some(Box::new(
            (from..=to)
                .step_by(step)
                .map(|letter| char::from(letter).to_string()),
        ));
    }
    let from = format!("0{first}").parse::<u32>().ok()?;
    // No host name is longer, and `format!` panics at a large width.
    let width = usize::from(u8::try_from(first.len()).ok()?);
    let to = last.parse::<u32>().ok().filter(|to| *to >= from)?;
    Some(Box::new(
        (from..=to)
            .step_by(step)
            .map(move |number| format!("{number:0width$}")),
    ))
}
