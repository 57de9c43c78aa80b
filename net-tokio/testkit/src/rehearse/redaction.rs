//! Keeps the values of `--env` out of everything that a rehearsal prints or saves, because any of them may be a secret.
//!
//! A program may print a value or use it in a name, and a command may repeat it. There it is replaced with a reference,
//! `{env.NAME}`, which a replay resolves from its own environment. `{env.NAME.N}` stands for a part of the value.

use std::cmp::Reverse;

use verdict_core::printable::{escape, is_unprintable};

use crate::fault_injection::Fault;

/// A shorter text, such as `1` or `on`, cannot be distinguished from the rest of a report.
const TEXT_BYTES_MIN: usize = 4;
/// A shorter text is replaced only as a whole word, so that `test` does not change `pytest`.
const SUBSTRING_BYTES_MIN: usize = 8;
/// How the names of credentials end in a connection string.
const SECRET_PARAMETERS: [&str; 6] = ["password", "pass", "pwd", "secret", "token", "key"];
/// The end of an abbreviated key or value.
const ELLIPSIS: &[u8] = "…".as_bytes();

/// Replaces the values of variables with references.
#[derive(Clone, Debug)]
pub(super) struct Redactor {
    /// Each text and its reference, longest first.
    texts: Vec<(String, String)>,
}

impl Redactor {
    /// `is_public` selects the texts that stay as they are.
    pub(super) fn new(env: &[(String, String)], is_public: impl Fn(&str) -> bool) -> Self {
        let mut texts = references(env);
        texts.retain(|(text, _)| text.len() >= TEXT_BYTES_MIN && !is_public(text));
        // A reference stays whole if its text is redacted again, even if a value is a variable's name.
        let references: Vec<_> = texts.iter().map(|(_, it)| (it.clone(), it.clone())).collect();
        texts.extend(references);
        texts.sort_by_key(|(text, _)| Reverse(text.len()));
        Self { texts }
    }

    pub(super) fn text(&self, text: &str) -> String {
        self.prefix(text.as_bytes(), text.len()).0
    }

    /// Returns a text as one line of a report.
    pub(super) fn line(&self, text: &str) -> String {
        escape(&self.text(text))
    }

    pub(super) fn faults(&self, faults: &[Fault]) -> Vec<Fault> {
        let mut faults = faults.to_vec();
        faults.iter_mut().for_each(|fault| map_names(fault, |name| self.text(name)));
        faults
    }

    /// Returns the length of the longest text, by which a caller of [`Self::prefix`] must read ahead.
    pub(super) fn lookahead(&self) -> usize {
        self.texts.first().map_or(0, |(text, _)| text.len())
    }

    /// Redacts the first `length` bytes, and a value that begins in them. Also returns the number of bytes used.
    pub(super) fn prefix(&self, bytes: &[u8], length: usize) -> (String, usize) {
        let mut redacted = Vec::new();
        let mut at = 0;
        while at < length.min(bytes.len()) {
            let found = self.texts.iter().find_map(|(text, reference)| {
                Some((match_length(text.as_bytes(), bytes, at)?, reference.as_bytes()))
            });
            let (used, replacement) = found.unwrap_or((1, &bytes[at..=at]));
            redacted.extend_from_slice(replacement);
            at += used;
        }
        (String::from_utf8_lossy(&redacted).into_owned(), at)
    }
}

/// Returns the number of bytes from `at` on that are `text`, or its abbreviation.
fn match_length(text: &[u8], bytes: &[u8], at: usize) -> Option<usize> {
    let length = text.iter().zip(&bytes[at..]).take_while(|(one, other)| one == other).count();
    if length < text.len() {
        let is_abbreviated = length >= TEXT_BYTES_MIN && bytes[at + length..].starts_with(ELLIPSIS);
        return is_abbreviated.then_some(length);
    }
    let splits_word = |boundary: usize| {
        let pair = boundary.checked_sub(1).and_then(|before| bytes.get(before..=boundary));
        pair.is_some_and(|pair| pair.iter().all(u8::is_ascii_alphanumeric))
    };
    let is_word = !splits_word(at) && !splits_word(at + length);
    (is_word || length >= SUBSTRING_BYTES_MIN).then_some(length)
}

/// Replaces the names in a fault that the program has chosen.
pub(super) fn map_names(fault: &mut Fault, map: impl Fn(&str) -> String) {
    let mut end = fault.act.len();
    for name in fault.role_subjects().iter().rev() {
        if let Some(start) = fault.act[..end].rfind(name) {
            fault.act.replace_range(start..start + name.len(), &map(name));
            end = start;
        }
    }
    let at = &mut fault.at;
    for name in [&mut at.client, &mut at.id, &mut at.group, &mut at.partition, &mut at.key]
        .into_iter()
        .flatten()
    {
        *name = map(name);
    }
}

