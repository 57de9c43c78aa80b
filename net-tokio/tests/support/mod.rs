//! Helpers that the test binaries share.
#![allow(dead_code, reason = "each test binary uses a part of them")]

pub(crate) mod connection;
pub(crate) mod http;
pub(crate) mod log;

use std::time::{Duration, Instant};

use verdict_transport::reserved_port::ReservedPort;

/// The time after which a test assumes a hang. No passing test waits for it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns a port that stays reserved until this process exits.
pub(crate) fn reserved_port() -> u16 {
    Box::leak(Box::new(ReservedPort::new().expect("a free port"))).number()
}

pub(crate) fn reserved_address() -> String {
    format!("127.0.0.1:{}", reserved_port())
}

/// Polls until a condition holds.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "the test waits for another thread or process")]
pub(crate) fn wait_until(condition: &str, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < TIMEOUT, "timed out waiting until {condition}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Reports a check that cannot run here. Unlike `eprintln!`, this is shown for a passing test.
pub(crate) fn report_skipped(what_and_why: &str) {
    let line = format!("SKIPPED: {what_and_why}\n");
    std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).expect("stderr is open");
}
