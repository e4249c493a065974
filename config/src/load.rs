//! How a [`Config`] is read: defaults first, then the file, then the environment.

use crate::config::Config;
use crate::contradictions;
use crate::ironic;
use crate::option::raw::Raw;
use crate::option::spec::Section;
use crate::problem::{ConfigErrors, ConfigLocation, Problem};
use crate::source::env::Environment;
use crate::source::{OptionAssignment, Value, file};
use crate::suggest::nearest;
use std::collections::BTreeSet;
use std::path::Path;

/// A file with more syntax errors has not just a typing error.
const WRONG_LINES_MAX: usize = 20;

/// The values read so far, and the errors.
#[derive(Default)]
struct Loading {
    config: Config,
    accepts_contradictions: bool,
    problems: Vec<Problem>,
    invalid: BTreeSet<(&'static str, &'static str)>,
    unknown_sections: BTreeSet<String>,
}

impl Config {
    /// Returns the file named on the command line, or else `/etc/baton/baton.toml` if it is
    /// readable.
    #[must_use]
    pub fn file(named: Option<&Path>) -> Option<&Path> {
        let usual = Path::new("/etc/baton/baton.toml");
        named.or_else(|| std::fs::File::open(usual).is_ok().then_some(usual))
    }

    /// Loads the configuration from a file, if given, and from the environment variables.
    ///
    /// # Errors
    /// All errors, not only the first one.
    pub fn load(path: Option<&Path>, env: &Environment) -> Result<Self, ConfigErrors> {
        Loading::default().load(path, env)
    }

    /// Like [`Config::load`], but accepts options that contradict each other. Only for showing the
    /// values.
    ///
    /// # Errors
    /// All other errors.
    pub fn load_to_show(path: Option<&Path>, env: &Environment) -> Result<Self, ConfigErrors> {
        let loading = Loading {
            accepts_contradictions: true,
            ..Loading::default()
        };
        loading.load(path, env)
    }

    /// Returns the valid options of a file that has errors, for a command that only needs to reach
    /// a conductor. Returns `None` if the file is unreadable, or no configuration at all.
    #[must_use]
    pub fn salvage(path: Option<&Path>, env: &Environment) -> Option<Self> {
        let text = path.map_or_else(|| Some(String::new()), |path| file::read(path).ok())?;
        let mut lines = Vec::from_iter(text.lines());
        let wrong_line = |lines: &[&str]| {
            let mut problems = file::parse("", &lines.join("\n")).1.into_iter();
            problems.find_map(|problem| match problem {
                Problem::Syntax {
                    place: ConfigLocation::Line { line, .. },
                    ..
                } => Some(line.min(lines.len())),
                // The whole file is wrong, so no line is left to drop.
                Problem::Syntax { .. } => Some(0),
                _ => None,
            })
        };
        for _ in 0..WRONG_LINES_MAX {
            let Some(line) = wrong_line(&lines) else {
                let text = lines.join("\n");
                return Some(Loading::default().take_all("", &text, env).config);
            };
            // The parser notices a missing `]` only in a later line, which may be right.
            let before = lines.get(..line.saturating_sub(1))?;
            let end = wrong_line(before).map_or(line, |_| before.len());
            let mut suspects = lines.iter_mut().take(end).rev();
            *suspects.find(|line| !line.trim().is_empty())? = "";
        }
        None
    }

    /// Like [`Config::load`], but parses `text`; `file` is the name for error messages.
    ///
    /// # Errors
    /// All errors, not only the first one.
    pub fn parse(file: &str, text: &str, env: &Environment) -> Result<Self, ConfigErrors> {
        Loading::default().read(file, text, env)
    }
}

/// What `site_defaults` stands for. `baton setup` does not write these lines, because scripts add
/// the same keys to its file, and TOML allows a key only once.
const SITE_DEFAULTS: &str = r#"[DEFAULT]
enabled_console_interfaces = ["ipmitool-socat", "redfish-ssh", "redfish-graphical", "no-console"]
enabled_firmware_interfaces = ["redfish", "no-firmware"]
enabled_rescue_interfaces = ["agent", "no-rescue"]
[admin]
on_api_port = true
[deploy]
fast_track = true
"#;

impl Loading {
    fn load(self, path: Option<&Path>, env: &Environment) -> Result<Config, ConfigErrors> {
        let Some(path) = path else {
            return self.read("", "", env);
        };
        match file::read(path) {
            Ok(text) => self.read(&path.display().to_string(), &text, env),
            Err(problem) => Err(ConfigErrors {
                problems: vec![problem],
            }),
        }
    }

    fn read(self, file: &str, text: &str, env: &Environment) -> Result<Config, ConfigErrors> {
        self.take_all(file, text, env).finish()
    }

