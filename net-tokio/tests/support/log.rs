//! The errors that brokers in this process log.

use std::io::{self, Write};
use std::sync::{Mutex, Once};

use super::wait_until;

static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Receives one whole line with each write.
struct LineWriter;

impl Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LINES.lock().expect("no panic").push(String::from_utf8_lossy(line).into_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs an action, and waits until a broker logs an error that contains all of `parts`.
#[track_caller]
pub(crate) fn wait_for_error(parts: &[&str], action: impl FnOnce()) {
    static SUBSCRIBED: Once = Once::new();
    SUBSCRIBED.call_once(|| {
        let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::ERROR);
        let subscriber = subscriber.with_writer(|| LineWriter).finish();
        tracing::subscriber::set_global_default(subscriber).expect("no other subscriber");
    });
    action();
    wait_until(&format!("an error contains {parts:?}"), || {
        let lines = LINES.lock().expect("no panic");
        lines.iter().any(|line| parts.iter().all(|part| line.contains(part)))
    });
}
