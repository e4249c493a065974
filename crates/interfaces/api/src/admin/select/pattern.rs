//! Patterns in selectors: `*` is any text, and `[01-40,45]` is one of these numbers, as in the
//! host lists of Slurm and ClusterShell.

/// Digits of a number in a range; more would not fit into 64 bits.
const DIGITS_MAX: usize = 18;

/// Ranges of numbers, such as `01-40,45`. Each number is padded with zeros to the width of its
/// range's first number. The entries are the width and the first number, and the last number.
/// They are sorted, and those of one width do not overlap.
#[derive(Debug)]
struct Numbers(Vec<((usize, u64), u64)>);

impl Numbers {
    fn parse(list: &str) -> Option<Self> {
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            let (width, first, last) = (first.len(), number(first)?, number(last)?);
            (first <= last).then_some(((width, first), last))
        };
        let mut all: Vec<_> = list.split(',').map(range).collect::<Option<_>>()?;
        all.sort_unstable();
        all.dedup_by(|((width, first), last), ((known_width, _), known_last)| {
            let overlaps = width == known_width && first <= known_last;
            if overlaps {
                *known_last = (*known_last).max(*last);
            }
            overlaps
        });
        Some(Self(all))
    }

    fn contains(&self, digits: &str) -> bool {
        let narrowest = if digits.starts_with('0') {
            digits.len()
        } else {
            1
        };
        number(digits).is_some_and(|number| {
            (narrowest..=digits.len()).any(|width| {
                let before = &self.0[..self.0.partition_point(|one| one.0 <= (width, number))];
                before
                    .last()
                    .is_some_and(|((own, _), last)| *own == width && number <= *last)
            })
        })
    }
}

fn number(digits: &str) -> Option<u64> {
    let is_number = digits.len() <= DIGITS_MAX && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_number)
}

#[derive(Debug)]
enum Part {
    Text(String),
    Any,
    Numbers(Numbers),
}

/// A pattern with host ranges, such as `node[01-40]`. It is never expanded into a list of names, so
/// a large range costs nothing extra.
#[derive(Debug)]
pub(super) struct HostRange(Vec<Part>);

impl HostRange {
    /// `None` for a word without brackets.
    ///
    /// # Errors
    /// The brackets do not contain numbers and ranges.
    pub(super) fn parse(word: &str) -> Result<Option<Self>, String> {
        if !word.contains(['[', ']']) {
            return Ok(None);
        }
        let invalid = || format!("'{word}' is not a host range such as node[01-40,45]");
        let (mut parts, mut rest) = (Vec::new(), word);
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix('*') {
                parts.push(Part::Any);
                rest = after;
            } else if let Some(after) = rest.strip_prefix('[') {
                let (inside, after) = after.split_once(']').ok_or_else(invalid)?;
                parts.push(Part::Numbers(Numbers::parse(inside).ok_or_else(invalid)?));
                rest = after;
            } else {
                let (text, after) = rest.split_at(rest.find(['*', '[']).unwrap_or(rest.len()));
                if text.contains(']') {
                    return Err(invalid());
                }
                parts.push(Part::Text(text.to_owned()));
                rest = after;
            }
        }
        Ok(Some(Self(parts)))
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        // Most ranges of a long list end here.
        if matches!(self.0.first(), Some(Part::Text(start)) if !text.starts_with(start)) {
            return false;
        }
        // The offsets in `text` at which a match of the parts processed so far can end, in
        // ascending order.
        let mut ends = vec![0];
        for part in &self.0 {
            let Some(&first) = ends.first() else {
                return false;
            };
            ends = match part {
                Part::Any => (first..=text.len()).collect(),
                Part::Text(wanted) => {
                    let fits = |at: &usize| text.get(*at..).is_some_and(|t| t.starts_with(wanted));
                    let starts = ends.into_iter().filter(fits);
                    starts.map(|at| at + wanted.len()).collect()
                }
                Part::Numbers(ranges) => {
                    let is_number = |start: usize, end: usize| {
                        let digits = text.get(start..end).filter(|d| d.len() <= DIGITS_MAX);
                        digits.is_some_and(|d| ranges.contains(d))
                    };
                    (first..=text.len())
                        .filter(|end| ends.iter().any(|start| is_number(*start, *end)))
                        .collect()
                }
            };
        }
        ends.contains(&text.len())
    }
}

/// Splits a list at the commas that are not in brackets.
pub(super) fn split_list(text: &str) -> impl Iterator<Item = &str> {
    let mut is_inside = false;
    text.split(move |c| {
        is_inside = c == '[' || is_inside && c != ']';
        c == ',' && !is_inside
    })
}

#[cfg(test)]
mod tests {
    use super::super::glob_matches;
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn matches(pattern: &str, text: &str) -> bool {
        HostRange::parse(pattern).unwrap().unwrap().matches(text)
    }

    #[test]
    fn zeros_count() {
        assert!(matches("node[01-40]", "node07") && !matches("node[01-40]", "node7"));
        assert!(matches("node[1-40]", "node7") && !matches("node[1-40]", "node07"));
        assert!(matches("r[1-2]n[08-120,200]", "r2n100") && !matches("n[1-4]", "n41"));
        for wrong in [
            "n[", "n]", "n[]", "n[4-1]", "n[a-c]", "n[1-]", "n[+1]", "n[[1]]",
        ] {
            assert!(HostRange::parse(wrong).is_err(), "{wrong}");
        }
        let list: Vec<&str> = split_list("a[1,2],b,c[3]").collect();
        assert_eq!(list, ["a[1,2]", "b", "c[3]"]);
    }

    proptest! {
        #[test]
        fn a_range_matches_what_its_expansion_matches(
            before in "[a1*]{0,2}",
            ranges in vec((0..12_u32, 0..100_u32, 1..3_usize), 1..3),
            after in "[ä0*]{0,2}",
            text in "a?[012]{1,3}ä?",
        ) {
            let written = ranges.iter().map(|(first, more, width)| format!("{first:0width$}-{}", first + more));
            let pattern = format!("{before}[{}]{after}", written.collect::<Vec<_>>().join(","));
            let is_wanted = ranges.iter().any(|(first, more, width)| {
                (*first..=first + more).any(|n| glob_matches(&format!("{before}{n:0width$}{after}"), &text))
            });
            prop_assert_eq!(matches(&pattern, &text), is_wanted, "{}", pattern);
        }
    }
}
