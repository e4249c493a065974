//! Reads the lists in which a BMC shows its operations: the TaskService, the JobService, a vendor's
//! own job queue, and the state of the UpdateService.
//!
//! An incomplete read is an error, because a skipped task could be writing firmware, unless it has
//! found a running task already.
//!
//! The first read after a login takes five to ten requests, and later reads one for each list. A
//! BMC that cannot expand its lists also gets one request for each task. For a long list,
//! `task_cache` saves most of these, and `read_ahead` sends the rest in parallel.

use super::collection::PAGES_MAX;
use super::conversation::Conversation;
use super::decode;
use super::read_ahead::ReadAhead;
use super::task::{details, messages, task};
use super::task_cache::{EndedTask, SHORT_LIST_MAX, TaskList, TaskSources};
use crate::vendor::Extensions;
use baton_model::machine::{BmcError, ErrorClass, ListedTask, Task, TaskState};
use hyper::Uri;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of entries that are read of one list: twice the 256 jobs that an iDRAC
/// keeps. OpenBMC keeps 100 tasks, and a Supermicro with GPUs has 106 parts with firmware.
const ENTRIES_MAX: usize = 512;
/// Maximum size of a page: 4 KiB for each entry.
const PAGE_BYTES_MAX: usize = ENTRIES_MAX * 4096;
/// Older entries are read only for this long if a running task is found. The whole call could
/// otherwise time out on a slow BMC, and its result would be lost.
const OLD_ENTRIES_WITHIN: Duration = Duration::from_secs(10);

/// The entries of a collection, in the order of the BMC. An entry is the member itself if the BMC
/// can expand lists, and otherwise its link.
#[derive(Default)]
pub(super) struct Entries {
    /// The last `ENTRIES_MAX`, which are the newest.
    pub(super) last: VecDeque<(Uri, Value)>,
    /// Why the collection has further entries.
    pub(super) gap: Option<BmcError>,
}

/// A task unless it is harmless, and what can be remembered if it has ended.
type ReadTask = (Option<ListedTask>, Option<EndedTask>);

/// The state of one read of all lists.
struct Search {
    began: Instant,
    /// A job in the vendor's queue appears in the other lists too, under the same id.
    queued: BTreeSet<String>,
    /// Why some task was not read.
    gap: Option<BmcError>,
}

pub(super) fn can_expand(root: &Value) -> bool {
    root["ProtocolFeaturesSupported"]["ExpandQuery"]["NoLinks"] == true
}

fn first_page(can_expand: bool, list: &Uri) -> Uri {
    let expanded = decode::link(&format!("{}?$expand=.", list.path()));
    expanded
        .filter(|_| can_expand)
        .unwrap_or_else(|| list.clone())
}

fn firmware_version(manager: &Value) -> Option<Box<str>> {
    decode::text(manager, "FirmwareVersion")
}

fn is_expanded(entry: &Value) -> bool {
    let mut keys = ["TaskState", "JobState", "Version"].into_iter();
    keys.any(|key| entry.get(key).is_some())
}

fn last_segment(path: &Uri) -> &str {
    let path = path.path().trim_end_matches('/');
    path.rsplit('/').next().unwrap_or_default()
}

fn listed(path: &Uri, resource: &Value, task: Task) -> ListedTask {
    // Only ids that are numbers get reused. Dell's are not, and its `StartTime` changes.
    let is_number = last_segment(path).bytes().all(|byte| byte.is_ascii_digit());
    let start_time = resource["StartTime"].as_str().filter(|_| is_number);
    let hash = Sha256::digest(format!("{path} {}", start_time.unwrap_or_default()));
    ListedTask {
        fingerprint: u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]),
        path: path.path().into(),
        // States of Dell's jobs (sushy, `oem/dell/resources/taskservice/constants.py`).
        is_paused: matches!(
            details(resource)["JobState"].as_str(),
            Some("Paused" | "Downloaded" | "Waiting")
        ),
        is_reused: false,
        task,
    }
}

