//! A simulated broker has the log of its simulator.

use verdict_core::config::LogLevels;

pub(crate) fn levels() -> LogLevels {
    LogLevels::default()
}

pub(crate) fn set(_: &LogLevels) {}
