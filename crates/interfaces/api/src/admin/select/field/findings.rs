//! The paths into what baton has read from a machine: its inventory, its firmware versions and its
//! BIOS settings. These can be large and on disk, so only the member that a path names is parsed.

use super::{FieldPath, descend};
use crate::http::policy::Action;
use baton_model::ids::NodeId;
use baton_model::json::{Json, member, members};
use baton_model::mask::{Audience, mask, may_hold_secret};
use baton_model::object::{Kind, Object};
use baton_model::state::ClusterState;
use baton_model::stored_inventory::inventory_text;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};

/// The member of `inventory` that baton derives from the PCI devices.
const GPUS: &str = "gpus";

/// The PCI vendors of the display controllers in BMCs: ASPEED, Matrox and Huawei.
const BMC_DISPLAY_VENDORS: [&str; 3] = ["1a03", "102b", "19e5"];

/// Room for some twenty paths of 10,000 machines.
const CACHE_BYTES_MAX: usize = 64 << 20;

/// What an entry of the cache takes besides its texts, including the record that it points to.
const ENTRY_BYTES: usize = 256;

/// The dashboard repeats its selector every few seconds, and a command evaluates it several times.
static CACHE: Mutex<Cache> = Mutex::new(Cache {
    entries: BTreeMap::new(),
    bytes: 0,
});

struct Cache {
    entries: BTreeMap<(NodeId, Arc<str>), Entry>,
    bytes: usize,
}

struct Entry {
    source: Weak<Object>,
    /// The masked value as JSON, if it is known.
    value: Option<Box<str>>,
}

impl Cache {
    fn insert(&mut self, key: (NodeId, Arc<str>), entry: Entry) {
        let bytes = ENTRY_BYTES + key.1.len() + entry.value.as_deref().map_or(0, str::len);
        if self.bytes + bytes > CACHE_BYTES_MAX {
            self.entries.clear();
            self.bytes = 0;
        }
        self.bytes += bytes;
        self.entries.insert(key, entry);
    }
}

/// The record that a request has loaded last, so that all paths into it cost one read of the disk.
#[derive(Debug, Default)]
pub(super) struct LastLoaded(Mutex<Option<(Arc<Object>, Arc<Json>)>>);

impl LastLoaded {
    /// `None` if the record is damaged, which the list of problems reports.
    fn body(&self, stored: &Arc<Object>) -> Option<Arc<Json>> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((source, body)) = &*last
            && Arc::ptr_eq(source, stored)
        {
            return Some(Arc::clone(body));
        }
        let body = Arc::new(stored.load_body().ok()?);
        *last = Some((Arc::clone(stored), Arc::clone(&body)));
        Some(body)
    }
}

#[derive(Clone, Copy)]
pub(super) enum Findings {
    Inventory,
    PluginData,
    Firmware,
    Bios,
}

impl Findings {
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "inventory" => Some(Self::Inventory),
            "plugin_data" => Some(Self::PluginData),
            "firmware" => Some(Self::Firmware),
            "bios" => Some(Self::Bios),
            _ => None,
        }
    }

    /// Returns the action of the route that shows the same in the Bare Metal API.
    pub(super) const fn action(self) -> Action {
        match self {
            Self::Inventory | Self::PluginData => "baremetal:node:inventory:get",
            Self::Firmware => "baremetal:node:firmware:get",
            Self::Bios => "baremetal:node:bios:get",
        }
    }

    const fn kind(self) -> Kind {
        match self {
            Self::Inventory | Self::PluginData => Kind::Inventory,
            Self::Firmware => Kind::Firmware,
            Self::Bios => Kind::Bios,
        }
    }

    /// See [`super::FieldReader::value`].
    pub(super) fn value(
        self,
        path: &FieldPath,
        state: &ClusterState,
        node: NodeId,
        last_loaded: &LastLoaded,
    ) -> Option<Value> {
        let stored = state.objects().get(self.kind(), node.0)?;
        let key = (node, Arc::clone(&path.text));
        let cache = || CACHE.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(entry) = cache().entries.get(&key)
            && entry.source.as_ptr() == Arc::as_ptr(stored)
        {
            return serde_json::from_str(entry.value.as_deref()?).ok();
        }
        let first = path.segments.first().map(String::as_str);
        let value = if matches!(self, Self::Inventory) && first != Some(GPUS) {
            let text = inventory_text(state, node).ok()?;
            (!text.is_empty()).then(|| descend(parse_part(&text, first, ""), &path.segments))
        } else {
            self.extract(last_loaded.body(stored)?.text(), &path.segments)
        };
        let entry = Entry {
            source: Arc::downgrade(stored),
            value: value.as_ref().map(|value| value.to_string().into()),
        };
        cache().insert(key, entry);
        value
    }

    fn extract(self, body: &str, segments: &[String]) -> Option<Value> {
        let first = segments.first().map(String::as_str);
        let part = match self {
            Self::Inventory => json!({ GPUS: gpus(body)? }),
            Self::PluginData => parse_part(member(body, "plugin_data")?, first, ""),
            Self::Firmware => parse_part(body, first, "/current_version"),
            Self::Bios => parse_part(body, first, "/value"),
        };
        Some(descend(part, segments))
    }
}