/// Whether a task is known to write neither firmware nor disks. Many BMCs do not say what a task
/// does, so all others count.
fn is_harmless(resource: &Value) -> bool {
    let names = [
        &resource["Name"],
        &details(resource)["JobType"],
        &resource["Payload"]["TargetUri"],
    ];
    let ids = messages(resource).iter().map(|one| &one["MessageId"]);
    let texts = names.into_iter().chain(ids).filter_map(Value::as_str);
    let text = texts.collect::<Vec<_>>().join(" ").to_ascii_lowercase();
    let writes = ["update", "firmware", "raid", "volume"]
        .iter()
        .any(|word| text.contains(word));
    // Lenovo's timers for power actions are jobs with a `Schedule`, and never end.
    let is_timer = resource["Schedule"].is_object() && resource["JobState"] != "Running";
    !writes
        && (is_timer
            || Extensions::all(|oem| &oem.jobs.harmless_tasks).any(|word| text.contains(word)))
}

/// Converts the state of an UpdateService into a task; `None` if it is idle.
fn update_state(word: &str) -> Option<Task> {
    let state = match word.to_ascii_lowercase().as_str() {
        "" | "idle" => return None,
        "complete" => TaskState::Done,
        "error" => TaskState::Failed,
        _ => TaskState::Running,
    };
    Some(Task::new(
        state,
        format!("the update service reports {word}"),
    ))
}

