//! The broker of one run, and the environment in which the user's commands reach it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use verdict_client::ClientError;
use verdict_transport::listeners::{Listener, SecurityProtocol};

use super::error::RunError;
use super::outcome::BrokerSnapshot;
use super::plan::RehearsalPlan;
use super::process::{Launch, Process, ProcessLog, ProcessRole};
use super::share_groups;
use super::traffic::{FiredFault, Traffic, TrafficTap};
use crate::control;
use crate::fault_injection::{FaultInjector, supervise};
use crate::topics::{TopicReader, TxnOutcome};

/// The number of processes that faults can add to the instances of a service.
const EXTRA_PROCESSES_MAX: usize = 2;
/// A clock jump that exceeds the default `transaction.max.timeout.ms`, so that the broker aborts
/// any transaction that the program left open.
const EXPIRE_ALL_TRANSACTIONS: Duration = Duration::from_secs(16 * 60);
/// The timeout for each step of settling the broker after the program has exited.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// A command and the place where it runs.
pub(super) struct CommandSpec<'a> {
    pub(super) role: ProcessRole,
    pub(super) words: &'a [String],
    /// The index of the listener, and one less than the number of the instance.
    pub(super) listener: usize,
    pub(super) directory: &'a Path,
}

/// A broker with a fault injector and a control API. It is killed on drop.
pub(super) struct RunBroker {
    pub(super) injector: Arc<FaultInjector>,
    /// The address of each listener.
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) log: ProcessLog,
    tap: Arc<TrafficTap>,
    control: Option<(SocketAddr, AbortHandle)>,
}

impl RunBroker {
    /// Starts an empty broker. Also returns the faults of service mode as they fire.
    pub(super) async fn start(
        plan: &RehearsalPlan,
    ) -> Result<(Self, mpsc::UnboundedReceiver<FiredFault>), RunError> {
        let (tap, fired) = TrafficTap::new();
        let tap = Arc::new(tap);
        let injector = Arc::new(FaultInjector::with_observer(Arc::<TrafficTap>::clone(&tap)));
        let log = ProcessLog::new(Arc::clone(&injector));
        let mut broker = Self {
            injector: Arc::clone(&injector),
            addresses: Vec::new(),
            log,
            tap,
            control: None,
        };
        let mut settings = plan.settings.clone();
        if let Some(service) = &plan.service {
            let listener = |index| Listener {
                name: format!("INSTANCE{index}"),
                protocol: SecurityProtocol::Plaintext,
                listen: ("127.0.0.1".to_owned(), 0),
                advertise: None,
            };
            settings.further =
                (2..=service.instances + EXTRA_PROCESSES_MAX).map(listener).collect();
        }
        let (ready, is_ready) = oneshot::channel();
        let supervisor = tokio::spawn(supervise(settings, Arc::clone(&injector), |at| {
            // This fails only if the run has been cancelled.
            let _ = ready.send(at);
        }));
        let Ok(address) = is_ready.await else {
            return Err(RunError::Broker(match supervisor.await {
                Ok(Err(error)) => error.to_string(),
                _ => "it stopped before it became ready".to_owned(),
            }));
        };
        broker.tap.set_broker(address);
        broker.addresses = [vec![address], injector.further_addresses()].concat();
        let broker_error = |error: std::io::Error| RunError::Broker(error.to_string());
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(broker_error)?;
        let at = listener.local_addr().map_err(broker_error)?;
        broker.control =
            Some((at, tokio::spawn(control::serve(listener, injector, address)).abort_handle()));
        broker.wait_until_ready().await?;
        Ok((broker, fired))
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.addresses[0]
    }