/// Returns each text in which a value can appear, with its reference.
pub(super) fn references(env: &[(String, String)]) -> Vec<(String, String)> {
    let mut references = Vec::new();
    for (name, value) in env {
        references.push((value.clone(), format!("{{env.{name}}}")));
        let numbered = parts(value).into_iter().zip(1..);
        references.extend(
            numbered.map(|(part, number): (_, u32)| (part, format!("{{env.{name}.{number}}}"))),
        );
    }
    references
}

/// Returns the texts between the placeholders and the line breaks of a value, the password of a URL,
/// the value as it appears in a JSON string, and the credentials of a connection string.
fn parts(value: &str) -> Vec<String> {
    let mut between = Vec::new();
    let mut start = 0;
    for (open, _) in value.match_indices('{') {
        let is_name = |it: char| it.is_alphanumeric() || "-_.".contains(it);
        if let Some(rest) = value[open + 1..].trim_start_matches(is_name).strip_prefix('}') {
            between.push(&value[start..open]);
            start = value.len() - rest.len();
        }
    }
    between.push(&value[start..]);
    let lines = between.into_iter().flat_map(|it| it.split(is_unprintable)).map(str::trim);
    let password = || Some(value.split_once("://")?.1.rsplit_once('@')?.0.split_once(':')?.1);
    let json = serde_json::Value::from(value).to_string();
    let forms = lines.chain(password()).chain([&json[1..json.len() - 1]]);
    forms.chain(secret_parameters(value)).map(str::to_owned).collect()
}

/// Returns the credentials among the `name=value` pairs of a connection string or a JAAS configuration.
fn secret_parameters(value: &str) -> impl Iterator<Item = &str> {
    value.match_indices('=').filter_map(|(at, _)| {
        let name = value[..at].trim_end().to_lowercase();
        let rest = value[at + 1..].trim_start();
        let quoted = ['"', '\''].into_iter().find_map(|it| rest.strip_prefix(it)?.split(it).next());
        let secret = quoted.or_else(|| rest.split([' ', '&', ';']).next());
        secret.filter(|_| SECRET_PARAMETERS.iter().any(|it| name.ends_with(it)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redacted(value: &str, text: &str) -> String {
        Redactor::new(&[("A".to_owned(), value.to_owned())], |_| false).text(text)
    }

    #[test]
    fn value_is_replaced_in_the_forms_in_which_programs_print_it() {
        for (value, text, expected) in [
            ("battery-é", "xbattery-éx", "x{env.A}x"),
            ("pg://u:horse@{db}/x", "to pg://u:horse@127.0.0.1:5/x", "to {env.A.1}127.0.0.1:5/x"),
            ("pg://u:horse@{db}/x", "password=horse", "password={env.A.3}"),
            ("line one\r\nline two", "line two", "{env.A.3}"),
            ("say \"horse\"", r#"{"a":"say \"horse\""}"#, r#"{"a":"{env.A.2}"}"#),
            ("host=db password=horse port=1", "horse", "{env.A.3}"),
            ("pg://db/x?user=a&password=horse&a=b", "horse", "{env.A.3}"),
            ("Server=db;Pwd='a horse';", "a horse", "{env.A.3}"),
            ("correct-horse", "`correct-h…`", "`{env.A}…`"),
        ] {
            assert_eq!(redacted(value, text), expected);
        }
    }

    #[test]
    fn only_the_names_in_a_move_are_replaced() {
        let redactor = Redactor::new(&[("A".to_owned(), "leader".to_owned())], |_| false);
        let fault = |name| {
            let act = format!("move-leader {name}-0 leader({name}-1)");
            [Fault::at_request("Produce", &act).of_partition(&format!("{name}-0"))]
        };
        assert_eq!(redactor.faults(&fault("leader")), fault("{env.A}"));
    }

    #[test]
    fn short_value_does_not_change_other_words() {
        assert_eq!(redacted("1", "order-1"), "order-1");
        assert_eq!(redacted("test", "pytest tests test"), "pytest tests {env.A}");
    }

    #[test]
    fn value_that_begins_in_a_prefix_is_replaced_whole() {
        let redactor = Redactor::new(&[("A".to_owned(), "horse".to_owned())], |_| false);
        assert_eq!(redactor.prefix(b"a horse runs", 4), ("a {env.A}".to_owned(), 7));
    }
}
