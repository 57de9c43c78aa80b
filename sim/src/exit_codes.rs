//! The exit codes of the simulator's findings.

/// The core panicked, the world could not be set up, or a file could not be used.
pub const BROKEN: u8 = 127;
/// An operation never completed.
pub const LIVENESS: u8 = 128;
/// An oracle reported a safety violation, or a replayed file is stale.
pub const SAFETY: u8 = 129;
/// Two runs of the same seed differed. A forced exit has the same code, as after SIGINT in a shell.
pub const NONDETERMINISM: u8 = 130;
