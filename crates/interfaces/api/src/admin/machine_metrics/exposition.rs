//! Writes up to millions of gauges in the text format of Prometheus.
//!
//! The format groups samples by metric, but they are collected by machine. So the labels of each
//! machine and sensor are escaped once, and the text, which is four times as large, is produced in
//! chunks as the client reads it. `prometheus_client` can only write all at once.

use std::collections::BTreeMap;
use std::ops::Range;

/// A chunk takes less than a millisecond to write, and few system calls to send.
const CHUNK_BYTES: usize = 256 << 10;

/// A metric of an [`Exposition`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Metric(usize);

/// A set of labels of an [`Exposition`].
#[derive(Clone, Copy)]
pub(super) struct Labels(usize);

#[derive(Default)]
pub(super) struct Exposition {
    /// Each name with its help text.
    metrics: BTreeMap<String, (Metric, &'static str)>,
    /// The samples of each metric.
    samples: Vec<Vec<(Labels, f64)>>,
    /// Where `text` has the labels of the parent of each set, and its own.
    sets: Vec<[Range<usize>; 2]>,
    text: Vec<u8>,
    /// How many samples of the first metric are in earlier chunks.
    written: usize,
}

impl Exposition {
    /// Returns the metric of this name. Each run of other characters than ASCII letters and digits
    /// becomes one `_`. The name must begin with a letter.
    pub(super) fn metric(&mut self, name: &str, help: &'static str) -> Metric {
        let mut valid = String::new();
        for letter in name.chars() {
            if letter.is_ascii_alphanumeric() {
                valid.push(letter);
            } else if !valid.ends_with('_') {
                valid.push('_');
            }
        }
        let entry = self.metrics.entry(valid).or_insert_with(|| {
            self.samples.push(Vec::new());
            (Metric(self.samples.len() - 1), help)
        });
        entry.0
    }

    /// Returns the set of these labels and of those of `parent`, which must have no parent itself.
    /// Empty values are left out.
    pub(super) fn labels(&mut self, parent: Option<Labels>, pairs: &[(&str, &str)]) -> Labels {
        let inherited = parent.map_or(0..0, |parent| self.sets[parent.0][1].clone());
        let (start, text) = (self.text.len(), &mut self.text);
        for (name, value) in pairs.iter().filter(|(_, value)| !value.is_empty()) {
            if text.len() > start || !inherited.is_empty() {
                text.push(b',');
            }
            text.extend_from_slice(name.as_bytes());
            text.extend_from_slice(b"=\"");
            for byte in value.bytes() {
                match byte {
                    b'\\' | b'"' => text.extend_from_slice(&[b'\\', byte]),
                    b'\n' => text.extend_from_slice(b"\\n"),
                    // The format has no escapes for other control characters.
                    ..b' ' => text.push(b' '),
                    _ => text.push(byte),
                }
            }
            text.push(b'"');
        }
        self.sets.push([inherited, start..text.len()]);
        Labels(self.sets.len() - 1)
    }

    pub(super) fn add(&mut self, metric: Metric, labels: Labels, value: impl Into<f64>) {
        self.samples[metric.0].push((labels, value.into()));
    }

    /// Removes and returns the next part of the text; `None` at its end.
    pub(super) fn next_chunk(&mut self) -> Option<Vec<u8>> {
        // With room for the line that crosses the limit.
        let mut out = Vec::with_capacity(CHUNK_BYTES + 4096);
        while let Some((name, (metric, help))) = self.metrics.first_key_value() {
            for (labels, value) in &self.samples[metric.0][self.written..] {
                if out.len() >= CHUNK_BYTES {
                    return Some(out);
                }
                if self.written == 0 {
                    out.extend(format!("# HELP {name} {help}\n# TYPE {name} gauge\n").bytes());
                }
                self.written += 1;
                out.extend_from_slice(name.as_bytes());
                out.push(b'{');
                for range in self.sets[labels.0].clone() {
                    out.extend_from_slice(&self.text[range]);
                }
                out.extend_from_slice(b"} ");
                // Faster than `Display`. Writing to memory cannot fail.
                drop(serde_json::to_writer(&mut out, value));
                out.push(b'\n');
            }
            self.metrics.pop_first();
            self.written = 0;
        }
        (!out.is_empty()).then_some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_have_each_sample_once_below_the_header_of_its_metric() {
        let mut out = Exposition::default();
        let [b, a, _] = ["b", "a}\n ü", "unused"].map(|name| out.metric(name, "Help"));
        let parent = out.labels(None, &[("empty", ""), ("p", "\"\\\n\0ü")]);
        for number in 0..20_000 {
            let labels = out.labels(Some(parent), &[("n", &number.to_string())]);
            out.add(b, labels, number);
            out.add(a, labels, number);
        }
        let mut wanted = String::new();
        for name in ["a_", "b"] {
            wanted += &format!("# HELP {name} Help\n# TYPE {name} gauge\n");
            let line = |n| format!(r#"{name}{{p="\"\\\n ü",n="{n}"}} {n}.0"#) + "\n";
            wanted.extend((0..20_000).map(line));
        }
        let chunks = Vec::from_iter(std::iter::from_fn(|| out.next_chunk()));
        assert!(chunks.len() > 2 && chunks.concat() == wanted.as_bytes());
    }
}
