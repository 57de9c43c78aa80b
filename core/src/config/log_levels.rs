//! Broker logger levels, using Kafka's level names. As in Apache Kafka, a change lasts until the
//! broker stops.

use alloc::collections::BTreeMap;

/// The logger whose level the other loggers inherit.
pub const ROOT_LOGGER: &str = "root";

/// All logger names. They match the targets of `--log`.
pub const LOGGERS: [&str; 3] = [ROOT_LOGGER, "verdict_core", "verdict_net_tokio"];

/// A log level. The variants are in alphabetical order, not in order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LogLevel {
    /// Everything except step-by-step tracing.
    Debug,
    /// Failed operations.
    Error,
    /// Errors that stop the broker.
    Fatal,
    /// Events of interest to an operator.
    Info,
    /// Everything.
    Trace,
    /// Conditions that may need an operator's attention.
    Warn,
}

impl LogLevel {
    /// All levels.
    pub const ALL: [Self; 6] =
        [Self::Debug, Self::Error, Self::Fatal, Self::Info, Self::Trace, Self::Warn];

    /// Returns Kafka's name for the level.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Debug => "DEBUG",
            Self::Error => "ERROR",
            Self::Fatal => "FATAL",
            Self::Info => "INFO",
            Self::Trace => "TRACE",
            Self::Warn => "WARN",
        }
    }

    /// Parses an upper-case level name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.name() == name)
    }
}

/// The levels of all loggers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLevels {
    root: LogLevel,
    overrides: BTreeMap<&'static str, LogLevel>,
}

impl Default for LogLevels {
    fn default() -> Self {
        Self { root: LogLevel::Info, overrides: BTreeMap::new() }
    }
}

impl LogLevels {
    /// Returns the effective level of a logger. An unknown logger has the root level.
    #[must_use]
    pub fn of(&self, logger: &str) -> LogLevel {
        self.overrides.get(logger).copied().unwrap_or(self.root)
    }

    /// Sets the level of a logger. `None` makes it inherit the root level again, and leaves the
    /// root logger unchanged. Returns whether the logger exists.
    pub fn set(&mut self, logger: &str, level: Option<LogLevel>) -> bool {
        let Some(known) = LOGGERS.into_iter().find(|known| *known == logger) else { return false };
        match level {
            Some(level) if known == ROOT_LOGGER => self.root = level,
            Some(level) => drop(self.overrides.insert(known, level)),
            None => drop(self.overrides.remove(known)),
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loggers_without_a_level_inherit_the_root_level() {
        let mut levels = LogLevels::default();
        assert!(levels.set("verdict_core", Some(LogLevel::Trace)));
        assert!(levels.set(ROOT_LOGGER, Some(LogLevel::Warn)));
        assert!(!levels.set("nobody", Some(LogLevel::Warn)));
        assert_eq!(LOGGERS.map(|one| levels.of(one).name()), ["WARN", "TRACE", "WARN"]);
        assert!(levels.set("verdict_core", None));
        assert_eq!(levels.of("verdict_core"), LogLevel::Warn);
    }
}
