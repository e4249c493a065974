//! Reads the hardware event log among the `LogServices` of a BMC. Sources: DSP2046; DSP0266 for
//! `$top` and `$skip`.
//!
//! To detect new entries, it is enough to read the entry count and the first two entries:
//!
//! - If the log lists its newest entry first, a new entry changes the first entry.
//! - If the log lists its oldest entry first and has room, the count grows.
//! - If the log lists its oldest entry first and is full, the BMC drops the oldest entry, so the
//!   first two entries change.
//!
//! Comparing the first two entries also shows at which end of the log the newest entries are.

use super::clock::parse_time;
use super::conversation::Conversation;
use super::decode::{self, last_segment, link_at};
use super::resource::is_absent;
use crate::mark::mark_of;
use crate::vendor::Extensions;
use baton_model::ids::WallMs;
use baton_model::machine::{BmcError, Health, LOG_ENTRIES_MAX, LogEntry, LogPart, LogSource};
use hyper::{Method, Uri};
use jiff::Timestamp;
use serde_json::{Value, json};

/// Maximum number of resources that are visited in the search for the log: enough for a Redfish
/// system and three managers.
const SEARCH_MAX: usize = 16;
/// Maximum size of a page of entries. A BMC that ignores `$top` sends its whole log, and an entry
/// of Lenovo's XCC has 1.4 KiB. So this is enough for 4,096 entries.
const PAGE_BYTES_MAX: usize = 8 << 20;
/// Maximum number of JSON values in a page: 64 for each of 4,096 entries. A parsed value takes up
/// to a few hundred bytes, however short it is in the response.
const PAGE_VALUES_MAX: usize = 64 * 4096;
/// Maximum number of pages that a conductor receives at the same time with `PAGE_BYTES_MAX` as
/// their limit. Together they have at most 256 MiB.
pub(super) const LONG_AT_ONCE_MAX: usize = 32;

