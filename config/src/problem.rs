//! The errors that a configuration can have, each with its location. Loading reports all errors
//! together, not only the first.

use baton_model::error_code::ErrorCode;
use std::fmt;

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigLocation {
    /// A line of a file, counted from 1.
    Line {
        /// The file, as the operator named it.
        file: String,
        /// The line.
        line: usize,
    },
    /// An environment variable.
    Variable(String),
    /// The file as a whole.
    File(String),
}

impl fmt::Display for ConfigLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line { file, line } => write!(f, "{file}:{line}"),
            Self::Variable(name) => write!(f, "environment variable {name}"),
            Self::File(file) => f.write_str(file),
        }
    }
}

/// One error in a configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The file could not be read.
    #[error("{place}: cannot be read: {reason}")]
    Unreadable {
        /// The file.
        place: ConfigLocation,
        /// The message of the operating system.
        reason: String,
    },
    /// The file is not TOML.
    #[error("{place}: not valid TOML: {reason}")]
    Syntax {
        /// Where parsing stopped.
        place: ConfigLocation,
        /// The message of the parser.
        reason: String,
    },
    /// There is no such section or option.
    #[error("{place}: unknown {what}{hint}")]
    Unknown {
        /// Where it was given.
        place: ConfigLocation,
        /// ``section `x` `` or ``option `x.y` ``.
        what: String,
        /// `: did you mean …?`, or empty.
        hint: String,
    },
    /// Ironic has this option or section and baton does not.
    #[error("{place}: `{name}` exists in Ironic but not in baton: {instead}")]
    IronicOnly {
        /// Where it was given.
        place: ConfigLocation,
        /// `section.key` or `[section]`.
        name: String,
        /// Why baton refuses it, and what to use instead.
        instead: &'static str,
    },
    /// The option cannot have this value.
    #[error("{place}: `{name}` = {value} {reason}")]
    Misfit {
        /// Where it was given.
        place: ConfigLocation,
        /// `section.key`.
        name: String,
        /// The value as given, `***` for a credential.
        value: String,
        /// What is wrong with it, and what is allowed.
        reason: String,
    },
    /// Options that contradict each other.
    #[error("{place}: {reason}")]
    Contradiction {
        /// Where one of the contradicting options was set.
        place: ConfigLocation,
        /// A message that names the options and the condition that they must meet.
        reason: String,
    },
    /// An option of Ironic protects something, and cannot be converted.
    #[error("{place}: `{name}` protects something and cannot be carried over: {reason}")]
    NotConverted {
        /// Where it was given.
        place: ConfigLocation,
        /// `section.key`.
        name: String,
        /// Why not, and what to do instead.
        reason: String,
    },
}

impl Problem {
    /// Returns the error code for `baton explain`.
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Unreadable { .. } => ErrorCode("CFG-101"),
            Self::Syntax { .. } => ErrorCode("CFG-102"),
            Self::Unknown { .. } => ErrorCode("CFG-103"),
            Self::IronicOnly { .. } => ErrorCode("CFG-104"),
            Self::Misfit { .. } => ErrorCode("CFG-105"),
            Self::Contradiction { .. } => ErrorCode("CFG-106"),
            Self::NotConverted { .. } => ErrorCode("CFG-107"),
        }
    }
}

/// All errors of a configuration, in the order of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors {
    /// The errors; there is at least one.
    pub problems: Vec<Problem>,
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.problems.as_slice() {
            [_] => writeln!(f, "the configuration has an error:")?,
            problems => writeln!(f, "the configuration has {} errors:", problems.len())?,
        }
        for problem in &self.problems {
            writeln!(f, "  {problem} [{}]", problem.code())?;
        }
        let first = self
            .problems
            .first()
            .map_or(ErrorCode("CFG-105"), Problem::code);
        write!(
            f,
            "run `baton explain {first}` for an explanation; nothing was started or changed"
        )
    }
}

impl std::error::Error for ConfigErrors {}
