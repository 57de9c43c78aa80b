//! An in-process broker with fault injection, for Rust tests.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{Fault, FaultInjector, FaultStatus, SETTINGS, supervise};
use crate::test_broker::{READY_TIMEOUT, settings, spawn_broker_thread};
use crate::topics::{TestRecord, test_api};

/// A broker on `127.0.0.1` into which a test can inject faults. It keeps its data in memory and
/// stops when it is dropped. It then panics if a fault never fired, unless that fault is optional.
///
/// ```no_run
/// use std::time::Duration;
/// use verdict_testkit::fault_injection::{Fault, FaultyBroker};
///
/// let broker = FaultyBroker::start();
/// let lost = broker.fault(&Fault::at_response("EndTxn", "lose-response"));
/// // Run a program that commits a transaction on `broker.bootstrap()`.
/// assert!(broker.wait_for(lost, Duration::from_secs(10)).struck);
/// broker.advance(Duration::from_secs(900));
/// ```
pub struct FaultyBroker {
    injector: Arc<FaultInjector>,
    address: SocketAddr,
    thread: Option<JoinHandle<()>>,
    has_strict_faults: bool,
    optional_faults: Mutex<BTreeSet<u64>>,
}

impl FaultyBroker {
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
        Self::start_cluster(1, properties)
    }

    /// Starts a cluster of the brokers `b0`, `b1` and so on, behind one bootstrap address. Its
    /// partitions and coordinators move only when a fault moves them.
    ///
    /// ```no_run
    /// use verdict_testkit::fault_injection::{Fault, FaultyBroker};
    ///
    /// let cluster = FaultyBroker::start_cluster(3, &[]);
    /// cluster.fault(&Fault::at_request("EndTxn", "move-coordinator payments-1"));
    /// ```
    ///
    /// # Panics
    /// Panics unless there are 1 to 9 brokers, if a property is invalid, or if a broker fails to start.
    #[must_use]
    pub fn start_cluster(brokers: usize, properties: &[(&str, &str)]) -> Self {
        let settings = settings(&[&SETTINGS, properties].concat());
        let injector = Arc::new(FaultInjector::with_brokers(brokers));
        let (ready, is_ready) = mpsc::channel();
        let supervisor = supervise(settings, Arc::clone(&injector), move |address| {
            // This fails only if the test has stopped waiting.
            let _ = ready.send(address);
        });
        let thread = spawn_broker_thread(supervisor);
        let address =
            is_ready.recv_timeout(READY_TIMEOUT).expect("the broker did not become ready");
        let has_strict_faults =
            std::env::var_os("VERDICT_STRICT_FAULTS").is_none_or(|it| it != "0");
        let optional_faults = Mutex::default();
        Self { injector, address, thread: Some(thread), has_strict_faults, optional_faults }
    }

    /// Makes the broker panic when it is dropped with a fault that never fired, even if
    /// `VERDICT_STRICT_FAULTS=0` asks for a warning.
    #[must_use]
    pub fn with_strict_faults(mut self) -> Self {
        self.has_strict_faults = true;
        self
    }

    /// Allows the test to end although this fault has not fired.
    pub fn make_optional(&self, fault: u64) {
        self.optional_faults.lock().unwrap_or_else(PoisonError::into_inner).insert(fault);
    }

    fn unfired_faults(&self) -> Vec<String> {
        let optional = self.optional_faults.lock().unwrap_or_else(PoisonError::into_inner);
        let faults = self.injector.faults().into_iter();
        let describe = |status: FaultStatus| {
            let fault = serde_json::to_string(&status.asked).unwrap_or_default();
            status.reason.map_or(fault.clone(), |reason| format!("{fault} ({reason})"))
        };
        faults.filter(|it| !it.struck && !optional.contains(&it.fault)).map(describe).collect()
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
    pub fn wait_for(&self, fault: u64, timeout: Duration) -> FaultStatus {
        block_on(self.injector.fired(fault, timeout))
            .expect("the fault does not exist on this broker")
    }

    /// Crashes the broker as in a power loss, and waits until it is ready again.
    ///
    /// # Panics
    /// Panics if the broker does not become ready.
    pub fn crash(&self) {
        self.injector.crash(Duration::ZERO);
        self.wait_until_ready();
    }

    /// Shuts the broker down cleanly, restarts it, and waits until it is ready.
    ///
    /// # Panics
    /// Panics if the broker does not become ready.
    pub fn restart(&self) {
        self.injector.restart();
        self.wait_until_ready();
    }

    /// Advances the broker's clocks immediately, which triggers transaction timeouts, session
    /// timeouts and retention.
    pub fn advance(&self, time: Duration) {
        block_on(self.injector.advanced(time));
    }

    /// Returns the number of the broker that has each role, such as `leader(orders-0)` or
    /// `coordinator(group:billing)`. A coordinator is listed once a client has used it. A single broker
    /// has no such list.
    #[must_use]
    pub fn roles(&self) -> BTreeMap<String, usize> {
        block_on(self.injector.roles_current());
        self.injector.roles()
    }

    /// Creates a topic.
    ///
    /// # Panics
    /// Panics if the broker rejects the topic.
    pub fn create_topic(&self, topic: &str, partitions: i32) {
        let configs = BTreeMap::new();
        or_panic(block_on(test_api::create_topic(self.address, topic, partitions, &configs)));
    }

    /// Appends records to a topic. No fault applies to them.
    ///
    /// # Panics
    /// Panics if the topic does not exist or the broker rejects a record.
    pub fn produce(&self, topic: &str, records: &[TestRecord]) {
        or_panic(block_on(test_api::produce(self.address, topic, records)));
    }

    /// Returns the records that a `read_committed` consumer can read, by partition and offset.
    ///
    /// # Panics
    /// Panics if the topic does not exist.
    #[must_use]
    pub fn read(&self, topic: &str) -> Vec<TestRecord> {
        or_panic(block_on(test_api::read(self.address, topic)))
            .into_iter()
            .map(Into::into)
            .collect()
    }

    /// Waits until a group's committed offsets are past all committed records of a topic.
    ///
    /// # Panics
    /// Panics if the timeout expires, or if the topic does not exist or has no records.
    pub fn wait_until_consumed(&self, group: &str, topic: &str, timeout: Duration) {
        or_panic(block_on(test_api::wait_until_consumed(self.address, group, topic, timeout)));
    }

    fn wait_until_ready(&self) {
        assert!(
            block_on(self.injector.serves(READY_TIMEOUT)),
            "{}",
            self.injector.not_ready_reason()
        );
    }

    /// Registers a fault and returns its number. On a cluster, a move or a takeover without a trigger
    /// is complete when this returns.
    ///
    /// # Panics
    /// Panics if the fault is invalid.
    pub fn fault(&self, fault: &Fault) -> u64 {
        block_on(self.injector.completed_fault(fault)).expect("invalid fault")
    }
}

impl Deref for FaultyBroker {
    type Target = FaultInjector;

    fn deref(&self) -> &FaultInjector {
        &self.injector
    }
}

impl Drop for FaultyBroker {
    fn drop(&mut self) {
        let unfired = self.unfired_faults();
        self.injector.stop();
        if let Some(thread) = self.thread.take() {
            // A panic of the broker thread has already been printed.
            let _ = thread.join();
        }
        if unfired.is_empty() || std::thread::panicking() {
            return;
        }
        let message = format!(
            "these faults never fired: [{}]. Correct their triggers, or call make_optional.",
            unfired.join(",")
        );
        assert!(!self.has_strict_faults, "{message}");
        // The test harness would hide the output of `eprintln!`.
        let _ = writeln!(std::io::stderr(), "WARNING: {message}");
    }
}

fn or_panic<T>(result: Result<T, test_api::TopicError>) -> T {
    result.unwrap_or_else(|error| panic!("{error}"))
}

/// Blocks on a future. Uses a separate thread, because the caller may already be inside a runtime.
fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let wait = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("failed to build a tokio runtime").block_on(future)
    };
    std::thread::scope(|scope| scope.spawn(wait).join()).expect("the waiting thread panicked")
}
