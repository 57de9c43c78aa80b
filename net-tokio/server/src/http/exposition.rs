//! Writes the Prometheus text exposition format.

use std::fmt::{Display, Write};

/// The content type of the format.
pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A buffer of metrics in the exposition format.
#[derive(Default)]
pub(super) struct MetricsWriter(String);

impl MetricsWriter {
    /// Writes the HELP and TYPE lines of a metric. `kind` is `counter`, `gauge` or `summary`.
    pub(super) fn family(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a `String` cannot fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Writes one sample.
    pub(super) fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.0.push_str(name);
        let mut separator = '{';
        for (label, text) in labels {
            // Writing to a `String` cannot fail.
            let _ = write!(self.0, "{separator}{label}=\"");
            for character in text.chars() {
                match character {
                    '\\' => self.0.push_str("\\\\"),
                    '"' => self.0.push_str("\\\""),
                    '\n' => self.0.push_str("\\n"),
                    other => self.0.push(other),
                }
            }
            self.0.push('"');
            separator = ',';
        }
        if !labels.is_empty() {
            self.0.push('}');
        }
        let _ = writeln!(self.0, " {value}");
    }

    /// Writes a metric that has a single sample without labels.
    pub(super) fn single(&mut self, name: &str, kind: &str, help: &str, value: impl Display) {
        self.family(name, kind, help);
        self.sample(name, &[], value);
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped() {
        let mut text = MetricsWriter::default();
        text.family("a_total", "counter", "As.");
        text.sample("a_total", &[("topic", "a\"b\\c\nd"), ("x", "é")], 1.5);
        text.single("b", "gauge", "Bs.", 2);
        let expected = "# HELP a_total As.\n# TYPE a_total counter\n\
            a_total{topic=\"a\\\"b\\\\c\\nd\",x=\"é\"} 1.5\n# HELP b Bs.\n# TYPE b gauge\nb 2\n";
        assert_eq!(text.into_text(), expected);
    }
}
