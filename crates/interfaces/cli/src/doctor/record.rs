//! `baton doctor NODE --record FOLDER`: saves the Redfish resources of a BMC, for debugging
//! incompatibilities with baton. The folder has the layout of DMTF's mockups, which other tools can
//! serve too. `baton qualify --record` adds a transcript, with the same pseudonyms.

use super::anonymous::Redactor;
use crate::{AdminClient, ClientError};
use baton_model::causes::with_causes;
use baton_model::transcript::{self, Exchange, Request, Transcript, each_text};
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

/// The Redfish service root.
const ROOT: &str = "/redfish/v1";

/// Maximum number of resources to read, with one request each. Among the recordings of about fifty
/// machines, the largest has 1,100 resources.
const RESOURCES_MAX: usize = 4000;

/// Number of consecutive failed requests after which the recording stops.
const FAILURES_MAX: usize = 5;

/// Paths that are skipped because they are large, unrelated to the hardware, or about users.
const LEFT_OUT: [&str; 9] = [
    "/AccountService/",
    "/Certificates/",
    "/Entries",
    "/EventService/Subscriptions/",
    "/JsonSchemas/",
    "/Registries/",
    "/RegistryStore",
    "/Sessions/",
    "/TaskService/Tasks/",
];

/// The texts of a log entry that stay in a transcript.
const KEPT_OF_ENTRIES: [&str; 5] = ["Id", "Created", "Severity", "EntryType", "MessageId"];

/// A recording that is not written yet.
pub(crate) struct Recording<'a> {
    folder: &'a Path,
    resources: Vec<(String, Value)>,
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        // Only an empty folder is removed, so that a command that has failed can be repeated.
        drop(std::fs::remove_dir(self.folder));
    }
}

fn cannot_write(folder: &Path, error: io::Error) -> ClientError {
    ClientError::because(format!("could not write to {}", folder.display()))(error)
}

impl<'a> Recording<'a> {
    /// Creates the folder, which must be new.
    pub(crate) fn new(folder: &'a Path) -> Result<Self, ClientError> {
        std::fs::create_dir(folder).map_err(|error| cannot_write(folder, error))?;
        let resources = Vec::new();
        Ok(Self { folder, resources })
    }

    /// Reads the Redfish resources. Fails only if the service root cannot be read.
    pub(crate) async fn read_resources(
        &mut self,
        operator: &AdminClient,
        node: &str,
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let mut failed = 0;
        let mut known = BTreeSet::from([ROOT.to_owned()]);
        let mut next = VecDeque::from([ROOT.to_owned()]);
        while let Some(path) = next.pop_front() {
            let encoded = utf8_percent_encode(&path, NON_ALPHANUMERIC);
            let request_path = format!("/admin/v1/nodes/{node}/redfish?path={encoded}");
            let resource = match operator
                .ask_bmc(Method::GET, &request_path, Value::Null)
                .await
            {
                Ok(resource) => resource,
                Err(error) if path == ROOT => return Err(error),
                Err(error) => {
                    warn(&format!("{path}: {}", with_causes(&error)));
                    failed += 1;
                    if failed < FAILURES_MAX {
                        continue;
                    }
                    warn("the BMC stopped responding; the recording is incomplete");
                    break;
                }
            };
            failed = 0;
            links(&resource, &mut |link| {
                if known.len() < RESOURCES_MAX && is_wanted(link) && known.insert(link.to_owned()) {
                    next.push_back(link.to_owned());
                }
            });
            self.resources.push((path, resource));
        }
        if known.len() == RESOURCES_MAX {
            warn(&format!(
                "the BMC has more than {RESOURCES_MAX} resources; the recording is incomplete"
            ));
        }
        Ok(())
    }

