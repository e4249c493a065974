//! Reads user data as cloud-init does, and finds what it would drop. A warning never quotes the
//! text, which can have passwords.
//!
//! Sources: cloud-init's `user_data.py` and `handlers`.

use crate::distribution::Program;
use crate::ssh_key::is_complete;
use mailparse::ParsedMail;
use serde_json::{Map, Value};
use serde_saphyr::{DuplicateKeyPolicy, NonFiniteFloatPolicy};
use strsim::osa_distance;

/// How deep archives are read within each other. Real files have one level.
const DEPTH_MAX: usize = 4;

/// What cloud-init does with a text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Config,
    Archive,
    Script,
    Template,
    /// It is used, in a way that cannot be checked here.
    Other,
}

/// Each beginning of a text, before those that are a prefix of it, with its media type.
const FORMS: [(&str, &str, Form); 10] = [
    (
        "#cloud-config-archive",
        "text/cloud-config-archive",
        Form::Archive,
    ),
    (
        "#cloud-config-jsonp",
        "text/cloud-config-jsonp",
        Form::Other,
    ),
    ("#cloud-config", "text/cloud-config", Form::Config),
    ("#!", "text/x-shellscript", Form::Script),
    ("## template: jinja", "text/jinja2", Form::Template),
    ("#include-once", "text/x-include-once-url", Form::Other),
    ("#include", "text/x-include-url", Form::Other),
    ("#cloud-boothook", "text/cloud-boothook", Form::Other),
    ("#part-handler", "text/part-handler", Form::Other),
    ("#upstart-job", "text/upstart-job", Form::Other),
];

/// The common keys of a configuration, and of an entry in its `users`.
const KEYS: &str = "bootcmd chpasswd hostname package_update package_upgrade packages password \
                    runcmd ssh_authorized_keys ssh_pwauth timezone user users write_files";
const USER_KEYS: &str = "groups hashed_passwd lock_passwd passwd shell ssh_authorized_keys sudo";

/// With these media types, the beginning of the text decides.
const UNTYPED: [&str; 2] = ["text/plain", "text/x-not-multipart"];

/// Returns the user data without what editors on Windows add, which hides its first line from
/// cloud-init and from the kernel.
#[must_use]
pub fn normalized(text: &str) -> String {
    let text = text.trim_start_matches('\u{feff}');
    let first_line = text.split('\n').next().unwrap_or_default();
    match text.starts_with('#') && first_line.ends_with('\r') {
        true => text.replace("\r\n", "\n"),
        false => text.to_owned(),
    }
}

/// The warnings so far.
struct Found {
    warnings: Vec<String>,
    /// Whether the deployment has SSH keys of its own.
    has_keys: bool,
}

