//! Waits in simulated time, with a limit that turns a stalled cluster into a test failure.

use std::ops::Range;
use std::time::Duration;

use madsim::rand::{Rng, thread_rng};
use tokio::time::{sleep, timeout};

/// Several times the longest timeout of a client or a broker.
const STALL_TIMEOUT: Duration = Duration::from_secs(90);
/// The interval at which a condition is checked.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Awaits `work`, which completes when `goal` is reached. Panics if it takes too long.
pub(super) async fn wait_for<T>(goal: &str, work: impl Future<Output = T>) -> T {
    let result = timeout(STALL_TIMEOUT, work).await;
    result.unwrap_or_else(|_| panic!("timed out after {STALL_TIMEOUT:?} waiting until {goal}"))
}

/// Like [`wait_for`], for a condition that must be polled.
pub(super) async fn wait_until(goal: &str, mut is_reached: impl FnMut() -> bool) {
    let poll = async {
        while !is_reached() {
            sleep(POLL_INTERVAL).await;
        }
    };
    wait_for(goal, poll).await;
}

/// Sleeps for a random number of milliseconds.
pub(super) async fn sleep_ms(range: Range<u64>) {
    let duration = Duration::from_millis(thread_rng().gen_range(range));
    sleep(duration).await;
}