    /// Redacts and writes everything, and returns a summary.
    pub(crate) fn write(
        mut self,
        mut transcript: Option<Transcript>,
    ) -> Result<String, ClientError> {
        let mut content = format!("{} resources", self.resources.len());
        if let Some(transcript) = &mut transcript {
            content += &format!(" and {} requests", transcript.exchanges.len());
            transcript.exchanges.iter_mut().for_each(remove_log_texts);
        }
        let resources = self.resources.iter().map(|(_, resource)| resource);
        let redactor = Redactor::of(resources.chain([&json!(transcript)]));
        let exchanges = transcript.iter_mut().flat_map(|all| &mut all.exchanges);
        let responses = exchanges.filter_map(|one| Some(&mut one.response.as_mut()?.body));
        let resources = self.resources.iter_mut().map(|(_, resource)| resource);
        resources
            .chain(responses)
            .for_each(|one| redactor.remove_unknown(one));
        let file = |path: &str| resource_folder(&redactor.text(path)).join("index.json");
        let files = self
            .resources
            .drain(..)
            .map(|(path, one)| (file(&path), one));
        for (file, mut value) in
            files.chain(transcript.map(|one| (transcript::FILE.into(), json!(one))))
        {
            redactor.redact(&mut value);
            let written = write(&self.folder.join(file), &value);
            written.map_err(|error| cannot_write(self.folder, error))?;
        }
        Ok(format!(
            "recorded {content} in {}, with the serial numbers, addresses, names and passwords that baton recognizes redacted; review \
             them before you share them. `baton bmc-sim --tree {0}` replays them.",
            self.folder.display()
        ))
    }
}

/// The entries of a BMC's log name users and their hosts in free text.
fn remove_log_texts(exchange: &mut Exchange) {
    if let (Request::Redfish { path, .. }, Some(response)) =
        (&exchange.request, &mut exchange.response)
        && path.contains("/Entries")
    {
        each_text("", &mut response.body, &mut |name, text| {
            if !name.contains('@') && !KEPT_OF_ENTRIES.contains(&name) {
                "removed".clone_into(text);
            }
        });
    }
}

fn write(file: &Path, value: &Value) -> io::Result<()> {
    file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    std::fs::write(file, format!("{value:#}\n"))
}

/// Calls `follow` with the path of each link in a resource.
fn links(value: &Value, follow: &mut dyn FnMut(&str)) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                match value {
                    Value::String(link) if name == "@odata.id" || name == "@Redfish.ActionInfo" => {
                        let path = link.split('#').next().unwrap_or_default();
                        follow(path.trim_end_matches('/'));
                    }
                    other => links(other, follow),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| links(item, follow)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Whether `path` should be recorded and is safe as a folder name. A path from the BMC must not
/// escape the folder of the recording.
fn is_wanted(path: &str) -> bool {
    let Some(rest) = path.strip_prefix(ROOT) else {
        return false;
    };
    let is_name = |name: &str| {
        !matches!(name, "" | "." | "..")
            && name.len() < 200
            && name
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !br#"\"?*<>|"#.contains(&byte))
    };
    rest.starts_with('/')
        && rest.split('/').skip(1).all(is_name)
        && !LEFT_OUT.iter().any(|part| rest.contains(part))
}

/// Returns the folder of a resource, relative to the folder of the recording.
fn resource_folder(path: &str) -> PathBuf {
    path.split('/').filter(|name| !name.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bmc_cannot_choose_where_files_are_written() {
        for path in [
            "/redfish/v1/../../../etc/passwd",
            "/redfish/v1//etc",
            "/redfish/v1/Systems/.",
            "/redfish/v1.5/Systems",
            "/etc/passwd",
            "/redfish/v1/a\\b",
            "/redfish/v1/Managers/1/LogServices/Log/Entries/7",
        ] {
            assert!(!is_wanted(path), "{path}");
        }
        assert!(is_wanted(
            "/redfish/v1/Chassis/System.Embedded.1/Power%20Supply"
        ));
        assert_eq!(
            resource_folder("/redfish/v1/Systems"),
            Path::new("redfish/v1/Systems")
        );
    }
}
