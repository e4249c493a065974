//! `baton nodes`: prints nodes as a table, JSON, CSV or an Ansible inventory.

use super::args::{AdminArgs, FormatArgs, names};
use super::inventory_export::{pretty, warn_of_omitted};
use super::nodes::{self, Node};
use super::status::{columns, display_text};
use super::{AdminClient, ClientError, with_query};
use crate::args::selector;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use baton_inventory::cell;
use clap::ValueEnum;
use clap::builder::{NonEmptyStringValueParser, PossibleValue, TypedValueParser};
use clap_complete::engine::ArgValueCompleter;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::fmt::{self, Write as _};

/// Number of names in one request for details, which keeps its URL below 16 KiB.
const NAMES_AT_ONCE: usize = 50;

/// A key of YAML without `?` has at most 1,024 characters, and an escape sequence takes ten.
const IMPLICIT_KEY_BYTES_MAX: usize = 100;

/// The arguments of `baton nodes`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct NodesArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
    /// Node names or patterns, such as `rack1-*` or `node[01-40]`, and filters, such as
    /// `rack=r12` or `state=active`. Default: all nodes.
    #[arg(value_name = "SELECTOR", add = ArgValueCompleter::new(names))]
    select: Vec<String>,
    /// The columns to print, separated by commas. A column is the path of any field, such as
    /// `extra/asset`, `traits`, `firmware/bmc` or `inventory/gpus`, the name of a filter, such as
    /// `protection`, or one of these names.
    #[arg(long, value_delimiter = ',', value_parser = ColumnParser)]
    columns: Vec<Column>,
    /// The output format.
    #[arg(long, conflicts_with_all = ["json", "output"])]
    format: Option<Format>,
    #[command(flatten)]
    form: FormatArgs,
}

impl NodesArgs {
    /// Returns the arguments that list all nodes.
    pub(super) const fn all(admin: AdminArgs, form: FormatArgs) -> Self {
        Self {
            admin,
            select: Vec::new(),
            columns: Vec::new(),
            format: None,
            form,
        }
    }
}

/// How nodes are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Aligned columns.
    Table,
    /// A JSON list with one object for each node.
    Json,
    /// CSV for a spreadsheet, without credentials. `baton enroll` can read the output.
    Csv,
    /// JSON with all settings and ports but no passwords, from which `baton enroll` creates the
    /// same nodes on another site.
    Inventory,
    /// An Ansible inventory in YAML, with a group for each rack and each provision state.
    Ansible,
}

/// A fact about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Fact {
    Name,
    Uuid,
    State,
    Power,
    Maintenance,
    Retired,
    Conductor,
    Rack,
    Address,
    Bmc,
    Mac,
    Macs,
    Model,
    Serial,
    Cpus,
    MemoryMb,
    Image,
    ResourceClass,
    Error,
    Owner,
    Lessee,
    Disks,
}

impl Fact {
    fn key(self) -> String {
        let name = self.to_possible_value();
        name.map_or_else(String::new, |name| name.get_name().replace('-', "_"))
    }

    /// Whether it takes the details of a node.
    const fn needs_details(self) -> bool {
        !matches!(
            self,
            Self::Name
                | Self::State
                | Self::Power
                | Self::Maintenance
                | Self::Conductor
                | Self::Rack
        )
    }

    /// Whether the conductor must read the node's inventory for it.
    const fn needs_inventory(self) -> bool {
        matches!(
            self,
            Self::Model | Self::Serial | Self::Cpus | Self::MemoryMb | Self::Disks
        )
    }