impl Found {
    fn push(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    fn add_doubts(&mut self, config: &Value, is_template: bool, name: &str) {
        let doubts = doubts(config, is_template, self.has_keys);
        self.warnings
            .extend(doubts.map(|doubt| doubt.replace("NAME", name)));
    }
}

/// Returns what the program of an image would drop or misread. `program` is `None` if the image is
/// unknown. There is no warning for a configuration of Ignition.
#[must_use]
pub fn warnings(text: &str, program: Option<Program>, has_keys: bool) -> Vec<String> {
    let text = normalized(text);
    let is_for_talos =
        || text.lines().any(|line| line.trim_end() == "machine:") && form_of(&text).is_none();
    match program {
        Some(Program::Talos) if text.starts_with("#cloud-config") => {
            return vec!["Talos ignores user data that begins with `#cloud-config`".to_owned()];
        }
        Some(Program::Talos | Program::CloudbaseInit) => return Vec::new(),
        None if is_for_talos() => return Vec::new(),
        Some(Program::CloudInit | Program::Ignition) | None => {}
    }
    let mut found = Found {
        warnings: Vec::new(),
        has_keys,
    };
    let has_headers = text
        .get(..4096)
        .unwrap_or(&text)
        .to_lowercase()
        .contains("mime-version:");
    let json = serde_json::from_str::<Value>(&text).unwrap_or_default();
    if has_headers
        && form_of(&text).is_none()
        && let Ok(message) = mailparse::parse_mail(text.as_bytes())
    {
        let parts = message
            .parts()
            .filter(|part| !part.ctype.mimetype.starts_with("multipart/"));
        for (number, part) in (1..).zip(parts) {
            check_part(part, &format!("part {number} of the user data"), &mut found);
        }
    } else if json["ignition"].is_null() {
        check(&text, form_of(&text), "the user data", 0, &mut found);
    }
    found.warnings
}

fn form_of(text: &str) -> Option<Form> {
    let start = text.trim_start();
    let begins = |wanted: &str| {
        start
            .get(..wanted.len())
            .is_some_and(|own| own.eq_ignore_ascii_case(wanted))
    };
    FORMS
        .iter()
        .find(|(wanted, ..)| begins(wanted))
        .map(|(.., form)| *form)
}

fn form_of_type(media_type: &str) -> Form {
    let found = FORMS.iter().find(|(_, own, _)| *own == media_type);
    // A part handler can add types.
    found.map_or(Form::Other, |(.., form)| *form)
}

fn check_part(part: &ParsedMail<'_>, name: &str, found: &mut Found) {
    let (text, media_type) = (part.get_body().unwrap_or_default(), &*part.ctype.mimetype);
    let form = match form_of_type(media_type) {
        _ if UNTYPED.contains(&media_type) => form_of(&text),
        Form::Script => form_of(&text).or(Some(Form::Script)),
        form => Some(form),
    };
    if !part.raw_bytes.is_ascii() {
        found.push(format!(
            "cloud-init garbles the letters outside ASCII in {name}; encode that part with base64"
        ));
    }
    check(&text, form, name, 0, found);
}

fn check(text: &str, form: Option<Form>, name: &str, depth: usize, found: &mut Found) {
    match form {
        None => {
            let lines = (1..).zip(text.lines());
            let mut headers =
                lines.filter(|(_, line)| line.starts_with('#') && form_of(line).is_some());
            let advice = match headers.next() {
                Some((number, _)) => {
                    format!("its header is in line {number}, and must be the first line")
                }
                None => "line 1 is no header such as `#cloud-config` or `#!/bin/sh`".to_owned(),
            };
            found.push(format!("cloud-init ignores {name}: {advice}"));
        }
        Some(Form::Script) if !text.starts_with("#!") => {
            found.push(format!("{name} cannot run: line 1 must begin with `#!`"));
        }
        Some(Form::Template) => {
            // An empty line in place of the header keeps the numbers of the other lines.
            let rest = text.trim_start().split_once('\n').unwrap_or_default().1;
            match form_of(rest) {
                None | Some(Form::Script) if !rest.starts_with('{') => check(
                    rest,
                    form_of(rest),
                    &format!("{name} below its first line"),
                    depth,
                    found,
                ),
                Some(Form::Config) if !rest.contains("{{") && !rest.contains("{%") => {
                    check(&format!("\n{rest}"), Some(Form::Config), name, depth, found)
                }
                // What does not parse without its variables may still be a valid template.
                Some(Form::Config) => {
                    let config = yaml(&without_jinja(rest)).unwrap_or_default();
                    found.add_doubts(&config, true, name);
                }
                _ => {}
            }
        }
        Some(Form::Config) => match yaml(text) {
            Ok(Value::Null) => {}
            Ok(config @ Value::Object(_)) => {
                found.add_doubts(&config, false, name);
                found.warnings.extend(misspelled(&config).map(|key| {
                    format!("cloud-init ignores a key in {name} that is nearly `{key}`; check its spelling")
                }));
            }
            Ok(_) => found.push(format!(
                "cloud-init ignores {name}: it has no keys such as `packages:`"
            )),
            Err(place) => found.push(format!("cloud-init ignores {name}: {place}")),
        },
        Some(Form::Archive) if depth < DEPTH_MAX => match yaml(text) {
            Ok(Value::Array(entries)) => {
                for (number, entry) in (1..).zip(&entries) {
                    let text = entry
                        .as_str()
                        .or(entry["content"].as_str())
                        .unwrap_or_default();
                    let form = entry["type"].as_str().map(form_of_type).or(form_of(text));
                    let name = format!("entry {number} of {name}");
                    check(text, form.or(Some(Form::Config)), &name, depth + 1, found);
                }
            }
            Ok(_) => found.push(format!(
                "cloud-init ignores {name}: an archive must be a list"
            )),
            Err(place) => found.push(format!("cloud-init ignores {name}: {place}")),
        },
        Some(Form::Script | Form::Archive | Form::Other) => {}
    }
}

/// Returns a template with all its branches, and with a word for each expression. The word is
/// `default`, because an expression can give the name of that user.
fn without_jinja(template: &str) -> String {
    let mut text = template.to_owned();
    for (open, close, word) in [("{#", "#}", ""), ("{%", "%}", ""), ("{{", "}}", "default")] {
        let mut parts = text.split(open);
        let first = parts.next().unwrap_or_default().to_owned();
        text = parts.fold(first, |text, part| {
            text + word + part.split_once(close).map_or(part, |(_, rest)| rest)
        });
    }
    text
}

fn yaml(text: &str) -> Result<Value, String> {
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        reject_unsupported_tags: true,
        ignore_binary_tag_for_string: true,
        with_snippet: false,
    };
    serde_saphyr::from_str_with_options(text, options).map_err(|error| {
        let line = error.location().map_or(1, |location| location.line());
        format!("line {line} is not valid YAML; check the indentation, tabs and quotes")
    })
}

