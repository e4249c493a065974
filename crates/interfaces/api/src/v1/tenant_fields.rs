//! Tests that `docs/reference/tenant-fields.md` has an entry for each field that a Keystone project
//! (a tenant) can write.

use super::allocations::ALLOCATIONS;
use super::nodes::fields::NODES;
use super::volume::{CONNECTORS, TARGETS};
use super::{chassis, deploy_templates, inspection_rules, portgroups, ports, runbooks};
use crate::http::identity::{Identity, Person};
use crate::http::policy::{Access, Policy, ResourceOwnership};
use crate::resource::item::Editable;
use crate::resource::table::Resource;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// A resource and one of its fields.
type Entry = (String, String);

/// Returns the fields that a user can write who has every role in the project that owns the item.
fn writable<T: Editable>(resource: &'static Resource<T>) -> Vec<Entry> {
    let caller = Identity::Person(Arc::new(Person {
        user_id: Some("user".into()),
        project_id: Some("red".into()),
        project_name: Some("red".into()),
        project_domain_id: Some("default".into()),
        roles: ["admin", "manager", "member", "reader"]
            .map(Into::into)
            .into(),
        ..Person::default()
    }));
    let may = |action, field: &str| {
        let Ok(access) = Access::new(&Policy::default(), &caller, action) else {
            return false;
        };
        let own = || ResourceOwnership::made_by(Some("red"));
        // A new item always gets the caller's project as its `owner`, so setting that field at
        // creation needs no extra permission.
        let is_own = field == "owner" && action == resource.actions.create;
        let guard = T::guard(&resource.source, field).filter(|_| !is_own);
        guard.is_none_or(|guard| access.check_also(guard, own).is_ok())
    };
    let fields = resource.fields.iter().filter(|field| {
        field.create && may(resource.actions.create, field.name)
            || field.patch && may(resource.actions.update, field.name)
    });
    fields
        .map(|field| (resource.word.to_owned(), field.name.to_owned()))
        .collect()
}

/// The cells of each table row of a reference page.
fn rows(page: &str) -> Vec<Vec<String>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference");
    let text = std::fs::read_to_string(folder.join(page)).expect(page);
    let rows = text.lines().filter_map(|line| line.strip_prefix('|'));
    rows.map(|row| row.split('|').map(|cell| cell.trim().to_owned()).collect())
        .collect()
}

/// The words of a cell that are in backticks.
fn names(cell: &str) -> impl Iterator<Item = String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned)
}

#[test]
fn each_field_that_a_project_can_write_has_a_reason_why_it_is_safe() {
    let tables = [
        writable(&NODES),
        writable(&ports::PORTS),
        writable(&portgroups::PORTGROUPS),
        writable(&chassis::CHASSIS),
        writable(&CONNECTORS),
        writable(&TARGETS),
        writable(&ALLOCATIONS),
        writable(&deploy_templates::TEMPLATES),
        writable(&runbooks::RUNBOOKS),
        writable(&inspection_rules::RULES),
    ];
    let mut fields: BTreeSet<Entry> = tables.into_iter().flatten().collect();
    // Adds the keys of `driver_info`. `driver-info.md` lists them all, because it is generated from
    // the drivers' tables.
    for row in rows("driver-info.md") {
        fields.extend(names(&row[0]).map(|key| ("driver_info".to_owned(), key)));
    }
    let mut explained = BTreeSet::new();
    // The rows for `instance_info` are skipped, because the code has no list of its keys to compare
    // them with.
    for row in rows("tenant-fields.md") {
        if row[0] != "instance_info" && !row[2].is_empty() {
            explained.extend(names(&row[1]).map(|field| (row[0].clone(), field)));
        }
    }
    let missing = Vec::from_iter(fields.difference(&explained));
    assert!(
        missing.is_empty(),
        "say in docs/reference/tenant-fields.md why it is safe that a project writes {missing:?}"
    );
    let outdated = Vec::from_iter(explained.difference(&fields));
    assert!(outdated.is_empty(), "no project can write {outdated:?}");
}
