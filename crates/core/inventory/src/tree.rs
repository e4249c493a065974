//! Parses JSON and YAML into values, with a limit on their memory and with errors that quote
//! nothing.

use crate::list::{FileError, ROWS_MAX};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};
use serde_saphyr::{DuplicateKeyPolicy, NonFiniteFloatPolicy};
use std::cell::{Cell, RefCell};
use std::fmt;

/// Enough for [`ROWS_MAX`] nodes with `driver_info`, `properties` and a port. Without it, a file of
/// small maps or of YAML aliases would take gigabytes.
const MEMORY_BYTES_MAX: usize = 400 << 20;

/// The memory of a map: one node of a B-tree.
pub(crate) const MAP_BYTES: usize = 640;

/// The memory of a value or a key, besides its text.
const VALUE_BYTES: usize = 32;

/// 30 keys, values and brackets for each of [`ROWS_MAX`] nodes. The parser takes about 250 bytes
/// for each one that it holds back, as in a merged map.
const YAML_EVENTS_MAX: usize = 3_000_000;

/// A host and two Secrets for each of [`ROWS_MAX`] machines.
const DOCUMENTS_MAX: usize = 3 * ROWS_MAX;

/// The top level of a file. A map keeps its order and its repeated keys, which are names of
/// machines in Bifrost's format.
pub(crate) enum Tree {
    Map(Vec<(String, Value)>),
    /// Several YAML documents, and the line on which the second begins.
    Stream(Vec<Value>, u64),
    Other(Value),
}

/// Whether the text begins as JSON or YAML does.
pub(crate) fn is_likely(text: &str) -> bool {
    let mut lines = text.split(['\r', '\n']).map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with(['#', '/', '`']));
    first.is_some_and(|line| {
        ["{", "[", "---", "- ", "%YAML"]
            .iter()
            .any(|start| line.starts_with(start))
            || line == "-"
            || line.ends_with(':')
            || line.contains(": ")
    })
}

/// Also accepts JSON that is only valid as YAML, as Bifrost does.
pub(crate) fn parse(text: &str) -> Result<Tree, FileError> {
    let mut json_error = None;
    if text.trim_start().starts_with(['{', '[']) {
        let state = State::default();
        let mut json = serde_json::Deserializer::from_str(text);
        let root = Builder::root(&state).deserialize(&mut json);
        match root.and_then(|root| json.end().map(|()| root)) {
            Ok(root) => return Ok(state.into_tree(root)),
            Err(error) if error.is_data() => return Err(state.error(error.line() as u64)),
            // The texts of syntax errors are fixed.
            Err(error) => json_error = Some(FileError::new(format!("not valid JSON: {error}"))),
        }
    }
    yaml(text).map_err(|error| json_error.unwrap_or(error))
}

/// Returns the YAML documents that are not empty, each with the number of lines before it. No
/// value can have `---` at the start of a line (YAML 1.2 §9.1.2).
fn documents(text: &str) -> Vec<(u64, &str)> {
    let mut all = Vec::new();
    let (mut start, mut end, mut before, mut lines) = (0, 0, 0, 0);
    let (mut has_content, mut has_directive) = (false, false);
    for line in text.split_inclusive(['\r', '\n']) {
        let after_marker = line.strip_prefix("---");
        let after_marker = after_marker.filter(|rest| {
            rest.chars()
                .next()
                .is_none_or(|next| next.is_ascii_whitespace())
        });
        if after_marker.is_some() && (has_content || !has_directive) && all.len() <= DOCUMENTS_MAX {
            all.extend(has_content.then(|| (before, &text[start..end])));
            (start, before, has_content, has_directive) = (end, lines, false, false);
        }
        let rest = after_marker.unwrap_or(line).trim();
        has_directive |= line.starts_with('%');
        has_content |= !matches!(rest, "" | "...") && !rest.starts_with(['#', '%']);
        end += line.len();
        lines += u64::from(line.ends_with('\n'));
    }
    all.extend((has_content || all.is_empty()).then(|| (before, &text[start..])));
    all
}

fn yaml(text: &str) -> Result<Tree, FileError> {
    let (state, all) = (State::default(), documents(text));
    if let [(before, only)] = all[..] {
        let root = document(only, before, 1, Builder::root(&state))?;
        return Ok(state.into_tree(root));
    }
    if all.len() > DOCUMENTS_MAX {
        return Err(FileError::too_many(DOCUMENTS_MAX, "YAML documents"));
    }
    let builder = Builder::root(&state).child();
    let values = all
        .iter()
        .map(|(before, text)| document(text, *before, all.len(), builder));
    Ok(Tree::Stream(
        values.collect::<Result<_, _>>()?,
        all[1].0 + 1,
    ))
}