fn users(config: &Value) -> impl Iterator<Item = &Value> {
    config["users"].as_array().into_iter().flatten()
}

/// Returns the common keys that a configuration has with a typing error.
fn misspelled(config: &Value) -> impl Iterator<Item = &'static str> {
    fn keys(object: &Value) -> impl Iterator<Item = &String> {
        object.as_object().into_iter().flat_map(Map::keys)
    }
    let meant = |key: &str, known: &'static str| {
        let near = known.split(' ').map(|one| (osa_distance(key, one), one));
        let (edits, one) = near.min()?;
        (1..=1 + one.len() / 10).contains(&edits).then_some(one)
    };
    // Only in an entry of `users`, cloud-init reads `-` as `_`.
    let of_users = users(config).flat_map(keys);
    let of_users = of_users.filter_map(move |key| meant(&key.replace('-', "_"), USER_KEYS));
    keys(config)
        .filter_map(move |key| meant(key, KEYS))
        .chain(of_users)
}

/// Returns what a valid configuration probably does not mean to do. `NAME` stands for its name.
fn doubts(config: &Value, is_template: bool, has_keys: bool) -> impl Iterator<Item = &'static str> {
    let names_default = |one: &Value| {
        let names = one.as_str().or(one["name"].as_str()).unwrap_or_default();
        names.split(',').any(|name| name.trim() == "default") || one.get("default").is_some()
    };
    let has_default = |users: &Value| {
        names_default(users)
            || users
                .as_array()
                .is_some_and(|all| all.iter().any(names_default))
    };
    let ssh_keys = users(config)
        .chain([config])
        .flat_map(|one| one["ssh_authorized_keys"].as_array())
        .flatten();
    let all = [
        (
            ssh_keys
                .filter_map(Value::as_str)
                .any(|key| !is_template && !is_complete(key)),
            "an entry of `ssh_authorized_keys` in NAME is not a complete public key",
        ),
        (
            // With `user`, cloud-init adds the default user to the list.
            has_keys
                && config["user"].is_null()
                && config.get("users").is_some_and(|all| !has_default(all)),
            "`users` in NAME lacks `default`, so no user gets the SSH keys; add `- default` to that list",
        ),
        (
            config.get("autoinstall").is_some(),
            "`autoinstall` in NAME is for Ubuntu's installer, and cloud-init ignores all below it; move the keys of its `user-data` to the top",
        ),
        (
            config.get("network").is_some(),
            "cloud-init ignores `network` in NAME; use --network",
        ),
        (
            config["vendor_data"]["enabled"] == false,
            "NAME disables vendor data, so the system does not report its start",
        ),
    ];
    all.into_iter()
        .filter_map(|(holds, text)| holds.then_some(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(text: &str) -> Vec<String> {
        super::warnings(text, None, true)
    }

    #[test]
    fn valid_user_data_gets_no_advice_for_another_program_or_for_missing_keys() {
        let talos = "version: v1alpha1\nmachine:\n  type: worker\n";
        for (text, program, expected) in [
            (talos, Some(Program::Talos), 0),
            (talos, None, 0),
            (talos, Some(Program::CloudInit), 1),
            ("#cloud-config\nmachine: {}\n", Some(Program::Talos), 1),
            ("#ps1\nGet-Date\n", Some(Program::CloudbaseInit), 0),
            ("#cloud-config\nusers: [{name: web}]\n", None, 0),
        ] {
            assert_eq!(
                super::warnings(text, program, false).len(),
                expected,
                "{text}"
            );
        }
    }

    use proptest::prelude::*;

    #[test]
    fn a_warning_names_the_line_and_quotes_nothing() {
        for (text, expected) in [
            (
                "---\n#cloud-config\npassword: s3cret\n",
                "header is in line 2",
            ),
            ("password: s3cret\n", "line 1 is no header"),
            (
                "#cloud-config\nruncmd:\n\t- s3cret\n",
                "line 3 is not valid YAML",
            ),
            (
                "## template: jinja\n#cloud-config\na: b: s3cret\n",
                "line 3 is not valid YAML",
            ),
            (
                "#cloud-config\r\nusers:\r\n  - name: s3cret",
                "lacks `default`",
            ),
            ("#cloud-config\nnetwork: {s3cret: 2}", "ignores `network`"),
            (
                "#cloud-config\nvendor_data: {enabled: false}",
                "does not report",
            ),
            (
                "#cloud-config\nautoinstall: {identity: s3cret}",
                "Ubuntu's installer",
            ),
            (
                "## template: jinja\n#cloud-config\n{% if a %}\nusers: [s3cret]\n{% endif %}\na: {{ b }}",
                "lacks `default`",
            ),
            ("\n#!/bin/sh\necho s3cret", "cannot run"),
            ("#cloud-config\nruncmds: [s3cret]", "nearly `runcmd`"),
            (
                "#cloud-config\nwrite-files: [s3cret]",
                "nearly `write_files`",
            ),
            (
                "#cloud-config\nusers: [default, {ssh_authorised_keys: [s3cret]}]",
                "nearly `ssh_authorized_keys`",
            ),
            (
                "#cloud-config\nusers: [default, {ssh_authorized_keys: [ssh-rsa s3cret]}]",
                "not a complete public key",
            ),
        ] {
            let found = warnings(text).join("\n");
            assert!(
                found.contains(expected) && !found.contains("s3cret"),
                "{text}: {found}"
            );
        }
        assert_eq!(warnings(r#"{"ignition": {"version": "3.4.0"}}"#), [""; 0]);
    }

    #[test]
    fn a_list_of_users_must_keep_the_default_user() {
        for (text, expected) in [
            ("users: []", true),
            ("users: [default, {name: ops, lock-passwd: true}]", false),
            ("users: ops, default", false),
            ("user: ops\nusers: [web]", false),
            ("packages: [vim]", false),
        ] {
            let found = warnings(&format!("#cloud-config\n{text}"));
            assert_eq!(!found.is_empty(), expected, "{text}");
        }
    }

    #[test]
    fn what_a_template_computes_gets_no_warning() {
        for text in [
            "users: {{ ds.meta_data.users }}",
            "users: [ops, '{{ name }}']",
            "ssh_authorized_keys: ['{{ key }}']",
            "{{ more | indent(2) }}\nusers: [default]",
            "{% if a %}\nusers: [default]\n{% else %}\nusers: [default, ops]\n{% endif %}",
        ] {
            let text = format!("## template: jinja\n#cloud-config\n{text}");
            assert_eq!(warnings(&text), [""; 0], "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read(form in 0..FORMS.len() + 2, text in "[ -~\n\té]{0,200}") {
            let starts = FORMS.iter().map(|(start, ..)| *start).chain(["", "MIME-Version: 1.0"]);
            let text = format!("{}\n{text}", starts.clone().nth(form).unwrap());
            prop_assert!(warnings(&text).iter().all(|warning| warning.contains("user data")));
        }
    }
}
