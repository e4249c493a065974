//! Selection of fields, and rendering of documents with these fields.

use super::field::{Field, RenderContext, Show};
use super::item::Item;
use super::page::Page;
use super::table::{Detail, Resource};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::out::Out;

/// Initial buffer capacity per item.
const ITEM_BYTES: usize = 512;

/// The fields of a document.
pub(crate) struct Selection<T: Item> {
    path: &'static str,
    fields: Vec<&'static Field<T>>,
    brief: bool,
}

impl<T: Item> Selection<T> {
    /// Selects all fields of the client's version.
    pub(crate) fn full(call: &Call, resource: &'static Resource<T>) -> Self {
        let shown = |field: &&Field<T>| call.version.has(field.since) && field.show != Show::Never;
        Self {
            path: resource.path,
            fields: resource.fields.iter().filter(shown).collect(),
            brief: false,
        }
    }

    /// Selects the named fields that exist in the client's version.
    pub(crate) fn only(call: &Call, resource: &'static Resource<T>, names: &[&str]) -> Self {
        let mut selection = Self::full(call, resource);
        selection.fields.retain(|field| names.contains(&field.name));
        selection
    }

    /// Selects the fields in `fields=`; `None` if that parameter is absent.
    pub(crate) fn requested(
        call: &Call,
        resource: &'static Resource<T>,
    ) -> Result<Option<Self>, ApiError> {
        if call.query.get("fields").is_none() {
            return Ok(None);
        }
        call.require_version(8)?;
        let mut fields: Vec<&'static Field<T>> = Vec::new();
        let (mut unknown, mut too_new) = (Vec::new(), false);
        for name in call.query.list("fields") {
            let name = name.to_ascii_lowercase();
            match resource
                .field(&name)
                .filter(|field| field.show == Show::Selectable)
            {
                Some(field) if !call.version.has(field.since) => too_new = true,
                Some(field) if fields.iter().all(|known| known.name != name) => fields.push(field),
                Some(_) => {}
                None if name.is_empty() => {}
                None => unknown.push(name),
            }
        }
        if !unknown.is_empty() {
            unknown.sort_unstable();
            unknown.dedup();
            return Err(ApiError::invalid_fields(&unknown.join(", ")));
        }
        if too_new {
            return Err(ApiError::not_acceptable());
        }
        if !fields.iter().any(|field| field.name == "links") {
            fields.extend(resource.field("links"));
        }
        Ok(Some(Self {
            path: resource.path,
            fields,
            brief: false,
        }))
    }

    /// Selects the fields for a `GET` of one item.
    pub(crate) fn of_one(call: &Call, resource: &'static Resource<T>) -> Result<Self, ApiError> {
        call.query.only(&["fields"])?;
        let asked = Self::requested(call, resource)?;
        Ok(asked.unwrap_or_else(|| Self::full(call, resource)))
    }

    /// Selects the fields for a list path without `/detail`: the requested fields, all fields, or
    /// the summary.
    pub(crate) fn of_list(call: &Call, resource: &'static Resource<T>) -> Result<Self, ApiError> {
        let detail = match call.query.get("detail") {
            Some(text) if resource.detail == Detail::Gated && !call.version.has(43) => {
                return Err(ApiError::bad(format!(
                    "Invalid query parameter ?detail={text} received."
                )));
            }
            _ => call.query.flag("detail")?.unwrap_or(false),
        };
        match Self::requested(call, resource)? {
            Some(_) if detail => Err(ApiError::bad(
                "Can not specify ?detail=True and fields in the same request.",
            )),
            Some(asked) => Ok(asked),
            None if detail || resource.summary.is_empty() => Ok(Self::full(call, resource)),
            None => {
                let mut summary = Self::only(call, resource, resource.summary);
                summary.fields.extend(resource.field("links"));
                summary.brief = true;
                Ok(summary)
            }
        }
    }

    /// Renders one item.
    pub(crate) fn document(&self, call: &Call, item: &T) -> Vec<u8> {
        let mut out = Out::with_capacity(8 * ITEM_BYTES);
        self.write(&mut out, call, item);
        out.into_bytes()
    }

    /// Renders a list. If the page is full, by its number of items or by its size, the list has a
    /// link to the next page.
    pub(crate) fn list(&self, call: &Call, items: &[T], page: Option<&Page>) -> Vec<u8> {
        let key = self.path.rsplit('/').next().unwrap_or_default();
        let mut next = None;
        let mut out = Out::with_capacity(items.len() * ITEM_BYTES + 64);
        out.raw("{\"").raw(key).raw("\":[");
        for (at, item) in items.iter().enumerate() {
            if at > 0 {
                out.raw(",");
            }
            self.write(&mut out, call, item);
            if let Some(page) = page.filter(|page| page.is_full(at + 1, out.len())) {
                next = Some(page.next(call, &item.ident()));
                break;
            }
        }
        out.raw("]");
        if let Some(next) = next {
            out.raw(",\"next\":").str(&next);
        }
        out.raw("}");
        out.into_bytes()
    }

    fn write(&self, out: &mut Out, call: &Call, item: &T) {
        let render = RenderContext {
            version: call.version,
            base: &call.base,
            path: self.path,
            access: Some(&call.access),
            brief: self.brief,
        };
        let is_kept_from = call.access.has_restricted_fields();
        for (at, field) in self.fields.iter().enumerate() {
            out.raw(if at == 0 { "{\"" } else { ",\"" });
            out.raw(field.name).raw("\":");
            let withheld = is_kept_from.then(|| item.withheld(field.name, &call.access));
            match withheld.flatten() {
                Some(instead) => {
                    out.raw(instead);
                }
                None => field.write(out, item, &render),
            }
        }
        out.raw("}");
    }
}
