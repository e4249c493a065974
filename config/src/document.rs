//! The documentation that is generated from the option table (the declarations in `sections/`):
//! `config/baton.sample.toml` and `docs/reference/configuration.md`.
//!
//! `cargo run -p baton-xtask -- docs` writes both files. A test of this crate fails if the files do
//! not match the table.

use crate::config::Config;
use crate::ironic;
use crate::option::raw::Raw;
use crate::option::spec::Spec;
use crate::show::push;

const TABLE_HEAD: &str = "| Option | Value | Default | Marks | Meaning |\n|---|---|---|---|---|\n";

/// Returns the sample file, in which every option is commented out and shows its default.
#[must_use]
pub fn sample() -> String {
    let mut out = String::from(
        "# A sample configuration of baton: every option with its default value.\n\
         #\n\
         # Remove the `#` before an option that you want to change, and leave the others as they are: a new version of baton may have\n\
         # better defaults. `baton config check FILE` reports errors, and `baton config show FILE` prints the effective values. An\n\
         # environment variable named BATON__SECTION__KEY overrides the file.\n\
         # [live]: changes without a restart; edit the file and send SIGHUP. [baton]: Ironic does not have this option. [planned]: has no\n\
         # effect in this version.\n",
    );
    for section in Config::default().sections() {
        push(&mut out, format_args!("\n\n[{}]\n", section.name()));
        for line in lines(section.about()) {
            push(&mut out, format_args!("# {line}\n"));
        }
        for spec in section.specs() {
            push(&mut out, format_args!("\n"));
            for line in lines(spec.doc) {
                push(&mut out, format_args!("# {line}\n"));
            }
            push(
                &mut out,
                format_args!("# {}\n#{} ={}\n", facts(spec), spec.key, default(spec, " ")),
            );
        }
    }
    out
}

/// `docs/reference/configuration.md`.
#[must_use]
pub fn reference() -> String {
    let mut out = String::from(
        "# Configuration\n\n\
         <!-- Generated from config/src/sections and config/ironic-options.txt by `cargo run -p baton-xtask -- docs`. Edit there. -->\n\n\
         baton reads one TOML file: `baton run --config FILE`. Options have the same names, sections and meanings as in Ironic's\n\
         `ironic.conf`.\n\n\
         An environment variable overrides the option in the file. Its name is `BATON__SECTION__KEY`, for example\n\
         `BATON__CONDUCTOR__SYNC_POWER_STATE_INTERVAL=60`. Separate the items of a list with commas.\n\n\
         `baton config check FILE` reports all errors of a file. `baton config show FILE` prints the effective values and where each\n\
         one comes from.\n\n\
         The column *Marks* contains:\n\n\
         - *baton*: Ironic does not have this option.\n\
         - *live*: the option can change without a restart. Edit the file, then send SIGHUP to the process. If the file also changes an\n  \
         option that needs a restart, baton logs an error and applies none of the changes.\n\
         - *planned*: baton accepts the option, but it has no effect in this version. baton logs a warning if it is set.\n",
    );
    let config = Config::default();
    let shared = rows_of_every_service(&config);
    for section in config.sections() {
        let (name, mut about) = (section.name(), paragraph(section.about()));
        let mut rows = Vec::from_iter(section.specs().iter().map(row));
        if shared.iter().all(|row| rows.contains(row)) {
            rows.retain(|row| !shared.contains(row));
            about += " The section also has the [options of every OpenStack service](#options-of-every-openstack-service).";
        }
        let rows = rows.concat();
        push(
            &mut out,
            format_args!("\n## [{name}]\n\n{about}\n\n{TABLE_HEAD}{rows}"),
        );
    }
    push(
        &mut out,
        format_args!(
            "\n## Options of every OpenStack service\n\n\
             These options say how baton logs in to Keystone, and how it finds and reaches a service.\n\n{TABLE_HEAD}{}",
            shared.concat()
        ),
    );
    out.push_str(
        "\n## Options of Ironic that baton refuses\n\n\
         baton reports an error if a file sets one of these options. `[section]` means every option of that section.\n\n\
         | Options | What to do instead |\n|---|---|\n",
    );
    for (instead, names) in ironic::refused() {
        let names: Vec<_> = names.map(|name| format!("`{name}`")).collect();
        push(
            &mut out,
            format_args!("| {} | {} |\n", names.join(", "), cell(instead)),
        );
    }
    out
}

/// Returns the rows that are the same in all sections that have a login to Keystone.
fn rows_of_every_service(config: &Config) -> Vec<String> {
    let logins = config.specs().filter(|spec| spec.key == "trust_id");
    let rows_of = |login: &Spec| {
        let specs = config.specs().filter(|spec| spec.section == login.section);
        Vec::from_iter(specs.map(row))
    };
    let common = |mut shared: Vec<String>, rows: Vec<String>| {
        shared.retain(|row| rows.contains(row));
        shared
    };
    logins.map(rows_of).reduce(common).unwrap_or_default()
}

fn row(spec: &Spec) -> String {
    let bounds = spec.bounds().map(|bounds| format!(", {bounds}"));
    let default = match spec.default {
        Raw::Unset => "unset".to_owned(),
        _ => format!("`{}`", spec.default),
    };
    let (kind, doc) = (cell(&spec.kind), cell(&paragraph(spec.doc)));
    let (bounds, marks) = (bounds.unwrap_or_default(), marks(spec).join(", "));
    let key = spec.key;
    format!("| `{key}` | {kind}{bounds} | {default} | {marks} | {doc} |\n")
}

fn facts(spec: &Spec) -> String {
    let mut facts = vec![spec.kind.clone()];
    facts.extend(spec.bounds());
    let marks = marks(spec);
    let marks = if marks.is_empty() {
        String::new()
    } else {
        format!(" [{}]", marks.join("] ["))
    };
    format!("({}){marks}", facts.join("; "))
}

fn marks(spec: &Spec) -> Vec<&'static str> {
    let marks = [
        (spec.is_ours(), "baton"),
        (spec.is_live(), "live"),
        (spec.is_planned(), "planned"),
    ];
    marks
        .into_iter()
        .filter(|(holds, _)| *holds)
        .map(|(_, mark)| mark)
        .collect()
}

fn default(spec: &Spec, before: &str) -> String {
    match spec.default {
        Raw::Unset => String::new(),
        _ => format!("{before}{}", spec.default),
    }
}

/// Returns the non-empty lines of a doc comment, trimmed.
fn lines(doc: &str) -> impl Iterator<Item = &str> {
    doc.lines().map(str::trim).filter(|line| !line.is_empty())
}

fn paragraph(doc: &str) -> String {
    lines(doc).collect::<Vec<_>>().join(" ")
}

/// Escapes a text for a Markdown table cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}
