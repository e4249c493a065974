//! The building blocks of a configuration option: its value type ([`Kind`]), its flags and bounds
//! ([`spec::Rule`]), and the `section!` macro that declares options.

pub(crate) mod choice;
pub(crate) mod kinds;
pub(crate) mod raw;
pub(crate) mod section;
pub(crate) mod spec;

use raw::Raw;

/// The reason why a value is invalid for its option, as a phrase such as "is negative". The error
/// message puts "`section.key` = value" before the phrase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misfit(pub String);

/// A kind (value type) of configuration option: how such a value is read from the file or an
/// environment variable, and how it is written back.
///
/// `read` and `write` are inverse: `read(&write(&value)) == Ok(value)`.
pub trait Kind {
    /// The type that the rest of baton sees.
    type Type: Clone + PartialEq + std::fmt::Debug;
    /// Whether values are credentials, to be shown as `***`.
    const SECRET: bool = false;
    /// Whether the value is one of a few fixed words.
    const CHOICE: bool = false;
    /// Whether 0 means "off", and is therefore allowed even if the option's lower bound is higher.
    const ZERO_IS_OFF: bool = false;

    /// Describes the kind for messages and documentation: `seconds`, `list of texts`,
    /// ``one of `a`, `b` ``.
    fn describe() -> String;

    /// Converts an untyped value.
    ///
    /// # Errors
    /// A [`Misfit`] if `raw` is of another kind or outside the range of the type.
    fn read(raw: &Raw) -> Result<Self::Type, Misfit>;

    /// Converts a value to its form in a file.
    fn write(value: &Self::Type) -> Raw;

    /// Parses the untyped text of an environment variable.
    fn from_text(text: &str) -> Raw {
        Raw::Text(text.to_owned())
    }
}

/// Returns the error for a value of the wrong kind: "is not …".
pub(crate) fn not_a<K: Kind + ?Sized>() -> Misfit {
    Misfit(format!("is not {}", article(&K::describe())))
}

/// Puts "a" or "an" before the description of a kind, unless it starts with "one of" or "true".
fn article(kind: &str) -> String {
    if kind.starts_with("one of") || kind.starts_with("true") {
        kind.to_owned()
    } else if kind.starts_with(['a', 'e', 'i', 'o', 'u']) {
        format!("an {kind}")
    } else {
        format!("a {kind}")
    }
}
