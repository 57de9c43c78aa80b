//! Logging to stderr as text or JSON, with levels that can change at run time.
//!
//! Any client can cause log lines, for example by failing authentication, so lines are
//! rate-limited. Each call site may log [`LINES_PER_SECOND`] lines per second about one client
//! address, and ten times as many about all addresses, so that one client cannot hide the activity
//! of others. The number of suppressed lines is logged before the next line. The debug and trace
//! levels and the audit events are not limited.

mod target_aliases;
mod text_fields;

use std::collections::BTreeMap;
use std::fmt;
use std::io::IsTerminal;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;
use verdict_core::AUDIT_TARGET;

use clap::ValueEnum;
use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Filter, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, reload};
use verdict_core::config::{LOGGERS, LogLevel, LogLevels, ROOT_LOGGER};

use self::text_fields::TextFields;

/// The number of lines per second that one call site may log about one address.
const LINES_PER_SECOND: u32 = 10;
/// The number of lines per second that one call site may log about all addresses.
const TOTAL_LINES_PER_SECOND: u32 = 10 * LINES_PER_SECOND;
/// The maximum number of rate limit entries, beyond which those for individual addresses are
/// dropped.
const ADDRESSES_MAX: usize = 1_000;

/// The file and line of a call site, and the client address that the log line is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RateLimitKey {
    file: &'static str,
    line: u32,
    peer: Option<IpAddr>,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text
    #[default]
    Text,
    /// One JSON object per line
    Json,
}

/// The handle to the active filter. Set when logging is initialized.
static FILTER: OnceLock<reload::Handle<Targets, Registry>> = OnceLock::new();

/// Initializes logging for this process.
pub fn start(filter: Targets, format: LogFormat) {
    let (filter, handle) = reload::Layer::new(target_aliases::expand(&filter));
    // A second call panics in `init` below, so the result does not matter.
    let _ = FILTER.set(handle);
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_target(false);
    let lines = match format {
        LogFormat::Text => {
            lines.with_ansi(std::io::stderr().is_terminal()).fmt_fields(TextFields).boxed()
        }
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let lines = lines.with_filter(LogRateLimiter::default());
    tracing_subscriber::registry().with(filter).with(lines).init();
}

/// Returns the initial level of each logger.
pub(crate) fn levels() -> LogLevels {
    let mut levels = LogLevels::default();
    let Some(filter) = FILTER.get().and_then(|filter| filter.with_current(Targets::clone).ok())
    else {
        return levels;
    };
    let configured = |logger: &str| {
        let own = filter.iter().find(|(target, _)| *target == logger).map(|(_, level)| level);
        own.or_else(|| filter.default_level().filter(|_| logger == ROOT_LOGGER))
    };
    for logger in LOGGERS {
        if let Some(level) = configured(logger) {
            levels.set(logger, Some(to_log_level(level)));
        }
    }
    levels
}

/// Applies new log levels.
pub(crate) fn set(levels: &LogLevels) {
    let Some(filter) = FILTER.get() else { return };
    let of = |logger| to_level_filter(levels.of(logger));
    let parts = LOGGERS.into_iter().filter(|logger| *logger != ROOT_LOGGER);
    let targets = Targets::new()
        .with_default(of(ROOT_LOGGER))
        .with_targets(parts.map(|logger| (logger, of(logger))));
    // A request must not be able to turn off the audit log.
    let is_audited =
        filter.with_current(|it| it.would_enable(AUDIT_TARGET, &Level::INFO)).unwrap_or(true);
    let targets = targets.with_targets(is_audited.then_some((AUDIT_TARGET, Level::INFO)));
    match filter.reload(target_aliases::expand(&targets)) {
        Ok(()) => tracing::info!("updated the log levels"),
        Err(error) => {
            tracing::error!(%error, "failed to update the log levels; keeping the previous levels");
        }
    }
}

const fn to_level_filter(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Fatal | LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    }
}

fn to_log_level(level: LevelFilter) -> LogLevel {
    match level.into_level() {
        None => LogLevel::Fatal,
        Some(Level::ERROR) => LogLevel::Error,
        Some(Level::WARN) => LogLevel::Warn,
        Some(Level::INFO) => LogLevel::Info,
        Some(Level::DEBUG) => LogLevel::Debug,
        Some(Level::TRACE) => LogLevel::Trace,
    }
}

/// A filter that rate-limits each call site.
#[derive(Default)]
struct LogRateLimiter(Mutex<BTreeMap<RateLimitKey, RateWindow>>);

