//! Chains: sequences of numbered objects, each written once with a conditional PUT. This module
//! writes, monitors and seals them.

pub(crate) mod changes;
pub(super) mod conditional_put;
pub(crate) mod envelope;
pub(crate) mod evidence;
pub(super) mod failure_detector;
pub(crate) mod journal;
