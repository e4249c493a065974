//! The filters of lists.

use super::item::Item;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::query::parse_flag;
use axum::http::StatusCode;
use baton_model::state::ClusterState;

type Test<T> = Box<dyn Fn(&ClusterState, &<T as Item>::Record) -> bool + Send + Sync>;

/// The active filters of a list request.
pub(crate) struct FilterSet<T: Item> {
    /// The records to scan.
    pub(crate) source: T::Source,
    /// The complete result, if a filter has determined it. All other filters are then ignored.
    pub(crate) only: Option<Vec<T>>,
    tests: Vec<Test<T>>,
}

/// A filter parameter of a request, with its value.
pub(crate) struct FilterParam<'a> {
    pub(crate) state: &'a ClusterState,
    pub(crate) call: &'a Call,
    pub(crate) key: &'static str,
    pub(crate) value: &'a str,
}

impl<'a> FilterParam<'a> {
    /// Returns the values of a filter that takes a list.
    pub(crate) fn list(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.call.query.list(self.key)
    }
}

/// A query parameter that filters.
pub(crate) struct Filter<T: Item> {
    /// The name of the query parameter.
    pub(crate) key: &'static str,
    since: u16,
    /// The default value. If `None`, an absent filter matches everything.
    otherwise: Option<&'static str>,
    /// A request is allowed to have at most one of the filters that have this flag.
    alone: bool,
    read: fn(&mut FilterSet<T>, &FilterParam<'_>) -> Result<(), ApiError>,
}

impl<T: Item> Filter<T> {
    pub(crate) const fn new(
        key: &'static str,
        since: u16,
        read: fn(&mut FilterSet<T>, &FilterParam<'_>) -> Result<(), ApiError>,
    ) -> Self {
        Self {
            key,
            since,
            otherwise: None,
            alone: false,
            read,
        }
    }

    pub(crate) const fn otherwise(mut self, value: &'static str) -> Self {
        self.otherwise = Some(value);
        self
    }

    pub(crate) const fn alone(mut self) -> Self {
        self.alone = true;
        self
    }
}

impl<T: Item> FilterSet<T> {
    /// Creates a set without filters, which matches every record.
    pub(crate) const fn all(source: T::Source) -> Self {
        Self {
            source,
            only: None,
            tests: Vec::new(),
        }
    }

    /// Reads the filters that the query gives.
    pub(crate) fn read(
        &mut self,
        state: &ClusterState,
        call: &Call,
        filters: &[Filter<T>],
    ) -> Result<(), ApiError> {
        let mut alone = 0;
        for filter in filters {
            let given = call.query.get(filter.key);
            if given.is_some() {
                call.require_version(filter.since)?;
                alone += u32::from(filter.alone);
            }
            if let Some(value) = given.or(filter.otherwise) {
                let key = filter.key;
                let param = FilterParam {
                    state,
                    call,
                    key,
                    value,
                };
                (filter.read)(self, &param)?;
            }
        }
        if alone > 1 {
            let text = "Operation not permitted.";
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
        Ok(())
    }

    /// Adds a predicate that records must satisfy.
    pub(crate) fn test<F>(&mut self, test: F)
    where
        F: Fn(&ClusterState, &T::Record) -> bool + Send + Sync + 'static,
    {
        self.tests.push(Box::new(test));
    }

    /// Adds a filter that compares a string field with the parameter.
    pub(crate) fn text(
        &mut self,
        param: &FilterParam<'_>,
        of: fn(&T::Record) -> Option<&str>,
    ) -> Result<(), ApiError> {
        let wanted = param.value.to_owned();
        self.test(move |_, record| of(record) == Some(&*wanted));
        Ok(())
    }

    /// Adds a filter that compares a boolean field with the parameter.
    pub(crate) fn flag(
        &mut self,
        param: &FilterParam<'_>,
        of: fn(&T::Record) -> bool,
    ) -> Result<(), ApiError> {
        let wanted = parse_flag(param.key, param.value)?;
        self.test(move |_, record| of(record) == wanted);
        Ok(())
    }

    /// Whether a record matches all filters.
    pub(crate) fn passes(&self, state: &ClusterState, record: &T::Record) -> bool {
        self.tests.iter().all(|test| test(state, record))
    }
}
