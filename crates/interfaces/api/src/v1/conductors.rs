//! `/v1/conductors`: a read-only list of the members of the cluster.

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::resource::field::Field;
use crate::resource::item::Item;
use crate::resource::table::{Detail, Resource, actions, no_check};
use baton_model::state::{ClusterState, ConductorRecord, ConductorStatus};

/// A conductor as clients see it.
pub(crate) struct Conductor {
    serial: u64,
    record: ConductorRecord,
}

type Row = Field<Conductor>;

pub(crate) static CONDUCTORS: Resource<Conductor> = Resource {
    path: "conductors",
    word: "conductor",
    source: (),
    fields: &[
        Row::own("hostname", 49, |o, c, _| o.str(&c.record.host)),
        Row::own("conductor_group", 49, |o, c, _| o.str(&c.record.group)),
        Row::own("alive", 49, |o, c, _| {
            o.bool(c.record.status != ConductorStatus::Down)
        })
        .unsortable(),
        Row::own("created_at", 49, |o, c, _| {
            o.opt_time(Some(c.record.created_at))
        }),
        Row::own("updated_at", 49, |o, c, _| {
            o.opt_time(Some(c.record.updated_at))
        }),
        Row::own("drivers", 49, |o, c, _| o.strs(&c.record.drivers)).unsortable(),
        Row::own("links", 49, |o, c, render| {
            render.links(o, &c.record.host, "")
        })
        .unsortable(),
    ],
    summary: &["hostname", "conductor_group", "alive"],
    detail: Detail::Always,
    filters: &[],
    check: no_check,
    actions: actions!("conductor", "get"),
};

impl Item for Conductor {
    type Record = ConductorRecord;
    type Source = ();
    type Draft = ();

    const MARKED_BY_UUID: bool = false;

    fn records<'a>(
        state: &'a ClusterState,
        (): &'a (),
        after: Option<u64>,
    ) -> impl Iterator<Item = (u64, &'a ConductorRecord)> {
        let all = state.conductors().iter().map(|(id, record)| (id.0, record));
        all.filter(move |(id, _)| after.is_none_or(|after| *id > after))
    }

    fn record(&self) -> &ConductorRecord {
        &self.record
    }

    fn of(_: &ClusterState, serial: u64, record: &ConductorRecord) -> Self {
        Self {
            serial,
            record: record.clone(),
        }
    }

    fn find(state: &ClusterState, (): &(), _: &Call, ident: &str) -> Result<Self, ApiError> {
        let found = state.conductor_named(ident);
        let (id, record) = found
            .ok_or_else(|| ApiError::not_found(format!("Conductor {ident} could not be found.")))?;
        Ok(Self::of(state, id.0, record))
    }

    fn serial(&self) -> u64 {
        self.serial
    }

    fn ident(&self) -> String {
        self.record.host.to_string()
    }

    fn kept(&self, _: &str) -> Option<&str> {
        None
    }
}
