//! An in-process broker with fault injection, for Rust tests.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{Fault, Known, Rig, SETTINGS, live};
use crate::test_broker::{READY_TIMEOUT, on_thread, settings};

/// A broker on `127.0.0.1` into which a test can inject faults. It keeps its data in memory and
/// stops when it is dropped.
///
/// ```no_run
/// use std::time::Duration;
/// use verdict_testkit::fault_injection::{Fault, FaultyBroker};
///
/// let broker = FaultyBroker::start();
/// let lost = broker.fault(&Fault::at_response("EndTxn", "drop"));
/// Run a program that commits a transaction on `broker.bootstrap()`.
/// assert!(broker.wait_for(lost, Duration::from_secs(10)).struck);
/// broker.advance(Duration::from_secs(900));
/// ```
pub struct RigBroker {
    rig: Arc<Rig>,
    address: SocketAddr,
    thread: Option<JoinHandle<()>>,
}

impl RigBroker {
    /// Starts a broker with the default configuration.
    ///
    /// # Panics
    /// Panics if the broker fails to start.
    #[must_use]
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a broker with the given Kafka configuration properties.
    ///
    /// # Panics
    /// Panics if a property is invalid or the broker fails to start.
    #[must_use]
    pub fn start_with(properties: &[(&str, &str)]) -> Self {
        let settings = settings(&[&SETTINGS, properties].concat());
        let rig = Arc::new(Rig::default());
        let (ready, is_ready) = mpsc::channel();
        let lives = live(settings, Arc::clone(&rig), move |address| {
            // This fails only if the test has stopped waiting.
            let _ = ready.send(address);
        });
        let thread = on_thread(lives);
        let address =
            is_ready.recv_timeout(READY_TIMEOUT).expect("the broker did not become ready");
        Self { rig, address, thread: Some(thread) }
    }

    /// Returns the address to use as `bootstrap.servers`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    /// Waits until the fault has fired or the timeout expires, and returns its status.
    ///
    /// # Panics
    /// Panics if the fault does not exist.
    #[must_use]
    pub fn wait_for(&self, fault: u64, patience: Duration) -> Known {
        now(self.rig.struck(fault, patience)).expect("the fault does not exist on this broker")
    }

    /// Crashes the broker as in a power loss, and waits until it is ready again.
    ///
    /// # Panics
    /// Panics if the broker does not become ready.
    pub fn crash(&self) {
        self.rig.crash(Duration::ZERO);
        self.serves_again();
    }

    /// Shuts the broker down cleanly, restarts it, and waits until it is ready.
    ///
    /// # Panics
    /// Panics if the broker does not become ready.
    pub fn restart(&self) {
        self.rig.restart();
        self.serves_again();
    }

    /// Advances the broker's clocks immediately, which triggers transaction timeouts, session
    /// timeouts and retention.
    pub fn advance(&self, time: Duration) {
        now(self.rig.advanced(time));
    }

    fn serves_again(&self) {
        assert!(now(self.rig.serves(READY_TIMEOUT)), "the broker did not become ready again");
    }

    /// Registers a fault and returns its number.
    ///
    /// # Panics
    /// Panics if the fault is invalid.
    pub fn fault(&self, fault: &Fault) -> u64 {
        self.rig.fault(fault).expect("invalid fault")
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
            // A panic of the broker thread has already been printed, and `drop` must not panic.
            let _ = thread.join();
        }
    }
}

/// Blocks on a future. Uses a separate thread, because the caller may already be inside a runtime.
fn now<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let wait = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("failed to build a tokio runtime").block_on(future)
    };
    std::thread::scope(|scope| scope.spawn(wait).join()).expect("the waiting thread panicked")
}
