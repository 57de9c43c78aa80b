//! Support for the core's checks of its own state.
//!
//! A state machine's `check_invariants` compares its indexes, counters and timers with the state that
//! they are derived from, and panics if they differ. Only tests and the simulator call it, through
//! `NodeView::check_invariants` in `verdict-core`.

/// Reports a state that only a bug in the core can cause, unlike a late result or invalid input.
/// Panics if debug assertions are enabled. Otherwise it logs an error, and the caller skips its work.
#[cold]
#[track_caller]
pub fn impossible(state: &str) {
    if cfg!(debug_assertions) {
        unreachable!("{state}");
    }
    let location = core::panic::Location::caller();
    tracing::error!(target: "verdict_core::invariants", %location, "internal error, please report it as a bug: {state}");
}
