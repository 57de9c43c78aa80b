//! What all members agree on, and the chain in which they write it down.

pub(super) mod balance;
pub(super) mod conflicts;
pub(super) mod entry;
pub(super) mod state;
#[cfg(test)]
mod tests;
pub(super) mod volume;
pub(super) mod writer;
