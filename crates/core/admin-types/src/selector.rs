//! The terms of a selector, and the slips that make one wider than it was meant.

use std::fmt;

/// A selector as a user has given it: the arguments of a command, or one text.
pub struct Selector<'a>(Vec<&'a str>);

/// What a command does with the selected machines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Impact {
    Reads,
    /// An emergency stop, which no slip may delay.
    Stops,
    Changes,
    Erases,
}

impl Impact {
    /// Returns the description of a slip as a warning.
    ///
    /// # Errors
    /// The command erases.
    pub fn judge(self, slip: Option<String>) -> Result<Option<String>, String> {
        match slip {
            Some(slip) if self == Self::Erases => Err(slip),
            warning => Ok(warning),
        }
    }
}

impl<'a> Selector<'a> {
    pub fn new(arguments: impl IntoIterator<Item = &'a str>) -> Self {
        Self(arguments.into_iter().collect())
    }

    #[must_use]
    pub fn is_filter(term: &str) -> bool {
        term.contains(['=', '<', '>'])
    }

    fn terms(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .flat_map(|argument| argument.split_whitespace())
    }

    /// Returns a warning about a slip, such as an empty shell variable.
    ///
    /// # Errors
    /// The selection could be too wide for this impact.
    pub fn check(&self, impact: Impact) -> Result<Option<String>, String> {
        let has_empty_argument = self.0.iter().any(|argument| argument.trim().is_empty());
        if self.terms().next().is_none() && impact != Impact::Reads {
            return Err("the selector is empty; `*` selects all nodes".to_owned());
        }
        let mut names = self
            .terms()
            .filter(|term| !Self::is_filter(term))
            .flat_map(|term| term.split(','));
        if let Some(name) = names.find(|name| name.starts_with(['!', '–', '—'])) {
            let cause = if name.starts_with('!') {
                "a name cannot be excluded; use a filter such as `rack!=r2`"
            } else {
                "an option begins with `--`, and this is a typographic dash"
            };
            let slip = format!("`{name}`: {cause}");
            return if matches!(impact, Impact::Reads | Impact::Stops) {
                Ok(Some(slip))
            } else {
                Err(slip)
            };
        }
        if !self.terms().all(Self::is_filter) {
            return Ok(
                has_empty_argument.then(|| "an argument of the selector is empty".to_owned())
            );
        }
        let lacks_value = |term: &&str| {
            let (key, values) = term.split_once('=').unwrap_or_default();
            // Only these two are empty for most nodes.
            matches!(key, "group" | "group!" | "error") && values.split(',').any(str::is_empty)
        };
        let cause = match self.terms().find(lacks_value) {
            _ if has_empty_argument => "an argument is empty".to_owned(),
            Some(term) => format!("`{term}` has an empty value"),
            // Scripts that join their terms have such spaces too.
            None => {
                let has_gap = self.0.iter().any(|one| one.split(' ').any(str::is_empty));
                return Ok(has_gap.then(|| {
                    "the selector has a spare space, and names no node; is a variable empty?"
                        .to_owned()
                }));
            }
        };
        impact.judge(Some(format!(
            "{cause}, and the selector names no node; if you mean all that match, add `'*'`"
        )))
    }
}

impl fmt::Display for Selector<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_variable_widens_no_erasure() {
        for (arguments, is_refused, warns) in [
            ("|state=active", true, true),
            ("age>1h| ", true, true),
            ("group=", true, true),
            ("group!=", true, true),
            (" state=active", false, true),
            ("group=a, state=active", true, true),
            ("|db-1", false, true),
            ("*|group=", false, false),
            ("state=enroll|error!=", false, false),
        ] {
            let selector = Selector::new(arguments.split('|'));
            assert_eq!(
                selector.check(Impact::Erases).is_err(),
                is_refused,
                "{arguments}"
            );
            assert_eq!(
                selector.check(Impact::Changes).unwrap().is_some(),
                warns,
                "{arguments}"
            );
        }
    }
}
