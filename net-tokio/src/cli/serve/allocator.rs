//! Limits the freed memory that the allocator keeps.
//!
//! mimalloc returns it to the operating system after a second. In that time, large requests or transfers can
//! free more than a limit has to spare. A shorter delay costs page faults, so it applies only near the limit.

use std::time::Duration;

const DEFAULT_DELAY_MS: u16 = 1_000;
/// The memory that is never spare, because the buffers can take it at any moment.
const NEEDED_BYTES: u64 = 128 << 20;
/// The fastest growth of the memory, and (next constant) the spare memory for 1 ms of a shortened delay.
const GROWTH_BYTES_PER_MS: u64 = 2 << 20;
const BYTES_PER_MS: u64 = 16 << 20;

/// The purge delay for the current memory, and the time until that must be measured again.
#[derive(Debug, PartialEq, Eq)]
struct Plan {
    delay_ms: u16,
    check_in_ms: u64,
}

fn plan(limit: u64, resident: u64) -> Plan {
    let spare = limit.saturating_sub(NEEDED_BYTES);
    if let Some(headroom) = (spare / 2).checked_sub(resident) {
        let check_in_ms = (headroom / GROWTH_BYTES_PER_MS).clamp(20, 1_000);
        return Plan { delay_ms: DEFAULT_DELAY_MS, check_in_ms };
    }
    let delay_ms =
        u16::try_from(spare.saturating_sub(resident) / BYTES_PER_MS).unwrap_or(DEFAULT_DELAY_MS);
    let is_tight = resident > limit / 2;
    Plan { delay_ms: delay_ms.clamp((!is_tight).into(), DEFAULT_DELAY_MS), check_in_ms: 50 }
}

fn set_delay(delay_ms: u16) {
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, delay_ms.into());
}

/// Returns the resident memory that no file backs, on Linux.
fn resident_bytes() -> Option<u64> {
    let sizes = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = sizes.split(' ').skip(1).map(str::parse::<u64>);
    let resident = pages.next()?.ok()?;
    let shared = pages.next()?.ok()?;
    Some(resident.saturating_sub(shared) * rustix::param::page_size() as u64)
}

/// Keeps the delay short enough for a memory limit.
#[expect(clippy::disallowed_methods, reason = "the simulated server has no allocator to adjust")]
pub(super) fn fit_to(limit: u64) {
    // This stays in effect if the memory cannot be measured.
    let mut delay_ms = plan(limit, limit / 2).delay_ms;
    set_delay(delay_ms);
    let follow = move || {
        loop {
            let mut check_in_ms = 1_000;
            // The read also fails while the process has no file descriptor left.
            if let Some(resident) = resident_bytes() {
                let next = plan(limit, resident);
                if next.delay_ms != delay_ms {
                    set_delay(next.delay_ms);
                }
                if delay_ms == DEFAULT_DELAY_MS && next.delay_ms < delay_ms {
                    // What was freed before still has the long delay.
                    mimalloc::collect(true);
                }
                delay_ms = next.delay_ms;
                check_in_ms = next.check_in_ms;
            }
            std::thread::sleep(Duration::from_millis(check_in_ms));
        }
    };
    if let Err(error) = std::thread::Builder::new().name("allocator".to_owned()).spawn(follow) {
        tracing::warn!(%error, "failed to start the thread that adjusts the allocator");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_is_short_only_near_the_limit() {
        let delays =
            |limit: u64, used: [u64; 3]| used.map(|mib| plan(limit << 20, mib << 20).delay_ms);
        assert_eq!(delays(1_024, [400, 512, 900]), [1_000, 24, 0]);
        assert_eq!(delays(256, [40, 100, 150]), [1_000, 1, 0]);
        assert_eq!(delays(64, [10, 30, 40]), [1, 1, 0]);
    }
}