    pub(super) fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.tap.traffic()
    }

    /// Starts one of the user's commands. Only the connections of the program meet faults.
    pub(super) fn launch(
        &self,
        plan: &RehearsalPlan,
        spec: CommandSpec<'_>,
    ) -> Result<Process, RunError> {
        let CommandSpec { role, words, listener, directory } = spec;
        let bootstrap = self.addresses[listener].to_string();
        let control =
            self.control.as_ref().map(|(at, _)| format!("http://{at}")).unwrap_or_default();
        let expand = |text: &String| {
            text.replace("{bootstrap}", &bootstrap)
                .replace("{control}", &control)
                .replace("{instance}", &(listener + 1).to_string())
        };
        let mut command: Vec<String> = words.iter().map(expand).collect();
        for (index, word) in command.iter_mut().enumerate().filter(|_| plan.service.is_some()) {
            // A program finds its libraries from its own path, and `.` cannot be linked.
            if (index == 0 && word.contains('/')) || matches!(word.as_str(), "." | "./") {
                *word = plan.directory.join(&word).to_string_lossy().into_owned();
            }
        }
        let mut env = vec![
            ("KAFKA_BOOTSTRAP_SERVERS".to_owned(), bootstrap.clone()),
            ("VERDICT_CONTROL".to_owned(), control.clone()),
            // Otherwise Python's output is late in the timeline, and lost when the process is killed.
            ("PYTHONUNBUFFERED".to_owned(), "1".to_owned()),
        ];
        env.extend(plan.env.iter().map(|(name, value)| (name.clone(), expand(value))));
        match role {
            ProcessRole::Program(number) => drop(self.traffic().listeners.insert(listener, number)),
            ProcessRole::Setup | ProcessRole::Check => self.traffic().listeners.clear(),
        }
        Process::start(Launch { role, command, env, directory }, &self.log)
    }

    async fn wait_until_ready(&self) -> Result<(), RunError> {
        match self.injector.serves(SETTLE_TIMEOUT).await {
            true => Ok(()),
            false => Err(RunError::Broker(self.injector.not_ready_reason())),
        }
    }

    /// Returns the number of partitions of each topic.
    pub(super) async fn topics(&self) -> Result<BTreeMap<String, i32>, ClientError> {
        TopicReader::connect(self.address()).await?.topics().await
    }

    pub(super) async fn snapshot(&self) -> Result<BrokerSnapshot, ClientError> {
        let mut reader = TopicReader::connect(self.address()).await?;
        let topics: Vec<String> = reader.topics().await?.into_keys().collect();
        let groups = self.traffic().groups.clone();
        // In this order, the records include all output that precedes the offsets.
        let mut offsets = reader.offsets(&groups).await?;
        let share_groups = self.traffic().share_groups.clone();
        for group in share_groups {
            let starts = share_groups::start_offsets(self.address(), &group).await?;
            offsets.insert(group, starts);
        }
        Ok(BrokerSnapshot { records: reader.records(&topics).await?, offsets })
    }

    /// Ends all faults and open transactions after the program has exited, and reads the result.
    pub(super) async fn settle(&self) -> Result<BrokerSnapshot, RunError> {
        // Requests that a fault has delayed must still take effect.
        self.injector.drain_connections(SETTLE_TIMEOUT).await;
        if self.injector.has_failed_disk() {
            // The broker only recovers from a failed fsync by restarting.
            self.injector.crash(Duration::ZERO);
        }
        self.wait_until_ready().await?;
        let read = async {
            let mut has_advanced = false;
            loop {
                match self.snapshot().await {
                    Ok(snapshot)
                        if snapshot.records.iter().all(|it| it.outcome != TxnOutcome::Open) =>
                    {
                        // The offsets were read before the last markers may have been written.
                        return self.snapshot().await;
                    }
                    Ok(_) if !std::mem::replace(&mut has_advanced, true) => {
                        self.injector.advanced(EXPIRE_ALL_TRANSACTIONS).await;
                    }
                    // A coordinator is still loading.
                    Ok(_) | Err(ClientError::Refused(_)) => tokio::time::sleep(RETRY_BACKOFF).await,
                    Err(error) => return Err(error),
                }
            }
        };
        Ok(timeout(SETTLE_TIMEOUT, read).await.map_err(|_| ClientError::Timeout)??)
    }
}

impl Drop for RunBroker {
    fn drop(&mut self) {
        self.control.iter().for_each(|(_, task)| task.abort());
        self.injector.kill();
    }
}
