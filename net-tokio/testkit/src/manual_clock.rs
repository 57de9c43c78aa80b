//! A broker clock that moves only when a test advances it, so that the test's result does not
//! depend on the speed of the machine.

use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tracing::Dispatch;
use verdict_core::io::ConnId;
use verdict_core::node::NodeView;
use verdict_core::wire::{Request, RequestHeader};
use verdict_server::hooks::{ClockOffset, HookFuture, Hooks, InterceptedRequest};
use verdict_transport::clock::wall_ms;

/// The clock advances in steps, so that periodic work runs as often as it would in real time.
const STEP: Duration = Duration::from_millis(100);
/// The real time after which a broker that does not become idle is considered hung.
const HANG_TIMEOUT: Duration = Duration::from_secs(120);

/// The clock of one [`TestBroker`](crate::test_broker::TestBroker), for its timers, timestamps and
/// SASL sessions. Socket timeouts still use real time.
#[non_exhaustive]
pub struct ManualClock {
    start_ms: i64,
    offset: watch::Sender<ClockOffset>,
    progress: Mutex<BrokerProgress>,
    progressed: Condvar,
    subscriber: Dispatch,
}

#[derive(Default)]
struct BrokerProgress {
    handled_requests: u64,
    has_storage_work: bool,
    /// The time at which the broker last found no timer due, unless it has had an input since.
    idle_at: Option<Duration>,
}

impl Default for ManualClock {
    fn default() -> Self {
        Self {
            start_ms: wall_ms(),
            offset: watch::Sender::default(),
            progress: Mutex::default(),
            progressed: Condvar::new(),
            subscriber: Dispatch::default(),
        }
    }
}

impl ManualClock {
    /// Returns the time in ms since the Unix epoch.
    pub fn wall_ms(&self) -> i64 {
        self.start_ms + self.offset.borrow().ahead.as_millis() as i64
    }

    /// Advances the clock, and waits until the broker has done all work that is due.
    ///
    /// # Panics
    /// Panics if the broker hangs.
    pub fn advance(&self, time: Duration) {
        let mut now = self.offset.borrow().ahead;
        let end = now + time;
        loop {
            self.offset.send_modify(|offset| offset.ahead = now);
            self.wait_until(|broker| broker.idle_at == Some(now) && !broker.has_storage_work);
            if now == end {
                return;
            }
            now = end.min(now + STEP);
        }
    }

    /// Returns the number of requests that the broker has begun to handle.
    pub fn handled_requests(&self) -> u64 {
        self.progress.lock().expect("no update panics").handled_requests
    }

    /// Waits until [`ManualClock::handled_requests`] is at least `count`.
    ///
    /// # Panics
    /// Panics if the broker hangs.
    pub fn wait_for_requests(&self, count: u64) {
        self.wait_until(|broker| broker.handled_requests >= count);
    }

    fn wait_until(&self, is_done: impl Fn(&BrokerProgress) -> bool) {
        let progress = self.progress.lock().expect("no update panics");
        let waited = self.progressed.wait_timeout_while(progress, HANG_TIMEOUT, |it| !is_done(it));
        let timed_out = waited.expect("no update panics").1.timed_out();
        assert!(!timed_out, "the broker made no progress for {HANG_TIMEOUT:?}");
    }

    fn update(&self, change: impl FnOnce(&mut BrokerProgress)) {
        change(&mut self.progress.lock().expect("no update panics"));
        self.progressed.notify_all();
    }
}

impl Hooks for ManualClock {
    fn connection_opened(&self, _conn: ConnId, _listener: usize) {}

    fn connection_closed(&self, _conn: ConnId) {}

    fn on_request<'a>(
        self: Arc<Self>,
        _conn: ConnId,
        _header: &'a RequestHeader,
        _request: &'a Request,
    ) -> HookFuture<'a, Option<InterceptedRequest>> {
        Box::pin(async { None })
    }

    fn clock_offset(&self) -> watch::Receiver<ClockOffset> {
        self.offset.subscribe()
    }

    fn clock_stopped_at_ms(&self) -> Option<i64> {
        Some(self.start_ms)
    }

    fn timers_idle(&self, ahead: Duration) {
        self.update(|broker| broker.idle_at = Some(ahead));
    }

    fn mark_subscriber(&self) -> &Dispatch {
        &self.subscriber
    }

    fn crashed_at_mark(&self) -> bool {
        false
    }

    fn needs_separate_syncs(&self) -> bool {
        false
    }

    fn may_hold_markers(&self) -> bool {
        false
    }

    fn holds_markers(&self) -> bool {
        false
    }

    fn before_step(&self, is_request: bool) {
        self.update(|broker| {
            broker.handled_requests += u64::from(is_request);
            broker.idle_at = None;
        });
    }

    fn after_step(&self, view: &NodeView<'_>) {
        self.update(|broker| broker.has_storage_work = view.has_storage_work());
    }
}