impl Conversation<'_> {
    /// Reads the next part of the log; reading the whole log takes several calls. The result
    /// contains the entries that were read. Its field `next` is the `LogSource` to pass to the next
    /// call.
    pub(super) async fn read_log(&mut self, source: &LogSource) -> Result<LogPart, BmcError> {
        let mut part = LogPart::default();
        match source {
            LogSource::Start | LogSource::Summary(_) | LogSource::Record(_) => {
                part.next = Some(LogSource::Search(self.log_search_roots().await?));
            }
            LogSource::Search(places) => {
                let mut places = places.clone();
                let found = self.search_log(&mut places).await?;
                part.next = match found.and_then(|found| link_at(&found, "/Entries")) {
                    Some(path) => Some(head(path.path(), true, None)),
                    None => (!places.is_empty()).then_some(LogSource::Search(places)),
                };
            }
            LogSource::Head {
                path,
                is_short,
                mark,
            } => return self.log_head(path, *is_short, *mark).await,
            LogSource::Page(path) => {
                let page = self.log_page(path).await??;
                part = self.newest(members(&page));
            }
            LogSource::Entries(paths) => {
                if let Some((path, rest)) = paths.split_first() {
                    let found = self.resource(&self.parse_path(path)?).await?;
                    part.entries.extend(found.map(|entry| self.entry(&entry)));
                    part.next = (!rest.is_empty()).then(|| LogSource::Entries(rest.into()));
                }
            }
        }
        Ok(part)
    }

    /// Clears the hardware event log, which is the log that `read_log` reads. Other logs of the BMC
    /// are left alone.
    pub(super) async fn clear_log(&mut self) -> Result<(), BmcError> {
        let mut places = self.log_search_roots().await?;
        for _ in 0..SEARCH_MAX {
            let Some(path) = places.first().cloned() else {
                break;
            };
            let id = last_segment(&path);
            if Extensions::all(|oem| &oem.audit_logs).any(|known| id.eq_ignore_ascii_case(known)) {
                return Err(self.unsupported("its event log is also its audit log"));
            }
            let Some(service) = self.search_log(&mut places).await? else {
                return Err(self.unsupported(&format!("{path} is missing or forbidden")));
            };
            if link_at(&service, "/Entries").is_some() {
                let target = decode::action_target(&service, "#LogService.ClearLog");
                let target = target.ok_or_else(|| {
                    self.unsupported("its event log has no action #LogService.ClearLog")
                })?;
                return self.invoke(&target, &json!({})).await;
            }
        }
        Err(self.unsupported("it has no event log that baton knows"))
    }

    async fn log_search_roots(&mut self) -> Result<Vec<Box<str>>, BmcError> {
        let system = self.read_system().await?;
        let managers = self.managers(&system).await?;
        let places = link_at(&system, "/LogServices").into_iter().chain(managers);
        Ok(places
            .take(SEARCH_MAX)
            .map(|path| path.path().into())
            .collect())
    }

    /// One step of the search for the event log. `places` lists the paths that remain to be
    /// searched. Removes the first path and reads its resource. The links in that resource that can
    /// lead to the log are put at the front of `places`. Returns the resource, if it can be read.
    async fn search_log(&mut self, places: &mut Vec<Box<str>>) -> Result<Option<Value>, BmcError> {
        if places.is_empty() {
            return Ok(None);
        }
        let path = places.remove(0);
        let Some(found) = self.resource(&self.parse_path(&path)?).await? else {
            return Ok(None);
        };
        let services = self.members(&found).await?;
        let ids = if path.contains("/Managers/") {
            Extensions::all(|oem| &oem.manager_logs)
        } else {
            Extensions::all(|oem| &oem.system_logs)
        };
        let known = ids.filter_map(|id| {
            services
                .iter()
                .find(|path| last_segment(path.path()).eq_ignore_ascii_case(id))
        });
        let named = known.cloned().chain(preferred_log(&found));
        let named = named.chain(link_at(&found, "/LogServices"));
        places.splice(..0, named.map(|path: Uri| path.path().into()));
        places.truncate(SEARCH_MAX);
        Ok(Some(found))
    }

    /// Reads a page of entries. The inner error means that the BMC does not serve this path or
    /// query. Callers must not keep the page across an `await`, so that a thread holds one parsed
    /// page at most.
    async fn log_page(&mut self, path: &str) -> Result<Result<Value, BmcError>, BmcError> {
        let (shared, path) = (self.shared, self.parse_path(path)?);
        // Most pages are short, so a read without a permit does not wait. It has the usual limit.
        let permit = shared.long_log_permits.try_acquire();
        let usual = self.body_max;
        if permit.is_ok() {
            self.body_max = PAGE_BYTES_MAX;
        }
        let response = self.request(&Method::GET, &path, None).await;
        self.body_max = usual;
        let response = match response {
            Err(BmcError::Garbled { .. }) if permit.is_err() => Err(BmcError::ClientBusy {
                bmc: self.name(),
                reason: "the long event logs of other BMCs are being read".into(),
            }),
            response => response,
        }?;
        if is_absent(response.status) {
            return Ok(Err(self.unexpected(&response)));
        }
        if !response.status.is_success() {
            return Err(self.garbled(&self.error_text(&response)));
        }
        let body = response.body;
        if body.iter().filter(|byte| b"{[,".contains(byte)).count() > PAGE_VALUES_MAX {
            return Err(self.garbled("the event log is too long to be read; clear it"));
        }
        let page = decode::resource(&body).map_err(|reason| self.garbled(&reason))?;
        Ok(Ok(page))
    }

    async fn log_head(
        &mut self,
        path: &str,
        is_short: bool,
        known: Option<u64>,
    ) -> Result<LogPart, BmcError> {
        let query = if is_short { "?$top=2" } else { "" };
        let page = match self.log_page(&format!("{path}{query}")).await? {
            Ok(page) if !is_short || total(&page) != 2 => page,
            Err(refusal) if !is_short => return Err(refusal),
            // Repeat the read without `$top` in two cases: the BMC has refused `$top`, or it
            // reports a count of exactly 2. That count could be the size of this page instead of
            // the whole log.
            _ => return Ok(head(path, false, known).into()),
        };
        let (all, total) = (members(&page), total(&page));
        let last = all.iter().max_by_key(|entry| sort_key(entry));
        let last = last.map(|entry| (sort_key(entry), entry_mark(entry)));
        let mark = Some(mark_of(format!("{total} {last:?}")));
        if mark == known {
            return Ok(LogPart::default());
        }
        let top = total.min(LOG_ENTRIES_MAX.into());
        let is_newest_first = all.first().map(sort_key) > all.last().map(sort_key);
        let skip = if is_newest_first { 0 } else { total - top };
        let mut part = if all.len() as u64 >= skip + top {
            self.newest(all)
        } else if skip == 0 {
            LogSource::Page(format!("{path}?$top={top}").into()).into()
        } else {
            LogSource::Page(format!("{path}?$skip={skip}").into()).into()
        };
        part.changed = Some((total, head(path, is_short, mark)));
        Ok(part)
    }

    /// Returns the newest `LOG_ENTRIES_MAX` of `members`. If the members are only links to log
    /// entries, the result lists those links as the next thing to read.
    fn newest(&self, members: &[Value]) -> LogPart {
        let mut all = Vec::from_iter(members);
        all.sort_by_cached_key(|entry| sort_key(entry));
        all.drain(..all.len().saturating_sub(LOG_ENTRIES_MAX.into()));
        let is_link = |entry: &&Value| entry.as_object().is_some_and(|fields| fields.len() == 1);
        if all.first().is_some_and(is_link) {
            let paths = all
                .iter()
                .filter_map(|entry| Some(link_at(entry, "")?.path().into()));
            return LogSource::Entries(paths.collect()).into();
        }
        LogPart {
            entries: all.iter().map(|entry| self.entry(entry)).collect(),
            ..LogPart::default()
        }
    }

    fn entry(&self, entry: &Value) -> LogEntry {
        let severity = entry["Severity"].as_str().and_then(Health::from_name);
        LogEntry {
            mark: entry_mark(entry),
            at: created(entry),
            severity: severity.unwrap_or(Health::Ok),
            text: self.clean(message(entry)),
            sensor: None,
        }
    }
}

