//! Checks that a program processed its input exactly once: each committed input record must have
//! one committed output record.
//!
//! The check treats the program as a black box. It reads the input and output topics ([`read`]),
//! identifies each record by its match key ([`MatchKey`]), and compares the two sides ([`compare()`]).

mod compare;
mod match_key;
mod read;

pub(crate) use self::compare::{DuplicateCause, Mismatch, compare, offsets_behind, summarize};
pub use self::match_key::MatchKey;
pub(crate) use self::read::{GroupOffsets, TopicReader, TxnOutcome};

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
