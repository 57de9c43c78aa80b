//! `ssl.principal.mapping.rules`: maps a certificate's subject to a user name, like Apache Kafka's
//! `SslPrincipalMapper`.
//!
//! The rules are tried in order. The property is split into rules with the same patterns as in
//! Kafka, so that unusual rules have the same meaning or are rejected.

use std::sync::LazyLock;

use regex::{Captures, Regex};

/// The principal mapping rules of a listener.
#[derive(Debug)]
pub struct SslPrincipalMapper(Vec<MappingRule>);

#[derive(Debug)]
enum MappingRule {
    /// Uses the subject unchanged.
    Default,
    Replace {
        pattern: Regex,
        whole: Regex,
        replacement: String,
        case: CaseConversion,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CaseConversion {
    Unchanged,
    Lower,
    Upper,
}

/// The reason why a principal mapping rule is invalid.
#[derive(Debug, thiserror::Error)]
pub enum MappingRuleError {
    /// This rule has neither of the two supported forms.
    #[error("invalid rule `{0}`; expected DEFAULT or RULE:pattern/replacement/[L|U]")]
    InvalidSyntax(String),
    /// The pattern of a rule does not compile.
    #[error("invalid regular expression in rule `{rule}`: {error}")]
    InvalidPattern {
        /// The text of the rule.
        rule: String,
        /// The error from compiling the pattern.
        error: regex::Error,
    },
}

const RULE: &str = r"(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?).*?|(?:.*?)";
static SPLITTER: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(&format!(r"\s*({RULE})\s*(?:,\s*|$)")).expect("the pattern is valid")
});
static PARSER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!(r"\A(?:{RULE})")).expect("the pattern is valid"));

impl Default for SslPrincipalMapper {
    fn default() -> Self {
        Self(vec![MappingRule::Default])
    }
}

impl SslPrincipalMapper {
    /// Parses the rules. `None` means `DEFAULT`.
    pub fn read(text: Option<&str>) -> Result<Self, MappingRuleError> {
        let mut rules = Vec::new();
        for found in SPLITTER.captures_iter(text.unwrap_or("DEFAULT").trim()) {
            let rule = found.get(1).map_or("", |rule| rule.as_str());
            let parts = PARSER.captures(rule).filter(|parts| parts[0].len() == rule.len());
            let parts = parts.ok_or_else(|| MappingRuleError::InvalidSyntax(rule.to_owned()))?;
            if parts.get(1).is_some() {
                rules.push(MappingRule::Default);
            } else if let (Some(pattern), Some(replacement)) = (parts.get(2), parts.get(3)) {
                let compiled = |pattern: &str| {
                    Regex::new(pattern).map_err(|error| MappingRuleError::InvalidPattern {
                        rule: rule.to_owned(),
                        error,
                    })
                };
                let whole = compiled(&format!(r"\A(?:{})\z", pattern.as_str()))?;
                let pattern = compiled(pattern.as_str())?;
                let case = match parts.get(4).map_or("", |case| case.as_str()) {
                    "L" => CaseConversion::Lower,
                    "U" => CaseConversion::Upper,
                    _ => CaseConversion::Unchanged,
                };
                let replacement = replacement.as_str().to_owned();
                rules.push(MappingRule::Replace { pattern, whole, replacement, case });
            }
        }
        Ok(Self(rules))
    }

    /// Returns the user name for a subject, or `None` if no rule matches.
    pub fn name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            MappingRule::Default => Some(subject.to_owned()),
            // The pattern must match the whole subject, but the replacement applies to every match
            // within it.
            MappingRule::Replace { whole, .. } if !whole.is_match(subject) => None,
            MappingRule::Replace { pattern, replacement, case, .. } => {
                let name = replace_all(subject, pattern, replacement)?;
                Some(match case {
                    CaseConversion::Unchanged => name,
                    CaseConversion::Lower => name.to_lowercase(),
                    CaseConversion::Upper => name.to_uppercase(),
                })
            }
        })
    }
}

