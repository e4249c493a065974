//! The declaration of one field of a resource.

use super::form::Form;
use super::item::{Editable, Item};
use crate::http::out::Out;
use crate::http::policy::Access;
use crate::http::version::{MAX, Version};
use baton_model::mask::{Audience, unmask};
use serde_json::Value;
use uuid::Uuid;

/// The context for rendering a document: the client's version, links and permissions.
#[derive(Clone, Copy)]
pub(crate) struct RenderContext<'a> {
    /// The client's version.
    pub(crate) version: Version,
    /// Base of links.
    pub(crate) base: &'a str,
    /// The resource's path below `/v1`.
    pub(crate) path: &'a str,
    /// The caller's permissions. `None` for internal use, where no secret is masked.
    pub(crate) access: Option<&'a Access>,
    /// Whether the document is an item of a list that shows only the summary fields.
    pub(crate) brief: bool,
}

impl RenderContext<'_> {
    /// For internal use: nothing is masked.
    const PLAIN: Self = Self {
        version: Version(MAX),
        base: "",
        path: "",
        access: None,
        brief: false,
    };

    /// Writes the `self` and `bookmark` links of an item. `below` is appended to the item's path,
    /// to link to a sub-resource.
    pub(crate) fn links<'o>(&self, out: &'o mut Out, ident: &str, below: &str) -> &'o mut Out {
        for (begin, version, rel) in [("[", "/v1/", "self"), (",", "/", "bookmark")] {
            out.raw(begin)
                .raw("{\"href\":\"")
                .raw(self.base)
                .raw(version);
            out.raw(self.path).raw("/").raw(ident).raw(below);
            out.raw("\",\"rel\":\"").raw(rel).raw("\"}");
        }
        out.raw("]")
    }

    /// Like `links`, for an item identified by UUID.
    pub(crate) fn uuid_links<'o>(&self, out: &'o mut Out, id: Uuid, below: &str) -> &'o mut Out {
        let mut buffer = Uuid::encode_buffer();
        self.links(out, id.hyphenated().encode_lower(&mut buffer), below)
    }
}

/// Which JSON responses (documents) show a field. A full document is one with all fields. The field
/// `links` is in every document.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Show {
    /// Full documents, and documents that request the field with `fields=`.
    Selectable,
    /// Full documents only.
    Full,
    /// No document: the field is input only.
    Never,
}

/// Writes a value.
type Write<T> = for<'a> fn(&'a mut Out, &T, &RenderContext<'_>) -> &'a mut Out;
/// Stores a validated value in a draft, which is a new or changed item that is not committed yet.
/// Null unsets the field.
type Set<T> = fn(&mut <T as Item>::Draft, Value);
/// Whether a caller is allowed to change the field.
type IsAuthor<T> = fn(&T, &Access) -> bool;

/// One field of a resource: its name, microversion, validation, rendering and storage.
pub(crate) struct Field<T: Item> {
    /// Its name on the wire.
    pub(crate) name: &'static str,
    /// The first minor version that has it.
    pub(crate) since: u16,
    /// The values that the field accepts.
    pub(crate) form: Form,
    /// Its value when nothing was given, as JSON.
    pub(crate) default: &'static str,
    /// Which documents show it.
    pub(crate) show: Show,
    /// May be named in `sort_key=`.
    pub(crate) sortable: bool,
    /// May be given when an item is created.
    pub(crate) create: bool,
    /// May be the root of a PATCH path.
    pub(crate) patch: bool,
    /// Must be given when an item is created, and cannot be removed.
    pub(crate) required: bool,
    /// If set, secrets in the value are masked. The function tells whether the caller is allowed to
    /// write the field; such a caller sees more of the value.
    secrets: Option<IsAuthor<T>>,
    /// Renders the value as JSON. If `None`, the value is copied from the record's JSON map.
    write: Option<Write<T>>,
    /// `None`: the value is stored in the record's JSON map.
    set: Option<Set<T>>,
}

impl<T: Item> Field<T> {
    /// Declares a field that baton stores for its users but does not interpret. The value is kept
    /// in the record's JSON map. The field is read-only unless a builder method such as `settable`
    /// is called on the result.
    pub(crate) const fn kept(name: &'static str, since: u16, form: Form) -> Self {
        Self {
            name,
            since,
            form,
            default: "null",
            show: Show::Selectable,
            sortable: true,
            create: false,
            patch: false,
            required: false,
            secrets: None,
            write: None,
            set: None,
        }
    }

