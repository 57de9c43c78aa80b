//! Checks that a program processed its input exactly once: each committed input record must have
//! one committed output record.
//!
//! The check treats the program as a black box. It reads the input and output topics ([`read`]),
//! identifies each record by its match key ([`By`]), and compares the two sides ([`compare()`]).

mod compare;
mod match_key;
mod read;

pub(crate) use self::compare::{Apart, Mismatch, compare, offsets_behind, summed_up};
pub use self::match_key::By;
pub(crate) use self::read::{Fate, Offsets, Reading};

/// The input and output topics of a program, and how their records are matched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pairing {
    /// The input topics.
    pub from: Vec<String>,
    /// The output topics.
    pub to: Vec<String>,
    /// The record field that matches an output to its input.
    pub by: By,
}
