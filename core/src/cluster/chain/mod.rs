//! Chains: sequences of numbered objects, each written once with a conditional PUT. This module
//! writes, monitors and seals them.

pub(super) mod changes;
pub(super) mod conditional_put;
pub(super) mod envelope;
pub(super) mod evidence;
pub(super) mod failure_detector;
pub(super) mod journal;