fn head(path: &str, is_short: bool, mark: Option<u64>) -> LogSource {
    LogSource::Head {
        path: path.into(),
        is_short,
        mark,
    }
}

fn members(page: &Value) -> &[Value] {
    page["Members"].as_array().map_or(&[], Vec::as_slice)
}

fn total(page: &Value) -> u64 {
    let count = decode::integer(&page["Members@odata.count"]);
    count.unwrap_or(0).max(members(page).len() as u64)
}

/// Returns the path of the hardware event log, if a vendor file names it for this kind of manager.
fn preferred_log(manager: &Value) -> Option<Uri> {
    let services = link_at(manager, "/LogServices")?;
    let id = Extensions::manager_log(|property| manager.pointer(property).is_some())?;
    decode::link(&format!("{}/{id}", services.path().trim_end_matches('/')))
}

/// Returns a sort key that is greater for a later entry. Ids take precedence over times, because
/// BMC clocks jump. An id is compared as a list of numbers, because OpenBMC has ids like
/// `1700000000_2`.
fn sort_key(entry: &Value) -> (Option<Vec<u64>>, Option<WallMs>) {
    let id = entry["Id"].as_str().or(entry["@odata.id"].as_str());
    let numbers = last_segment(id.unwrap_or_default()).split('_');
    (
        numbers.map(|number| number.parse().ok()).collect(),
        created(entry),
    )
}

/// Returns the time of an entry.
fn created(entry: &Value) -> Option<WallMs> {
    wall(parse_time(entry["Created"].as_str()?)?)
}

fn wall(at: Timestamp) -> Option<WallMs> {
    at.as_millisecond().try_into().ok().map(WallMs)
}

fn message(entry: &Value) -> &str {
    let texts =
        ["Message", "MessageId", "Name"].map(|key| entry[key].as_str().unwrap_or_default().trim());
    texts
        .into_iter()
        .find(|text| !text.is_empty())
        .unwrap_or("(no text)")
}

/// Returns the hash that identifies an entry. It does not depend on the time zone of the BMC.
/// Node records store it, so a time that is not in the standard format is always hashed as text.
fn entry_mark(entry: &Value) -> u64 {
    let created = &entry["Created"];
    let at = created.as_str().and_then(|text| wall(text.parse().ok()?));
    let at = at.map_or_else(|| created.to_string(), |at| at.0.to_string());
    mark_of(format!("{at} {}", message(entry)))
}

#[cfg(test)]
mod properties;