    fn of(self, (node, details): &Row) -> Value {
        let listed = |word: &str| json!(Some(word).filter(|word| *word != "-"));
        match self {
            Self::Name => json!(node.name),
            Self::Uuid => json!(details.uuid),
            Self::State => json!(node.state),
            Self::Power => json!(node.power),
            Self::Maintenance => json!(node.is_in_maintenance),
            Self::Retired => json!(details.retired),
            Self::Conductor => listed(&node.conductor),
            Self::Rack => listed(&node.rack),
            Self::Address => json!(
                node.address
                    .clone()
                    .or(details.static_ip().map(|ip| ip.to_string()))
            ),
            Self::Bmc => json!(details.bmc),
            Self::Mac => json!(details.mac),
            Self::Macs => json!(details.macs),
            Self::Model => json!(details.model),
            Self::Serial => json!(details.serial),
            Self::Cpus => json!(details.cpus),
            Self::MemoryMb => json!(details.memory_mb),
            Self::Image => json!(details.image),
            Self::ResourceClass => json!(details.resource_class),
            Self::Error => json!(details.error),
            Self::Owner => json!(details.owner),
            Self::Lessee => json!(details.lessee),
            Self::Disks => json!(details.disks),
        }
    }

    /// Returns the value as one cell of a table.
    fn text(self, row: &Row) -> String {
        match self {
            Self::Disks => Vec::from_iter(row.1.disks.iter().map(ToString::to_string)).join("; "),
            _ => cell(&self.of(row)),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Column {
    Fact(Fact),
    /// The path of a field, which the conductor checks.
    Field(String),
}

impl Column {
    fn all_facts() -> Vec<Self> {
        Vec::from_iter(Fact::value_variants().iter().copied().map(Self::Fact))
    }

    fn path(&self) -> Option<&str> {
        match self {
            Self::Fact(_) => None,
            Self::Field(path) => Some(path),
        }
    }

    fn key(&self) -> String {
        match self {
            Self::Fact(fact) => fact.key(),
            Self::Field(path) => path.clone(),
        }
    }

    fn of(&self, row: &Row) -> Value {
        match self {
            Self::Fact(fact) => fact.of(row),
            Self::Field(path) => row.0.fields.get(path).cloned().unwrap_or_default(),
        }
    }

    fn text(&self, row: &Row) -> String {
        match self {
            Self::Fact(fact) => fact.text(row),
            Self::Field(_) => cell(&self.of(row)),
        }
    }
}

/// Takes any text, and offers the facts in the help and for completion.
#[derive(Clone)]
struct ColumnParser;

impl TypedValueParser for ColumnParser {
    type Value = Column;

    fn parse_ref(
        &self,
        command: &clap::Command,
        argument: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Column, clap::Error> {
        let text = NonEmptyStringValueParser::new().parse_ref(command, argument, value)?;
        Ok(Fact::from_str(&text, true).map_or(Column::Field(text), Column::Fact))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let facts = Fact::value_variants().iter();
        Some(Box::new(facts.filter_map(Fact::to_possible_value)))
    }
}

type Row = (Node, wire::Details);

/// Writes what `baton enroll` needs to create the same nodes.
fn inventory_file(rows: &[Row]) -> String {
    let header = [
        "Name",
        "UUID",
        "BMC address",
        "System ID",
        "Rack",
        "Resource class",
        "MAC",
        "OS address",
        "Gateway",
        "Nameservers",
        "VLAN",
    ];
    let cells = |(node, details): &Row| {
        let own = json!([
            // A node without a name is listed by its UUID.
            Some(&node.name).filter(|name| **name != details.uuid),
            details.uuid,
            details.bmc,
            details.system_id,
            details.rack,
            details.resource_class,
            details.mac,
        ]);
        let fixed =
            ["address", "gateway", "nameservers", "vlan"].map(|key| &details.static_address[key]);
        own.as_array()
            .into_iter()
            .flatten()
            .chain(fixed)
            .map(cell)
            .collect()
    };
    baton_inventory::write_csv(&header, &rows.iter().map(cells).collect::<Vec<_>>())
}

/// A value in YAML.
struct Yaml<'a>(&'a Value);

impl fmt::Display for Yaml<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = |index: usize| if index == 0 { "" } else { ", " };
        match self.0 {
            Value::String(text) => write_yaml_text(f, text),
            Value::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{}", separator(index), Yaml(item))?;
                }
                f.write_char(']')
            }
            Value::Object(fields) => {
                f.write_char('{')?;
                for (index, (key, value)) in fields.iter().enumerate() {
                    f.write_str(separator(index))?;
                    // A tenant can choose the keys in `extra`.
                    if key.len() > IMPLICIT_KEY_BYTES_MAX {
                        f.write_str("? ")?;
                    }
                    write_yaml_text(f, key)?;
                    write!(f, ": {}", Yaml(value))?;
                }
                f.write_char('}')
            }
            // YAML 1.1 would read `1e-7` as a text.
            Value::Number(number) if number.is_f64() => write!(f, "!!float {number}"),
            other => other.fmt(f),
        }
    }
}