/// Parses one of `count` documents, which share the limit on aliases.
fn document(
    text: &str,
    lines_before: u64,
    count: usize,
    builder: Builder<'_>,
) -> Result<Value, FileError> {
    use serde_saphyr::Error;
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_events: YAML_EVENTS_MAX,
            max_nodes: YAML_EVENTS_MAX,
            max_aliases: YAML_EVENTS_MAX,
            max_merge_keys: YAML_EVENTS_MAX,
            // All machines may share one anchor with the login.
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: YAML_EVENTS_MAX / 2 / count },
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        // A password that begins with `!` would be read as empty, and `!vault` as its cipher text.
        reject_unsupported_tags: true,
        strict_booleans: true,
        with_snippet: false,
    };
    let state = builder.state;
    let root = serde_saphyr::with_deserializer_from_str_with_options(text, options, |yaml| {
        builder.deserialize(yaml)
    });
    let mut error = match root {
        Ok(root) => return Ok(root),
        Err(error) => error,
    };
    let line = error.location().map_or(1, |location| location.line());
    let source = text
        .lines()
        .zip(1_u64..)
        .find(|(_, number)| *number == line);
    let is_template =
        source.is_some_and(|(source, _)| source.contains("{{") || source.contains("{%"));
    let line = lines_before + line;
    while let Error::AliasError { error: inner, .. } = error {
        error = *inner;
    }
    Err(match error {
        _ if state.fault.get().is_some() => state.error(line),
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => Fault::Memory.error(line),
        Error::MultipleDocuments { .. } => FileError::new(format!(
            "line {line}: a second YAML document begins without `---`"
        )),
        Error::UnsupportedTag { tag, .. } if tag == "!unsafe" => FileError::new(format!(
            "line {line}: baton does not read `!unsafe`: use the output of `ansible-inventory --list`"
        )),
        _ if is_template => FileError::new(format!(
            "line {line}: not valid YAML: if this is a template, render it first"
        )),
        _ => FileError::new(format!(
            "line {line}: not valid YAML: check the indentation, and put passwords in quotes"
        )),
    })
}

/// Why a [`Builder`] stopped the parser.
#[derive(Clone, Copy)]
enum Fault {
    Memory,
    Rows,
    RepeatedKey,
}

impl Fault {
    fn error(self, line: u64) -> FileError {
        match self {
            Self::Memory => FileError::new(
                "the file has too many values, or too many levels of them: split it, or use CSV",
            ),
            Self::Rows => FileError::too_many(ROWS_MAX, "machines"),
            Self::RepeatedKey => FileError::new(format!("line {line}: a key is given twice")),
        }
    }
}

#[derive(Default)]
struct State {
    memory: Cell<usize>,
    fault: Cell<Option<Fault>>,
    /// The entries of the top level, if that is a map.
    top: RefCell<Vec<(String, Value)>>,
}

impl State {
    fn check<E: de::Error>(&self, is_fine: bool, fault: Fault) -> Result<(), E> {
        if is_fine {
            return Ok(());
        }
        self.fault.set(Some(fault));
        Err(E::custom("stopped"))
    }

    fn charge<E: de::Error>(&self, bytes: usize) -> Result<(), E> {
        self.memory.set(self.memory.get() + bytes);
        self.check(self.memory.get() <= MEMORY_BYTES_MAX, Fault::Memory)
    }

    fn error(&self, line: u64) -> FileError {
        self.fault.get().unwrap_or(Fault::Memory).error(line)
    }

    fn into_tree(self, root: Value) -> Tree {
        match root {
            Value::Object(_) => Tree::Map(self.top.into_inner()),
            other => Tree::Other(other),
        }
    }
}

/// Builds one value.
#[derive(Clone, Copy)]
struct Builder<'a> {
    state: &'a State,
    is_root: bool,
}

impl<'a> Builder<'a> {
    const fn root(state: &'a State) -> Self {
        Self {
            state,
            is_root: true,
        }
    }

    const fn child(self) -> Self {
        Self {
            is_root: false,
            ..self
        }
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        self.state.charge(VALUE_BYTES)?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i128<E>(self, value: i128) -> Result<Value, E> {
        Ok((value as f64).into())
    }

    fn visit_u128<E>(self, value: u128) -> Result<Value, E> {
        Ok((value as f64).into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        // A password such as `12e999` must stay a number to be reported, and JSON has no infinity.
        Ok(if value.is_finite() { value } else { f64::MAX }.into())
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<Value, E> {
        self.state.charge(value.len())?;
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        // A list starts with room for four values.
        self.state.charge(4 * VALUE_BYTES)?;
        let mut list = Vec::new();
        while let Some(value) = access.next_element_seed(self.child())? {
            self.state.check(list.len() < ROWS_MAX, Fault::Rows)?;
            list.push(value);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        self.state.charge(MAP_BYTES)?;
        let mut map = Map::new();
        while let Some(key) = access.next_key::<String>()? {
            self.state.charge(VALUE_BYTES + key.len())?;
            self.state
                .check(!map.contains_key(&key), Fault::RepeatedKey)?;
            let value = access.next_value_seed(self.child())?;
            if self.is_root {
                let mut top = self.state.top.borrow_mut();
                self.state.check(top.len() < ROWS_MAX, Fault::Rows)?;
                top.push((key, value));
            } else {
                map.insert(key, value);
            }
        }
        Ok(Value::Object(map))
    }
}
