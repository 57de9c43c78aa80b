//! Stub for `madsim` builds, in which the simulator configures logging.

use verdict_core::config::LogLevels;

pub(crate) fn levels() -> LogLevels {
    LogLevels::default()
}

pub(crate) fn set(_: &LogLevels) {}
