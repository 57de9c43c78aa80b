//! The progress bar of long-running subcommands. It is drawn on stderr, and only on a terminal.

use std::fmt;
use std::io::{IsTerminal, Write};

use verdict_core::damage::Progress;
use verdict_transport::clock::wall_ms;

const REDRAW_INTERVAL_MS: i64 = 100;
const BAR_WIDTH: usize = 30;
/// Moves the cursor to the start of the line and erases the line.
const CLEAR_LINE: &str = "\r\x1b[K";

/// Formats a number of bytes in binary units.
pub(super) struct ByteSize(pub(super) u64);

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
        match units.into_iter().find(|(_, shift)| self.0 >> shift > 0) {
            Some((unit, shift)) => {
                write!(f, "{:.1} {unit}", self.0 as f64 / (1_u64 << shift) as f64)
            }
            None => write!(f, "{} B", self.0),
        }
    }
}

/// A progress bar.
pub(super) struct ProgressBar {
    label: &'static str,
    drawn_ms: Option<i64>,
}

impl ProgressBar {
    /// Shows a bar while `work` runs, and erases it afterwards.
    pub(super) fn show<T>(
        label: &'static str,
        work: impl FnOnce(&mut dyn FnMut(Progress)) -> T,
    ) -> T {
        let mut bar = Self { label, drawn_ms: None };
        let is_terminal = std::io::stderr().is_terminal();
        let result = work(&mut |progress| {
            if is_terminal {
                bar.draw(progress);
            }
        });
        if bar.drawn_ms.is_some() {
            // Progress output is best effort.
            let _ = write!(std::io::stderr(), "{CLEAR_LINE}");
        }
        result
    }

    fn draw(&mut self, progress: Progress) {
        let now_ms = wall_ms();
        if self.drawn_ms.is_none_or(|drawn_ms| (now_ms - drawn_ms).abs() >= REDRAW_INTERVAL_MS) {
            self.drawn_ms = Some(now_ms);
            let _ = write!(std::io::stderr(), "{CLEAR_LINE}{}", self.line(progress));
        }
    }

    fn line(&self, progress: Progress) -> String {
        let Progress { done_bytes, total_bytes } = progress;
        let share = done_bytes.min(total_bytes) as f64 / total_bytes.max(1) as f64;
        let filled = "#".repeat((share * BAR_WIDTH as f64) as usize);
        let done = ByteSize(done_bytes);
        let total = ByteSize(total_bytes);
        format!("{} [{filled:BAR_WIDTH$}] {done} of {total}", self.label)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_is_filled_in_proportion() {
        let bar = ProgressBar { label: "backup", drawn_ms: None };
        let line = bar.line(Progress { done_bytes: 1 << 19, total_bytes: 1 << 20 });
        assert_eq!(line, "backup [###############               ] 512.0 KiB of 1.0 MiB");
    }
}
