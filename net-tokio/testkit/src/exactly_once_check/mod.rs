//! Whether a program was exactly-once: each committed record of its input has one in its output.
//!
//! Nothing here knows how the program works. What it read and wrote is read back ([`read`]), records
//! are told apart by what [`By`] says, and the two sides are compared ([`compare()`]).

mod compare;
mod match_key;
mod read;

pub(crate) use self::compare::{Apart, Mismatch, compare, offsets_behind, summed_up};
pub use self::match_key::By;
pub(crate) use self::read::{Fate, Offsets, Reading};

/// What a program reads, what it writes, and how a record of one side is known on the other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pairing {
    /// The topics of its input.
    pub from: Vec<String>,
    /// The topics of its output.
    pub to: Vec<String>,
    /// The record field that matches an output to its input.
    pub by: By,
}