/// Returns the maker, the model and the serial number in a node's inventory, or null. It is cached
/// like a path, because the inventories of a large fleet do not all fit into their own cache.
pub(in crate::admin::select) fn system_vendor(state: &ClusterState, node: NodeId) -> Value {
    static PATH: LazyLock<Option<FieldPath>> =
        LazyLock::new(|| FieldPath::parse("inventory/system_vendor"));
    let read = |path| Findings::Inventory.value(path, state, node, &LastLoaded::default());
    PATH.as_ref().and_then(read).unwrap_or_default()
}

/// Parses and masks the member `name` of an object, or else all members. Of each, the result has
/// only the value at `pointer`.
fn parse_part(object: &str, name: Option<&str>, pointer: &str) -> Value {
    let parse = |text: &str| {
        let mut value: Value = serde_json::from_str(text).ok()?;
        value.pointer_mut(pointer).map(Value::take)
    };
    let wanted = match name {
        Some(name) => Vec::from_iter(members(object).find(|(key, _)| key == name)),
        None => members(object).collect(),
    };
    // Masking takes longer than parsing.
    let needs_mask = wanted
        .iter()
        .any(|(key, text)| may_hold_secret(key) || may_hold_secret(text));
    let mut part = Value::from_iter(wanted.into_iter().map(|(key, text)| (key, parse(text))));
    if needs_mask {
        mask(&mut part, Audience::Reader);
    }
    part
}

/// Returns `VENDOR:DEVICE` for each GPU, or else the models that a BMC lists as processors; `None`
/// if the inspection has listed neither. The deploy agent reports PCI devices in `plugin_data`, and
/// a BMC in the inventory.
fn gpus(body: &str) -> Option<Vec<String>> {
    let listed_in = |part, key: &str| {
        // `contains` is many times faster than `find`, and than skipping the other members.
        let body = body.contains(key).then_some(body)?;
        member(member(body, part)?, key)
    };
    let devices =
        listed_in("plugin_data", "pci_devices").or_else(|| listed_in("inventory", "pci_devices"));
    let devices = devices.and_then(|listed| serde_json::from_str::<Vec<Value>>(listed).ok());
    let by_id = devices.map(|devices| Vec::from_iter(devices.iter().filter_map(gpu)));
    let by_model = || serde_json::from_str(listed_in("inventory", "gpu_models")?).ok();
    by_id
        .clone()
        .filter(|ids| !ids.is_empty())
        .or_else(by_model)
        .or(by_id)
}

fn gpu(device: &Value) -> Option<String> {
    // Linux writes `10de`, and Redfish `0x10DE`.
    let field = |key: &str| {
        Some(
            device[key]
                .as_str()?
                .trim_start_matches("0x")
                .to_lowercase(),
        )
    };
    let vendor = field("vendor_id")?;
    // Linux gives the PCI class code, and Redfish its name.
    let class = field("class")?;
    let is_display = class.starts_with("03") || class == "displaycontroller";
    let is_accelerator = class.starts_with("12") || class == "processingaccelerators";
    let is_gpu = is_accelerator || is_display && !BMC_DISPLAY_VENDORS.contains(&vendor.as_str());
    is_gpu.then_some(format!("{vendor}:{}", field("product_id")?))
}
