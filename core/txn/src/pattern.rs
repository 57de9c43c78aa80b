//! Compiles client-supplied regular expressions with resource limits. They are used by
//! ListTransactions filters (KIP-1152) and consumer group subscriptions (KIP-848). Kafka uses RE2.
//! The `regex` crate has nearly the same syntax, and also matches in linear time.

use alloc::format;
use alloc::string::String;

use regex::{Regex, RegexBuilder};

/// The maximum size of a compiled pattern, in bytes.
const LIMIT_BYTES: usize = 256 * 1024;
/// The parser takes about 100 bytes for each byte of a pattern, and 10 kB for each Unicode class, before
/// that limit applies.
const PATTERN_BYTES_MAX: usize = i16::MAX as usize;
const UNICODE_CLASSES_MAX: usize = 100;
/// The maximum nesting depth of a pattern.
const NEST_LIMIT: u32 = 50;

/// The error for a pattern that is invalid or exceeds the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid regular expression")]
pub struct InvalidPattern;

/// Compiles `pattern` into a regex that must match the entire input.
///
/// # Errors
/// Returns [`InvalidPattern`] if the pattern is invalid or exceeds the limits.
pub fn compile_full_match(pattern: &str) -> Result<Regex, InvalidPattern> {
    let classes = pattern.matches(r"\p").count() + pattern.matches(r"\P").count();
    if pattern.len() > PATTERN_BYTES_MAX || classes > UNICODE_CLASSES_MAX {
        return Err(InvalidPattern);
    }
    let build = |text: &str| {
        RegexBuilder::new(text)
            .size_limit(LIMIT_BYTES)
            .dfa_size_limit(LIMIT_BYTES)
            .nest_limit(NEST_LIMIT)
            .build()
            .map_err(|_| InvalidPattern)
    };
    // Check the bare pattern first: "a)(b" is invalid, but becomes valid inside parentheses.
    let pattern = translate_escapes(pattern);
    build(&pattern)?;
    build(&format!(r"\A(?:{pattern})\z"))
}

/// Replaces the escapes that differ in RE2. The `regex` crate lacks `\Q…\E`, and its Perl classes
/// cover all of Unicode, so that a few repetitions of `\w` exceed the size limit.
fn translate_escapes(pattern: &str) -> String {
    let mut translated = String::new();
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once('\\') {
        translated.push_str(before);
        let mut chars = after.chars();
        let escaped = chars.next();
        rest = chars.as_str();
        match escaped {
            Some('Q') => {
                let (literal, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
                translated.push_str(&regex::escape(literal));
                rest = after;
            }
            // A class may be nested in another, so these are valid in any position.
            Some('d') => translated.push_str("[0-9]"),
            Some('D') => translated.push_str("[^0-9]"),
            Some('s') => translated.push_str(r"[\t\n\f\r\x20]"),
            Some('S') => translated.push_str(r"[^\t\n\f\r\x20]"),
            Some('w') => translated.push_str("[0-9A-Za-z_]"),
            Some('W') => translated.push_str("[^0-9A-Za-z_]"),
            _ => {
                translated.push('\\');
                translated.extend(escaped);
            }
        }
    }
    translated + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_must_match_entire_input() {
        let pattern = compile_full_match("a|b.").expect("pattern is valid");
        assert!(pattern.is_match("a") && pattern.is_match("bc"));
        assert!(!pattern.is_match("ab") && !pattern.is_match("xa"));
    }

    fn matches(pattern: &str, input: &str) -> bool {
        compile_full_match(pattern).expect(pattern).is_match(input)
    }

    #[test]
    fn repetition_can_cover_the_longest_topic_name() {
        for pattern in [r"\w{1,249}", r"[\w.-]{1,249}", r"[\w-.]{249}", r"\S{1,249}", ".{1,249}"] {
            assert!(matches(pattern, &"a".repeat(249)), "{pattern}");
        }
    }

    #[test]
    fn perl_classes_are_ascii() {
        assert!(matches(r"\d\s\w", "1 _") && matches(r"\D\S\W", "٣\u{a0}é"));
        assert!(matches(r"[^\w]", "é") && !matches(r"\w", "é"));
    }

    #[test]
    fn quoted_text_is_literal() {
        assert!(matches(r"\Qa.\w\E.*", r"a.\wx") && !matches(r"\Qa.b\E", "axb"));
        assert!(matches(r"\Q(", "("));
    }

    #[test]
    fn escaped_backslash_does_not_start_an_escape() {
        assert!(matches(r"\\w\\Q", r"\w\Q"));
    }

    #[test]
    fn invalid_or_oversized_pattern_is_rejected() {
        for text in ["(", "a)(b", "a\\", "(?:a{1000}){1000}"] {
            assert_eq!(compile_full_match(text).err(), Some(InvalidPattern), "{text}");
        }
    }
}