    fn take_all(mut self, file: &str, text: &str, env: &Environment) -> Self {
        let (in_file, problems) = file::parse(file, text);
        self.problems = problems;
        for given in in_file.into_iter().chain(env.given()) {
            self.take(given);
        }
        if self.config.default.site_defaults {
            for given in file::parse("site_defaults", SITE_DEFAULTS).0 {
                let mut set = self.config.origins.keys();
                if !set.any(|(section, key)| *section == given.section && *key == given.key) {
                    self.take(given);
                }
            }
            // Only the data directory is writable wherever a conductor runs.
            if !self.config.origins.contains_key(&("log", "audit_file")) {
                self.config.log.audit_file = Some(self.config.cluster.data_dir.join("audit.log"));
            }
        }
        self
    }

    fn take(&mut self, given: OptionAssignment) {
        let OptionAssignment {
            section: section_name,
            key,
            value,
            place,
        } = given;
        let Some(section) = self.config.section_mut(&section_name) else {
            let in_file = matches!(place, ConfigLocation::Line { .. });
            // Report an unknown section of the file only once, at its first option. Unknown
            // environment variables are each reported.
            if !in_file || self.unknown_sections.insert(section_name.clone()) {
                let problem = self.unknown_section(&section_name, &key, place);
                self.problems.push(problem);
            }
            return;
        };
        let Some(spec) = section.specs().iter().find(|spec| spec.key == key) else {
            let empty_section = key.is_empty() && matches!(value, Value::Typed(Raw::Unset));
            if !empty_section {
                let problem = self.unknown_key(&section_name, &key, place);
                self.problems.push(problem);
            }
            return;
        };
        let raw = match value {
            Value::Typed(raw) => raw,
            Value::Text(text) => spec.read_text(&text),
        };
        match section.set(&key, &raw) {
            Ok(()) => {
                self.config.origins.insert((spec.section, spec.key), place);
            }
            Err(misfit) => {
                self.invalid.insert((spec.section, spec.key));
                self.problems.push(Problem::Misfit {
                    place,
                    name: spec.name(),
                    value: raw.shown(spec.secret),
                    reason: misfit.0,
                });
            }
        }
    }

    fn unknown_section(&self, section: &str, key: &str, place: ConfigLocation) -> Problem {
        if let Some(instead) = ironic::instead_of(section, key) {
            return Problem::IronicOnly {
                place,
                name: format!("[{section}]"),
                instead,
            };
        }
        let names = self.config.sections().into_iter().map(Section::name);
        let hint = nearest(section, names)
            .map(|name| format!(": did you mean `[{name}]`?"))
            .unwrap_or_default();
        Problem::Unknown {
            place,
            what: format!("section `[{section}]`"),
            hint,
        }
    }

    fn unknown_key(&self, section: &str, key: &str, place: ConfigLocation) -> Problem {
        let elsewhere = ironic::misplaced(&self.config, section, key);
        if let Some(instead) = ironic::instead_of(section, key).filter(|_| elsewhere.is_none()) {
            return Problem::IronicOnly {
                place,
                name: dotted(section, key),
                instead,
            };
        }
        let specs: Vec<_> = self.config.specs().collect();
        let here = specs
            .iter()
            .filter(|spec| spec.section == section)
            .map(|spec| spec.key);
        let hint = match (elsewhere, nearest(key, here)) {
            (Some(hint), _) => format!(": {hint}"),
            (None, Some(near)) => format!(": did you mean `{near}`?"),
            (None, None) => String::new(),
        };
        Problem::Unknown {
            place,
            what: format!("option `{}`", dotted(section, key)),
            hint,
        }
    }

    fn finish(mut self) -> Result<Config, ConfigErrors> {
        if !(self.accepts_contradictions && self.problems.is_empty()) {
            let contradictions = contradictions::find(&self.config, &self.invalid);
            self.problems.extend(contradictions);
        }
        if self.problems.is_empty() {
            Ok(self.config)
        } else {
            Err(ConfigErrors {
                problems: self.problems,
            })
        }
    }
}

fn dotted(section: &str, key: &str) -> String {
    if key.is_empty() {
        format!("[{section}]")
    } else {
        format!("{section}.{key}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typing_error_costs_only_its_own_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for wrong in [
            "fast_trak = true",
            "fast_track = yes",
            "fast_track true",
            "listen = \"a",
            "[deplo",
            "[api]",
            "agent_networks = [\"a\"",
        ] {
            for text in [
                format!("[api]\nport = 1\n[deploy]\n{wrong}\n[admin]\nrequire_yes = true\n"),
                format!("[api]\nport = 1\n[admin]\nrequire_yes = true\n[deploy]\n{wrong}\n"),
            ] {
                std::fs::write(&file, &text).unwrap();
                Config::load(Some(file.path()), &Environment::empty()).unwrap_err();
                let config =
                    Config::salvage(Some(file.path()), &Environment::empty()).expect(&text);
                assert_eq!(
                    (config.api.port, config.admin.require_yes),
                    (1, true),
                    "{text}"
                );
            }
        }
    }
}
