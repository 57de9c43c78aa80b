//! A broker on a rig, inside a test.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{Fault, Known, Rig, SETTINGS, live};
use crate::test_broker::{READY_TIMEOUT, on_thread, settings};

/// A broker on `127.0.0.1` that does what a test says, and is gone when it is dropped. It keeps its data
/// in memory.
///
/// ```no_run
/// use std::time::Duration;
/// use verdict_testkit::fault_injection::{Fault, RigBroker};
///
/// let broker = RigBroker::start();
/// let lost = broker.fault(&Fault::at_answer("EndTxn", "drop"));
/// // … a program that commits, on `broker.bootstrap()` …
/// assert!(broker.wait_for(lost, Duration::from_secs(10)).struck);
/// broker.advance(Duration::from_secs(900));
/// ```
pub struct RigBroker {
    rig: Arc<Rig>,
    address: SocketAddr,
    thread: Option<JoinHandle<()>>,
}

impl RigBroker {
    /// Starts a broker with the default settings.
    ///
    /// # Panics
    /// When it cannot serve: a test has no use for the error.
    #[must_use]
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a broker with these settings, Kafka's names and values.
    ///
    /// # Panics
    /// When a setting is refused or it cannot serve.
    #[must_use]
    pub fn start_with(properties: &[(&str, &str)]) -> Self {
        let settings = settings(&[&SETTINGS, properties].concat());
        let rig = Arc::new(Rig::default());
        let (ready, is_ready) = mpsc::channel();
        let lives =
            live(settings, Arc::clone(&rig), move |address| ready.send(address).unwrap_or(()));
        let thread = on_thread(lives);
        let address = is_ready.recv_timeout(READY_TIMEOUT).expect("the broker serves in time");
        Self { rig, address, thread: Some(thread) }
    }

    /// Where it listens, as clients want it.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    /// A fault as soon as it has struck, or as it is after this time.
    ///
    /// # Panics
    /// When there is no such fault.
    #[must_use]
    pub fn wait_for(&self, fault: u64, patience: Duration) -> Known {
        now(self.rig.struck(fault, patience)).expect("a fault of this broker")
    }

    /// The broker dies as if it had lost power; returns when it serves again.
    ///
    /// # Panics
    /// When it does not.
    pub fn crash(&self) {
        self.rig.crash(Duration::ZERO);
        self.serves_again();
    }

    /// The broker stops cleanly; returns when it serves again.
    ///
    /// # Panics
    /// When it does not.
    pub fn restart(&self) {
        self.rig.restart();
        self.serves_again();
    }

    /// Time passes at once: transaction timeouts, sessions, retention.
    pub fn advance(&self, time: Duration) {
        now(self.rig.advanced(time));
    }

    fn serves_again(&self) {
        assert!(now(self.rig.serves(READY_TIMEOUT)), "the broker serves again");
    }

    /// Adds a fault; its number.
    ///
    /// # Panics
    /// When it is none: a test knows its faults.
    pub fn fault(&self, fault: &Fault) -> u64 {
        self.rig.fault(fault).expect("a test knows its faults")
    }
}

impl Deref for RigBroker {
    type Target = Rig;

    fn deref(&self) -> &Rig {
        &self.rig
    }
}

impl Drop for RigBroker {
    fn drop(&mut self) {
        self.rig.stop();
        if let Some(thread) = self.thread.take() {
            thread.join().unwrap_or(());
        }
    }
}

/// Waits on a thread of its own, since the test may be in a runtime.
fn now<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let wait = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime can be made").block_on(future)
    };
    std::thread::scope(|scope| scope.spawn(wait).join()).expect("waiting does not panic")
}
