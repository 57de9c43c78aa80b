//! Chains: rows of numbered objects, each created once. How one is written, watched and sealed.

pub(super) mod changes;
pub(super) mod creation;
pub(super) mod journal;
pub(super) mod object;
pub(super) mod watch;