/// The tag keeps Ansible from evaluating a text as a template. But since version 2.19, Ansible
/// ignores the quotes of a tagged text, and so reads `on` as true and `0123` as 83. A text with
/// only the characters of YAML's other types is no template, and gets no tag.
fn write_yaml_text(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    let is_of_other_type = |byte: u8| {
        byte.is_ascii_alphanumeric() || byte.is_ascii_whitespace() || b"+-._:~=<!&*".contains(&byte)
    };
    if !text.bytes().all(is_of_other_type) {
        f.write_str("!unsafe ")?;
    }
    f.write_char('"')?;
    for letter in text.chars() {
        match letter {
            ' '..='~' if !matches!(letter, '"' | '\\') => f.write_char(letter)?,
            _ => write!(f, "\\U{:08x}", u32::from(letter))?,
        }
    }
    f.write_char('"')
}

/// Returns a text as part of the name of a variable or a group.
fn identifier(text: &str) -> String {
    text.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
}

fn ansible(rows: &[Row], chosen: &[Column]) -> String {
    let (mut text, mut groups) = ("all:\n  hosts:\n".to_owned(), BTreeMap::<_, String>::new());
    let variable = |column: &Column| format!("baton_{}", identifier(&column.key()));
    let variables = Vec::from_iter(chosen.iter().map(variable));
    let groupings = [Fact::Rack, Fact::State].map(|column| (column, column.key()));
    for row in rows {
        let name = json!(row.0.name);
        let address = Some(("ansible_host", Fact::Address.of(row)));
        let facts = variables
            .iter()
            .map(String::as_str)
            .zip(chosen.iter().map(|one| one.of(row)));
        writeln!(text, "    {name}:").unwrap_or_default();
        for (key, value) in address
            .into_iter()
            .chain(facts)
            .filter(|(_, value)| !value.is_null())
        {
            writeln!(text, "      {key}: {}", Yaml(&value)).unwrap_or_default();
        }
        for (column, key) in &groupings {
            if let Value::String(value) = column.of(row) {
                let word = identifier(&value);
                let hosts = groups.entry(format!("{key}_{word}")).or_default();
                writeln!(hosts, "    {name}:").unwrap_or_default();
            }
        }
    }
    for (group, hosts) in groups {
        write!(text, "{group}:\n  hosts:\n{hosts}").unwrap_or_default();
    }
    text
}

impl AdminClient {
    /// Formats the selected nodes.
    pub(super) async fn nodes(
        &self,
        args: &NodesArgs,
        warn: &dyn Fn(&str),
    ) -> Result<String, ClientError> {
        let paths = Vec::from_iter(args.columns.iter().filter_map(Column::path));
        let nodes = self
            .selected_with(&selector(&args.select, Impact::Reads)?, &paths, warn)
            .await?;
        match (args.format, args.form.is_json(), &args.columns[..]) {
            (None, true, []) => Ok(nodes::json(nodes)),
            (None | Some(Format::Table), _, []) => Ok(nodes::table(nodes)),
            (Some(Format::Json), _, []) => {
                self.export(nodes, Format::Json, &Column::all_facts()).await
            }
            (None, true, chosen) => self.export(nodes, Format::Json, chosen).await,
            (format, _, chosen) => {
                self.export(nodes, format.unwrap_or(Format::Table), chosen)
                    .await
            }
        }
    }