    /// Declares a field with a custom writer.
    pub(crate) const fn own(name: &'static str, since: u16, write: Write<T>) -> Self {
        Self::kept(name, since, Form::ReadOnly).written(write)
    }

    pub(crate) const fn written(mut self, write: Write<T>) -> Self {
        self.write = Some(write);
        self
    }

    /// Sets the valid values (`form`) and a custom setter, for a field that is not stored in the
    /// record's JSON map.
    pub(crate) const fn stored(mut self, form: Form, set: Set<T>) -> Self {
        self.form = form;
        self.set = Some(set);
        self
    }

    pub(crate) const fn default(mut self, json: &'static str) -> Self {
        self.default = json;
        self
    }

    pub(crate) const fn required(mut self) -> Self {
        self.required = true;
        self
    }

    /// May be given when an item is created.
    pub(crate) const fn create(mut self) -> Self {
        self.create = true;
        self
    }

    /// May be patched.
    pub(crate) const fn patch(mut self) -> Self {
        self.patch = true;
        self
    }

    /// May be given at creation and patched.
    pub(crate) const fn settable(self) -> Self {
        self.create().patch()
    }

    pub(crate) const fn unsortable(mut self) -> Self {
        self.sortable = false;
        self
    }

    pub(crate) const fn shown(mut self, show: Show) -> Self {
        self.show = show;
        self
    }

    /// Masks secrets for all callers.
    pub(crate) const fn masked(self) -> Self {
        self.masked_for(|_, _| false)
    }

    /// Masks secrets. Callers for whom `is_author` is true are allowed to write the field, and get
    /// the lighter masking of [`Audience::Author`].
    pub(crate) const fn masked_for(mut self, is_author: IsAuthor<T>) -> Self {
        self.secrets = Some(is_author);
        self
    }

    /// If a client writes back a value in which secrets were masked, replaces the masks in `new`
    /// with the secrets from `stored`.
    pub(crate) fn unmask(&self, new: &mut Value, stored: &Value) {
        if self.secrets.is_some() {
            unmask(new, stored);
        }
    }

    /// Writes its value.
    pub(crate) fn write(&self, out: &mut Out, item: &T, render: &RenderContext<'_>) {
        let start = out.len();
        match self.write {
            Some(write) => write(out, item, render),
            None => out.raw(item.kept(self.name).unwrap_or(self.default)),
        };
        if let (Some(is_author), Some(access)) = (self.secrets, render.access) {
            out.mask_from(start, || {
                if is_author(item, access) {
                    Audience::Author
                } else {
                    Audience::Reader
                }
            });
        }
    }

    /// Returns the field's unmasked value.
    pub(crate) fn value(&self, item: &T) -> Value {
        let mut out = Out::with_capacity(256);
        self.write(&mut out, item, &RenderContext::PLAIN);
        // Every writer produces valid JSON, so parsing cannot fail. The fallback, null, means
        // "unset".
        serde_json::from_slice(&out.into_bytes()).unwrap_or(Value::Null)
    }

    /// Returns bytes that sort like the field's value: null first, numbers numerically.
    pub(crate) fn sort_key(&self, item: &T) -> Vec<u8> {
        /// Numbers are padded to this width so that they sort as text. No number has more digits.
        const DIGITS: usize = 20;
        let mut out = Out::with_capacity(40);
        self.write(&mut out, item, &RenderContext::PLAIN);
        let bytes = out.into_bytes();
        match bytes.first().copied() {
            Some(b'"') => bytes[1..bytes.len() - 1].to_vec(),
            Some(b'0'..=b'9') => [vec![b' '; DIGITS.saturating_sub(bytes.len())], bytes].concat(),
            _ if bytes == b"null" => Vec::new(),
            _ => bytes,
        }
    }

    /// Its value when nothing was given.
    pub(crate) fn default_value(&self) -> Value {
        // The defaults in the field tables are valid JSON; a test parses them all.
        serde_json::from_str(self.default).unwrap_or(Value::Null)
    }
}

impl<T: Editable> Field<T> {
    /// Stores a validated value in the draft of a new or changed item.
    pub(crate) fn set(&self, draft: &mut T::Draft, value: Value) {
        match self.set {
            Some(set) => set(draft, value),
            None => T::keep(draft, self.name, value),
        }
    }

    /// Whether the field is stored in the record's JSON map.
    pub(crate) fn is_kept(&self) -> bool {
        self.set.is_none()
    }
}