impl Conversation<'_> {
    /// Reads the tasks that may write firmware or change disks; `None` if the BMC keeps no list.
    pub(super) async fn read_tasks(&mut self) -> Result<Option<Vec<ListedTask>>, BmcError> {
        let mut found = None;
        let result = self.collect_tasks(&mut found).await;
        let has_running = found.iter().flatten().any(ListedTask::is_running);
        match result {
            // A refused login has to be counted.
            Err(error) if !has_running || error.class() == ErrorClass::NeedsOperator => Err(error),
            _ => Ok(found),
        }
    }

    /// Finds the lists. The flag says whether the BMC has served all resources that lead to them.
    async fn find_task_sources(&mut self) -> Result<(TaskSources, bool), BmcError> {
        let system = self.read_system().await?;
        let root = self.required(&self.root_path()?).await?;
        self.learn_root(&root);
        let (mut lists, mut is_whole, mut firmware) = (Vec::new(), true, None);
        if let Some(path) = self.managers(&system).await?.first() {
            let manager = self.resource(path).await?.unwrap_or_default();
            is_whole = !manager.is_null();
            firmware = firmware_version(&manager).map(|version| (path.clone(), version));
            let queues = Extensions::all(|oem| &oem.jobs.queues);
            let queues = queues.filter_map(|pointer| decode::link_at(&manager, pointer));
            lists.extend(queues.map(|path| TaskList::new(path, true)));
        }
        for (service, list) in [("/Tasks", "/Tasks"), ("/JobService", "/Jobs")] {
            if let Some(path) = decode::link_at(&root, service) {
                let service = self.resource(&path).await?.unwrap_or_default();
                is_whole &= !service.is_null();
                lists
                    .extend(decode::link_at(&service, list).map(|path| TaskList::new(path, false)));
            }
        }
        let sources = TaskSources {
            firmware,
            can_expand: can_expand(&root),
            update_service: decode::link_at(&root, "/UpdateService"),
            lists,
        };
        Ok((sources, is_whole))
    }

    /// Returns the former conductor's sources, if the BMC still has the same firmware. A power
    /// command has waited for the takeover, so their first pages are read into `pages` meanwhile.
    async fn inherited_sources(
        &mut self,
        pages: &mut ReadAhead,
    ) -> Result<Option<TaskSources>, BmcError> {
        let sources = self.link.take_inherited_tasks();
        let Some(TaskSources {
            firmware: Some((path, version)),
            lists,
            can_expand,
            ..
        }) = &sources
        else {
            return Ok(None);
        };
        // Without a session, each request is a login, and several refused ones lock the account.
        if self.link.session.is_some() && !self.uses_basic() {
            let first_page = |list: &TaskList| first_page(*can_expand, &list.path);
            *pages = ReadAhead::of(lists.iter().rev().map(first_page).collect());
        }
        let manager = match Box::pin(self.read_beside(pages, path)).await {
            Err(error) if error.class() == ErrorClass::NeedsOperator => return Err(error),
            result => result.ok().flatten().unwrap_or_default(),
        };
        let is_same = firmware_version(&manager).as_ref() == Some(version);
        Ok(sources.filter(|_| is_same))
    }

    async fn collect_tasks(&mut self, found: &mut Option<Vec<ListedTask>>) -> Result<(), BmcError> {
        let (is_own, mut pages) = (self.link.tasks.is_some(), ReadAhead::default());
        let known = match self.link.tasks.take() {
            Some(own) => Some(*own),
            None => self.inherited_sources(&mut pages).await?,
        };
        if let Some(known) = known {
            let result = self.collect_sources(known, true, pages, found).await;
            let has_running = found.iter().flatten().any(ListedTask::is_running);
            // Some BMCs report an unknown path with another status than 404.
            let is_final = |error: &BmcError| is_own || error.class() == ErrorClass::NeedsOperator;
            if result.as_ref().is_err_and(is_final) || has_running || self.link.tasks.is_some() {
                return result;
            }
            // A list has moved, or the BMC has restarted.
            *found = None;
        }
        let (sources, is_whole) = self.find_task_sources().await?;
        self.collect_sources(sources, is_whole, ReadAhead::default(), found)
            .await
    }

    /// Reads the sources, and caches them unless they may be incomplete.
    async fn collect_sources(
        &mut self,
        mut sources: TaskSources,
        mut is_whole: bool,
        mut pages: ReadAhead,
        found: &mut Option<Vec<ListedTask>>,
    ) -> Result<(), BmcError> {
        let session = self.open_session();
        let mut search = Search {
            began: Instant::now(),
            queued: BTreeSet::new(),
            gap: None,
        };
        for list in &mut sources.lists {
            // That job may be newer than the page that was read ahead.
            if found
                .iter()
                .flatten()
                .any(|one| one.task.handed_to.is_some())
            {
                pages = ReadAhead::default();
            }
            match self
                .entries(sources.can_expand, &list.path, &mut pages)
                .await?
            {
                Some(entries) => {
                    list.was_served = true;
                    let found = found.get_or_insert_default();
                    self.collect_list(list, entries, &mut search, found).await?;
                }
                None => is_whole &= !list.was_served,
            }
        }
        if let Some(path) = sources.update_service.clone() {
            let service = self.resource(&path).await?.unwrap_or_default();
            let mut states = Extensions::all(|oem| &oem.jobs.update_states);
            if let Some(word) = states.find_map(|pointer| service.pointer(pointer)?.as_str()) {
                let task = update_state(word).map(|task| self.for_this_bmc(task));
                let task = task.map(|task| ListedTask {
                    is_reused: true,
                    ..listed(&path, &Value::Null, task)
                });
                found.get_or_insert_default().extend(task);
            } else if !service.is_null()
                && self.link.vendor.extensions.jobs.update_states.is_empty()
            {
                sources.update_service = None;
            }
        }
        if is_whole && found.is_some() && session == self.open_session() {
            self.link.tasks = Some(Box::new(sources));
            self.link.update_layout();
        }
        search.gap.map_or(Ok(()), Err)
    }

    /// Reads the entries of one list, the newest first, except for the tasks that have ended.
    async fn collect_list(
        &mut self,
        list: &mut TaskList,
        Entries { last, gap }: Entries,
        search: &mut Search,
        found: &mut Vec<ListedTask>,
    ) -> Result<(), BmcError> {
        search.gap = search.gap.take().or(gap);
        let mut known = std::mem::take(&mut list.ended);
        known.retain(|one| last.iter().any(|(path, _)| *path == one.path));
        if !self.is_unchanged(known.last()).await? || !self.is_unchanged(known.first()).await? {
            known.clear();
        }
        let unread = last.iter().filter(|(path, entry)| {
            !is_expanded(entry)
                && !search.queued.contains(last_segment(path))
                && !known.iter().any(|one| one.path == *path)
        });
        let mut ahead = match Vec::from_iter(unread.map(|(path, _)| path.clone())) {
            unread if unread.len() > SHORT_LIST_MAX => ReadAhead::of(unread),
            _ => ReadAhead::default(),
        };
        let (first, mut ended) = (found.len(), Vec::new());
        for (path, entry) in last.into_iter().rev() {
            let is_late = search.began.elapsed() > OLD_ENTRIES_WITHIN;
            if is_late && found.iter().any(ListedTask::is_running) {
                return Ok(());
            }
            let id = last_segment(&path).to_owned();
            if search.queued.contains(&id) {
                continue;
            }
            let (task, has_ended) = match known.pop_if(|one| one.path == path) {
                _ if is_expanded(&entry) => (self.listed_task(&path, &entry).0, None),
                Some(known) => (known.listed.clone(), Some(known)),
                None => match self.read_listed_task(&mut ahead, &path).await {
                    Ok(Some(read)) => read,
                    // A task can be deleted while the list is read.
                    Ok(None) => continue,
                    // Another task may be running.
                    Err(error @ BmcError::Garbled { .. }) => {
                        search.gap.get_or_insert(error);
                        continue;
                    }
                    Err(error) => return Err(error),
                },
            };
            search.queued.extend(list.is_queue.then_some(id));
            ended.extend(has_ended);
            found.splice(first..first, task);
        }
        ended.reverse();
        list.remember(ended);
        Ok(())
    }

    /// Whether the slot of an ended task still has that task.
    async fn is_unchanged(&mut self, known: Option<&EndedTask>) -> Result<bool, BmcError> {
        let Some(known) = known else {
            return Ok(true);
        };
        match self
            .read_listed_task(&mut ReadAhead::default(), &known.path)
            .await
        {
            Err(BmcError::Garbled { .. }) => Ok(false),
            read => Ok(read?.is_some_and(|(_, ended)| ended.as_ref() == Some(known))),
        }
    }

    /// Reads one task; `None` if it is absent.
    async fn read_listed_task(
        &mut self,
        ahead: &mut ReadAhead,
        path: &Uri,
    ) -> Result<Option<ReadTask>, BmcError> {
        let Some((resource, response)) = self.read_with(ahead, path).await? else {
            return Ok(None);
        };
        let methods = response.allowed_methods();
        let keeps_its_slot = methods.is_some_and(|methods| !methods.contains("DELETE"));
        let (listed, ended) = self.listed_task(path, &resource);
        Ok(Some((listed, ended.filter(|_| keeps_its_slot))))
    }

    fn listed_task(&self, path: &Uri, resource: &Value) -> ReadTask {
        let Some(task) = task(resource) else {
            return (None, None);
        };
        let has_ended = !matches!(task.state, TaskState::Running | TaskState::Waiting);
        let counts = task.state != TaskState::Gone && !is_harmless(resource);
        let listed = counts.then(|| listed(path, resource, self.for_this_bmc(task)));
        let time =
            decode::text(resource, "StartTime").or_else(|| decode::text(resource, "EndTime"));
        let ended = time.filter(|_| has_ended).map(|time| EndedTask {
            path: path.clone(),
            time,
            listed: listed.clone(),
        });
        (listed, ended)
    }

    /// Reads the entries on all pages of a collection; `None` if it is absent.
    pub(super) async fn entries(
        &mut self,
        can_expand: bool,
        list: &Uri,
        ahead: &mut ReadAhead,
    ) -> Result<Option<Entries>, BmcError> {
        self.body_max = PAGE_BYTES_MAX;
        let page = match self.read_with(ahead, &first_page(can_expand, list)).await {
            Err(_) | Ok(None) if can_expand => self.resource(list).await?,
            read => read?.map(|(page, _)| page),
        };
        let Some(page) = page else {
            return Ok(None);
        };
        let listing = self.read_pages(&page, "Members", ENTRIES_MAX).await?;
        let with_path = |entry: Value| Some((decode::link_at(&entry, "")?, entry));
        let last = listing.entries.into_iter().filter_map(with_path).collect();
        let gap = (!listing.is_whole).then(|| self.unsupported(&format!(
            "{} has more than {ENTRIES_MAX} entries or {PAGES_MAX} pages; delete its old entries, or restart the BMC",
            list.path()
        )));
        Ok(Some(Entries { last, gap }))
    }

    /// Returns the member for an entry of [`Self::entries`]; `None` if it is absent.
    pub(super) async fn expanded(
        &mut self,
        path: &Uri,
        entry: Value,
    ) -> Result<Option<Value>, BmcError> {
        if is_expanded(&entry) {
            return Ok(Some(entry));
        }
        self.resource(path).await
    }
}
