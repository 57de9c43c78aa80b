//! Limits the freed memory that the allocator keeps.
//!
//! mimalloc returns it to the operating system after a second. In that time, large requests or transfers can
//! free more than a small limit has to spare.

#![expect(unsafe_code, reason = "mimalloc has no safe Rust binding for its options")]

use std::ffi::{c_int, c_long};

// This links the C library.
use mimalloc as _;

/// The number of `mi_option_purge_delay` in `mimalloc.h`.
const PURGE_DELAY: c_int = 15;
const DEFAULT_DELAY_MS: u16 = 1_000;
/// The memory limit up to which nothing is spare, and (next constant) the spare memory for 1 ms of delay.
const NEEDED_BYTES: u64 = 192 << 20;
const BYTES_PER_MS: u64 = 16 << 20;

unsafe extern "C" {
    fn mi_option_set_default(option: c_int, value: c_long);
}

/// Shortens the delay for a memory limit, unless `MIMALLOC_PURGE_DELAY` is set. A shorter one costs page faults.
pub(super) fn fit_to(limit: u64) {
    let spare_ms = u16::try_from(limit.saturating_sub(NEEDED_BYTES) / BYTES_PER_MS);
    let delay_ms = spare_ms.unwrap_or(DEFAULT_DELAY_MS).clamp(1, DEFAULT_DELAY_MS);
    // SAFETY: the function checks the option's number, and only stores the value.
    unsafe { mi_option_set_default(PURGE_DELAY, delay_ms.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    unsafe extern "C" {
        safe fn mi_option_get(option: c_int) -> c_long;
    }

    #[test]
    fn small_memory_limit_shortens_the_purge_delay() {
        // No other option has this default, so a new version of mimalloc cannot renumber it unnoticed.
        assert_eq!(mi_option_get(PURGE_DELAY), 1_000);
        let delays = [64 << 20, 256 << 20, 1 << 30, u64::MAX].map(|limit| {
            fit_to(limit);
            mi_option_get(PURGE_DELAY)
        });
        assert_eq!(delays, [1, 4, 52, 1_000]);
    }
}
