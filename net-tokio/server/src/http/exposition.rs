//! Prometheus' text format.

use std::fmt::{Display, Write};

/// What it is sent as.
pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A text that is being written.
#[derive(Default)]
pub(super) struct Exposition(String);

impl Exposition {
    /// Begins a metric. `kind` is `counter`, `gauge` or `summary`.
    pub(super) fn family(&mut self, name: &str, kind: &str, help: &str) {
        writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}").unwrap_or(());
    }

    /// One value of it.
    pub(super) fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.0.push_str(name);
        let mut before = '{';
        for (label, text) in labels {
            write!(self.0, "{before}{label}=\"").unwrap_or(());
            for character in text.chars() {
                match character {
                    '\\' => self.0.push_str("\\\\"),
                    '"' => self.0.push_str("\\\""),
                    '\n' => self.0.push_str("\\n"),
                    other => self.0.push(other),
                }
            }
            self.0.push('"');
            before = ',';
        }
        if !labels.is_empty() {
            self.0.push('}');
        }
        writeln!(self.0, " {value}").unwrap_or(());
    }

    /// A metric with one value.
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
    fn labels_hold_any_text() {
        let mut text = Exposition::default();
        text.family("a_total", "counter", "As.");
        text.sample("a_total", &[("topic", "a\"b\\c\nd"), ("x", "é")], 1.5);
        text.single("b", "gauge", "Bs.", 2);
        let expected = "# HELP a_total As.\n# TYPE a_total counter\n\
            a_total{topic=\"a\\\"b\\\\c\\nd\",x=\"é\"} 1.5\n# HELP b Bs.\n# TYPE b gauge\nb 2\n";
        assert_eq!(text.into_text(), expected);
    }
}
