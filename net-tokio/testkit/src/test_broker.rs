//! An in-process broker for tests, with real sockets and real files.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use tempfile::TempDir;
use tokio::sync::watch;
use verdict_server::config::ServerConfig;
use verdict_server::hooks::Hooks;
use verdict_server::server::{Env, LifecycleState, serve_with_hooks};
use verdict_server::storage::{DataDir, DiskFiles};
use verdict_transport::entropy::entropy;
use verdict_transport::reserved_port::ReservedPort;

use crate::manual_clock::ManualClock;

/// The time that a broker may take to become ready.
pub(crate) const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a broker on a dedicated thread and runtime, so that both sync and async tests can use it.
pub(crate) fn spawn_broker_thread<E: Debug>(
    broker: impl Future<Output = Result<(), E>> + Send + 'static,
) -> JoinHandle<()> {
    // Tests run many brokers and their clients in one process.
    if let Err(error) = verdict_server::platform::raise_open_file_limit() {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("failed to build a tokio runtime");
        runtime.block_on(broker).expect("the test broker failed");
    })
}

/// A broker on `127.0.0.1` with a temporary data directory. Dropping it stops the broker and
/// deletes the directory.
///
/// ```no_run
/// let mut broker = verdict_testkit::test_broker::TestBroker::start();
/// println!("{}", broker.bootstrap());
/// broker.crash(); // The broker restarts with the same data and address.
/// ```
pub struct TestBroker {
    settings: ServerConfig,
    data: TempDir,
    address: SocketAddr,
    running: Option<BrokerThread>,
    hooks: Option<Arc<dyn Hooks>>,
    _port: Option<ReservedPort>,
}

struct BrokerThread {
    phase: watch::Sender<LifecycleState>,
    thread: JoinHandle<()>,
}

impl TestBroker {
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
        Self::start_with_hooks(properties, None)
    }

    /// Like [`TestBroker::start_with`], but the broker's time passes only when `clock` is advanced.
    #[doc(hidden)]
    #[must_use]
    pub fn start_with_clock(properties: &[(&str, &str)], clock: &Arc<ManualClock>) -> Self {
        Self::start_with_hooks(properties, Some(clock.clone()))
    }

    fn start_with_hooks(properties: &[(&str, &str)], hooks: Option<Arc<dyn Hooks>>) -> Self {
        let mut settings = settings(properties);
        default_to_kafka(&mut settings);
        let port =
            ReservedPort::replace_zero(&mut settings.listen).expect("failed to reserve a port");
        let data = tempfile::tempdir().expect("failed to create a temporary data directory");
        let (running, address) = BrokerThread::start(settings.clone(), &data, hooks.clone());
        // Keep the port across restarts, so that clients can reconnect.
        settings.listen = address.to_string();
        Self { settings, data, address, running: Some(running), hooks, _port: port }
    }

    /// Returns the address to use as `bootstrap.servers`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    /// Returns the path of the data directory.
    #[must_use]
    pub fn data(&self) -> &std::path::Path {
        self.data.path()
    }

    /// Shuts the broker down cleanly and starts it again.
    ///
    /// # Panics
    /// Panics if the broker fails to restart.
    pub fn restart(&mut self) {
        self.stop_and_restart(LifecycleState::Stop, |_| {});
    }

    /// Like [`restart`](Self::restart), but calls `down` with the data directory while the broker
    /// is stopped.
    ///
    /// # Panics
    /// Panics if the broker fails to restart.
    pub fn restart_after(&mut self, down: impl FnOnce(&std::path::Path)) {
        self.stop_and_restart(LifecycleState::Stop, down);
    }

    /// Crashes the broker and restarts it from its files. In-memory state, pending writes and
    /// unsent responses are lost. The page cache survives, as with `kill -9`.
    ///
    /// # Panics
    /// Panics if the broker fails to restart.
    pub fn crash(&mut self) {
        self.stop_and_restart(LifecycleState::Kill, |_| {});
    }

    /// Like [`crash`](Self::crash), but calls `down` with the data directory while the broker is
    /// stopped.
    ///
    /// # Panics
    /// Panics if the broker fails to restart.
    pub fn crash_after(&mut self, down: impl FnOnce(&std::path::Path)) {
        self.stop_and_restart(LifecycleState::Kill, down);
    }

    fn stop_and_restart(&mut self, end: LifecycleState, down: impl FnOnce(&std::path::Path)) {
        self.shut_down(end);
        down(self.data.path());
        let (running, address) =
            BrokerThread::start(self.settings.clone(), &self.data, self.hooks.clone());
        assert_eq!(address, self.address, "the broker restarted on a different address");
        self.running = Some(running);
    }

    fn shut_down(&mut self, phase: LifecycleState) {
        if let Some(running) = self.running.take() {
            running.phase.send_replace(phase);
            running.thread.join().expect("the broker thread panicked");
        }
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        self.shut_down(LifecycleState::Kill);
    }
}

/// Builds the configuration of a broker that listens on a free loopback port.
pub(crate) fn settings(properties: &[(&str, &str)]) -> ServerConfig {
    let mut settings = ServerConfig { listen: "127.0.0.1:0".to_owned(), ..ServerConfig::default() };
    for (key, value) in properties {
        settings.set(key, value).expect("invalid broker property");
    }
    settings.finish().expect("invalid broker configuration");
    settings
}

/// Turns the protections off unless the test sets them, because its application may run on Kafka.
pub(crate) fn default_to_kafka(settings: &mut ServerConfig) {
    settings.broker.verdict_protections_enable.get_or_insert(false);
}

impl BrokerThread {
    fn start(
        settings: ServerConfig,
        data: &TempDir,
        hooks: Option<Arc<dyn Hooks>>,
    ) -> (Self, SocketAddr) {
        let files =
            DiskFiles::new(DataDir::open(data.path()).expect("failed to open the data directory"));
        let (phase, phases) = watch::channel(LifecycleState::Run);
        let (ready, is_ready) = mpsc::channel();
        let env = Env {
            files: Arc::new(files),
            entropy: entropy().expect("failed to read system entropy"),
            phase: phases,
            on_ready: Box::new(move |address| {
                // This fails only if the test has stopped waiting.
                let _ = ready.send(address);
            }),
        };
        let thread = spawn_broker_thread(serve_with_hooks(settings, env, hooks));
        let address =
            is_ready.recv_timeout(READY_TIMEOUT).expect("the broker did not become ready");
        (Self { phase, thread }, address)
    }
}
