//! Compiles client-supplied regular expressions with resource limits. They are used by
//! ListTransactions filters (KIP-1152) and consumer group subscriptions (KIP-848). Kafka uses RE2.
//! The `regex` crate has the same syntax except for rare escapes, and also matches in linear time.

use alloc::format;

use regex::{Regex, RegexBuilder};

/// The maximum size of a compiled pattern, in bytes.
const LIMIT_BYTES: usize = 256 * 1024;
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
    let build = |text: &str| {
        RegexBuilder::new(text)
            .size_limit(LIMIT_BYTES)
            .dfa_size_limit(LIMIT_BYTES)
            .nest_limit(NEST_LIMIT)
            .build()
            .map_err(|_| InvalidPattern)
    };
    // Check the bare pattern first: "a)(b" is invalid, but becomes valid inside parentheses.
    build(pattern)?;
    build(&format!(r"\A(?:{pattern})\z"))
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

    #[test]
    fn invalid_or_oversized_pattern_is_rejected() {
        for text in ["(", "a)(b", "(?:a{1000}){1000}"] {
            assert_eq!(compile_full_match(text).err(), Some(InvalidPattern), "{text}");
        }
    }
}
