//! Chains: sequences of numbered objects, each written once with a conditional PUT. This module
//! writes, monitors and seals them.

pub(super) mod changes;
pub(super) mod creation;
pub(super) mod journal;
pub(super) mod object;
pub(super) mod watch;