    /// Leaves out the nodes that were deleted meanwhile.
    async fn with_details(
        &self,
        nodes: Vec<Node>,
        needs_inventory: bool,
    ) -> Result<Vec<Row>, ClientError> {
        let mut details = HashMap::new();
        for some in nodes.chunks(NAMES_AT_ONCE) {
            let names: Vec<&str> = some.iter().map(|node| node.name.as_str()).collect();
            let query = wire::DetailsQuery {
                nodes: names.join(","),
                without_inventory: !needs_inventory,
            };
            let found: wire::FleetDetails = self
                .fetch(&with_query("/admin/v1/fleet/details", &query))
                .await?;
            details.extend(found.nodes.into_iter().map(|one| (one.name.clone(), one)));
        }
        let rows = nodes
            .into_iter()
            .filter_map(|node| details.remove(node.name.as_str()).map(|one| (node, one)));
        Ok(rows.collect())
    }

    /// Formats nodes with their details. Without `chosen` columns, a format has its own.
    async fn export(
        &self,
        nodes: Vec<Node>,
        format: Format,
        chosen: &[Column],
    ) -> Result<String, ClientError> {
        let is_detail =
            |column: &Column| matches!(column, Column::Fact(fact) if fact.needs_details());
        let rows = if chosen.is_empty() || format == Format::Ansible || chosen.iter().any(is_detail)
        {
            let is_inspected =
                |one: &Column| matches!(one, Column::Fact(fact) if fact.needs_inventory());
            let has_all = format == Format::Ansible && chosen.is_empty();
            self.with_details(nodes, has_all || chosen.iter().any(is_inspected))
                .await?
        } else {
            Vec::from_iter(
                nodes
                    .into_iter()
                    .map(|node| (node, wire::Details::default())),
            )
        };
        // Without the BMC, a file creates no nodes.
        if format == Format::Csv && (chosen.is_empty() || chosen.contains(&Column::Fact(Fact::Bmc)))
        {
            let omitted = rows
                .iter()
                .map(|(_, one)| (one, one.further_settings.clone()));
            let advice = "for another site, use `--format inventory`";
            warn_of_omitted(omitted, advice);
        }
        let keys: Vec<String> = chosen.iter().map(Column::key).collect();
        let values = |row| chosen.iter().map(move |column| column.of(row));
        let texts = |row| chosen.iter().map(move |column| column.text(row));
        let mut text = match format {
            Format::Inventory if chosen.is_empty() => {
                let details = Vec::from_iter(rows.iter().map(|(_, details)| details));
                self.full_inventory(&details).await?
            }
            Format::Inventory => return Err(ClientError::new("this format takes no --columns")),
            Format::Csv if chosen.is_empty() => inventory_file(&rows),
            Format::Csv => {
                let cells = rows.iter().map(|row| texts(row).collect());
                let header: Vec<&str> = keys.iter().map(String::as_str).collect();
                let is_number = |column: &Column| {
                    let mut values = rows.iter().map(|row| column.of(row));
                    values.all(|value| value.is_number() || value.is_null())
                };
                let numbers = Vec::from_iter(chosen.iter().map(is_number));
                baton_inventory::write_csv_with_numbers(
                    &header,
                    &cells.collect::<Vec<_>>(),
                    &numbers,
                )
            }
            Format::Ansible if chosen.is_empty() => ansible(&rows, &Column::all_facts()),
            Format::Ansible => ansible(&rows, chosen),
            Format::Json => {
                let object = |row| BTreeMap::from_iter(keys.iter().zip(values(row)));
                pretty(rows.iter().map(object))
            }
            Format::Table => {
                let shown =
                    |text: String| display_text(&Some(text).filter(|text| !text.is_empty()));
                let header = keys
                    .iter()
                    .map(|key| key.to_uppercase())
                    .collect::<Vec<_>>();
                let cells = rows.iter().map(|row| texts(row).map(shown).collect());
                columns(&[header].into_iter().chain(cells).collect::<Vec<_>>())
            }
        };
        text.truncate(text.trim_end().len());
        Ok(text)
    }
}
