//! Writes to standard output. If the reader closes the pipe, as `head` does, the process exits
//! silently with the exit code of the worst failure so far.

use std::fmt::Arguments;
use std::io::{Error, ErrorKind, Write};
use std::process::exit;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::exit_codes::{BROKEN, LIVENESS, NONDETERMINISM, SAFETY};

/// The exit code of the worst failure so far.
static WORST_EXIT_CODE: AtomicU8 = AtomicU8::new(0);

/// Records the exit code of a failure. 0 means no failure.
pub fn found(code: u8) {
    let worse = |known: u8| Some(worst([known, code].into_iter()));
    // The closure always returns `Some`, so the update cannot fail.
    let _ = WORST_EXIT_CODE.try_update(Ordering::Relaxed, Ordering::Relaxed, worse);
}

/// Writes a line, or exits the process if the write fails.
pub fn line(text: Arguments<'_>) {
    let mut out = std::io::stdout().lock();
    if let Err(error) = out.write_fmt(text).and_then(|()| out.write_all(b"\n")) {
        drop(out);
        exit_on_error(&error);
    }
}

/// Exits the process after a failed write.
fn exit_on_error(error: &Error) -> ! {
    if error.kind() == ErrorKind::BrokenPipe {
        exit(WORST_EXIT_CODE.load(Ordering::Relaxed).into());
    }
    eprintln!("failed to write to standard output: {error}");
    exit(1);
}

/// Writes a line like `println!`, but exits silently if standard output is a closed pipe.
#[macro_export]
macro_rules! say {
    ($($text:tt)*) => {
        $crate::stdout::line(format_args!($($text)*))
    };
}

/// Returns the most severe exit code. The order is broken invariant, safety, nondeterminism,
/// liveness.
#[must_use]
pub fn worst(codes: impl Iterator<Item = u8>) -> u8 {
    let rank = |code: u8| {
        [BROKEN, SAFETY, NONDETERMINISM, LIVENESS].iter().position(|&known| known == code)
    };
    codes.filter(|&code| code != 0).min_by_key(|&code| rank(code).unwrap_or(9)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worst_exit_code_is_retained() {
        for (code, then) in [(0, 0), (128, 128), (129, 129), (128, 129), (0, 129), (127, 127)] {
            found(code);
            assert_eq!(WORST_EXIT_CODE.load(Ordering::Relaxed), then, "after {code}");
        }
    }
}