/// Replaces all matches of a pattern. As in Java, an empty match directly after another match
/// counts. Returns `None` if the replacement refers to a group that does not exist.
fn replace_all(text: &str, pattern: &Regex, replacement: &str) -> Option<String> {
    let mut result = String::new();
    let mut copied = 0;
    let mut from = 0;
    while let Some(found) = pattern.captures_at(text, from) {
        let range = found.get(0)?.range();
        result.push_str(&text[copied..range.start]);
        expand(&mut result, &found, replacement)?;
        copied = range.end;
        from = range.end;
        if range.is_empty() {
            let Some(next) = text[from..].chars().next() else { break };
            from += next.len_utf8();
        }
    }
    result.push_str(&text[copied..]);
    Some(result)
}

/// Appends a replacement, in which `$1` refers to a group and a backslash escapes the next
/// character. As in Apache Kafka, a reference to a missing group is kept literally if the pattern
/// has any groups.
fn expand(result: &mut String, found: &Captures<'_>, replacement: &str) -> Option<()> {
    let groups = found.len() - 1;
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => result.push(chars.next()?),
            '$' => {
                let first = chars.next_if(char::is_ascii_digit)?.to_digit(10)?;
                let mut group = usize::try_from(first).ok()?;
                if group > groups {
                    if groups == 0 {
                        return None;
                    }
                    result.push('$');
                    result.extend(char::from_digit(first, 10));
                    continue;
                }
                while let Some(digit) = chars.peek().and_then(|next| next.to_digit(10)) {
                    let longer = group * 10 + usize::try_from(digit).ok()?;
                    if longer > groups {
                        break;
                    }
                    group = longer;
                    chars.next();
                }
                result.push_str(found.get(group).map_or("", |part| part.as_str()));
            }
            _ => result.push(c),
        }
    }
    Some(())
}

/// The fuzz target for rules and a subject.
pub(crate) fn fuzz(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (rules, subject) = text.split_once('\n').unwrap_or((&text, "CN=a,O=b"));
    if let Ok(rules) = SslPrincipalMapper::read(Some(rules)) {
        rules.name(subject);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALICE: &str = "CN=Alice,OU=clients,O=Example";

    #[test]
    fn principal_names_match_apache_kafka() {
        for (rules, subject, expected) in [
            (None, ALICE, Some(ALICE)),
            (Some("DEFAULT"), ALICE, Some(ALICE)),
            (Some("RULE:^CN=([^,]+),OU=clients,.*$/$1/L,DEFAULT"), ALICE, Some("alice")),
            (Some("RULE:^CN=([^,]+),OU=clients,.*$/$1/L,DEFAULT"), "CN=B,O=x", Some("CN=B,O=x")),
            (Some("RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/U"), ALICE, Some("ALICE@CLIENTS")),
            (Some("RULE:^CN=(.*?),.*$/$1@$4/"), ALICE, Some("Alice@$4")),
            (Some("RULE:^CN=(.*?),.*$/$12/"), ALICE, Some("Alice2")),
            (Some(r"RULE:^CN=(.*?),.*$/a\/$1\$/"), ALICE, Some("a/Alice$")),
            (Some("RULE:^CN=Bob,.*$/bob/"), ALICE, None),
            (Some("RULE:^CN=Bob,.*$/bob/ ,  RULE:.*clients.*/x/"), ALICE, Some("x")),
            (Some("RULE:CN=/x/"), ALICE, None),
            (Some("RULE:.*/x/"), ALICE, Some("xx")),
            (Some(""), ALICE, None),
        ] {
            let name = SslPrincipalMapper::read(rules).expect("readable").name(subject);
            assert_eq!(name.as_deref(), expected, "{rules:?}");
        }
    }

    #[test]
    fn invalid_rule_is_rejected() {
        for text in ["DEFAULTS", "RULE:a", "RULE:a/b", "RULE:(/b/", "x,DEFAULT", "RULE:a/b/LU"] {
            assert!(SslPrincipalMapper::read(Some(text)).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_rules_do_not_panic(text: String, pattern in "[.*$a-c()=^]*", with in "[$0-9x\\\\]*") {
            fuzz(text.as_bytes());
            fuzz(format!("RULE:{pattern}/{with}/L\nabc=a").as_bytes());
        }
    }
}