/// The line counts of a one-second window.
struct RateWindow {
    start: Instant,
    lines: u32,
    /// The number of lines suppressed since the last report. Counted per call site, not per
    /// address.
    suppressed: u32,
}

impl RateWindow {
    /// Counts a line and returns whether it is within `limit` lines per second.
    fn admits(&mut self, limit: u32, now: Instant) -> bool {
        if now.duration_since(self.start) >= Duration::from_secs(1) {
            (self.start, self.lines) = (now, 0);
        }
        self.lines = self.lines.saturating_add(1);
        self.lines <= limit
    }
}

impl LogRateLimiter {
    /// Returns whether a line may be logged, and how many lines were suppressed before it.
    fn admits(&self, key: RateLimitKey, limit: u32, now: Instant) -> (bool, u32) {
        let mut windows = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if windows.len() > ADDRESSES_MAX {
            // The limit for all addresses still applies.
            windows.retain(|key, _| key.peer.is_none());
        }
        let new = || RateWindow { start: now, lines: 0, suppressed: 0 };
        let within_peer_limit = key
            .peer
            .is_none_or(|_| windows.entry(key).or_insert_with(new).admits(LINES_PER_SECOND, now));
        let all = windows.entry(RateLimitKey { peer: None, ..key }).or_insert_with(new);
        if within_peer_limit && all.admits(limit, now) {
            (true, std::mem::take(&mut all.suppressed))
        } else {
            all.suppressed = all.suppressed.saturating_add(1);
            (false, 0)
        }
    }
}

/// A visitor that extracts the client address from the `peer` field.
struct PeerVisitor(Option<IpAddr>);

impl Visit for PeerVisitor {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "peer" {
            let text = format!("{value:?}");
            let peer = text.parse().map(|peer: SocketAddr| peer.ip()).or_else(|_| text.parse());
            self.0 = peer.ok().map(|ip| match ip {
                // A host usually controls a whole /64 prefix, so treat the prefix as one address.
                IpAddr::V6(address) => {
                    IpAddr::from(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)))
                }
                address => address,
            });
        }
    }
}

impl<S: Subscriber> Filter<S> for LogRateLimiter {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() > Level::INFO || metadata.target() == AUDIT_TARGET {
            return true;
        }
        let mut peer = PeerVisitor(None);
        event.record(&mut peer);
        let key = RateLimitKey {
            file: metadata.file().unwrap_or_default(),
            line: metadata.line().unwrap_or_default(),
            peer: peer.0,
        };
        // Errors concern the broker itself, so they also get the higher limit.
        let has_high_limit = peer.0.is_some() || *metadata.level() == Level::ERROR;
        let limit = if has_high_limit { TOTAL_LINES_PER_SECOND } else { LINES_PER_SECOND };
        let (is_admitted, suppressed) = self.admits(key, limit, Instant::now());
        if suppressed > 0 {
            tracing::warn!(
                count = suppressed,
                "rate limit suppressed log lines similar to the next one"
            );
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_site_is_rate_limited_and_reports_suppressed_lines() {
        let (limiter, start) = (LogRateLimiter::default(), Instant::now());
        let line = |key, ms| {
            limiter.admits(
                RateLimitKey { file: key, line: 1, peer: None },
                10,
                start + Duration::from_millis(ms),
            )
        };
        let admitted = (0..25).filter(|ms| line("a", *ms).0).count();
        assert_eq!(admitted, 10);
        assert_eq!(line("b", 30), (true, 0), "another call site has its own limit");
        assert_eq!(line("a", 1_000), (true, 15));
        assert_eq!(line("a", 1_001), (true, 0));
    }

    #[test]
    fn one_address_cannot_suppress_lines_about_others() {
        let (limiter, now) = (LogRateLimiter::default(), Instant::now());
        let line = |last| {
            limiter
                .admits(
                    RateLimitKey { file: "a", line: 1, peer: Some(IpAddr::from([10, 0, 0, last])) },
                    100,
                    now,
                )
                .0
        };
        assert_eq!((0..500).filter(|_| line(1)).count(), 10);
        assert!(line(2));
        assert_eq!(
            (0..200).filter(|last| line(*last)).count(),
            89,
            "all addresses share a limit of 100"
        );
    }

    #[test]
    fn log_levels_round_trip_through_level_filters() {
        for level in [LogLevel::Error, LogLevel::Warn, LogLevel::Info, LogLevel::Trace] {
            assert_eq!(to_log_level(to_level_filter(level)), level);
        }
    }
}
