//! Checks that a program processed its input exactly once: each committed input record must have
//! one committed output record.
//!
//! The check treats the program as a black box. It identifies each record by its match key
//! ([`MatchKey`]) and compares the two sides. An output that is not one record per input record is
//! compared with that of another run instead ([`content`]).

mod compare;
pub(crate) mod content;
mod match_key;
mod mismatch;

pub use self::content::IgnoredField;
pub use self::match_key::MatchKey;
pub use self::mismatch::Mismatch;
pub(crate) use self::mismatch::{abbreviate, summarize};

/// The input and output topics of a program, and how their records are matched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExactlyOnceCheck {
    /// The input topics.
    pub from: Vec<String>,
    /// The output topics.
    pub to: Vec<String>,
    /// The record field that matches an output to its input.
    pub by: MatchKey,
}
