//! The broker of one run, and the environment in which the user's commands reach it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use verdict_server::config::ServerConfig;
use verdict_server::server::ServeError;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use verdict_client::ClientError;
use verdict_faults::Fault as Kind;
use verdict_transport::listeners::{Listener, SecurityProtocol};
use verdict_transport::reserved_port::ReservedPort;

use super::action::{dependency_of, kind_of};
use super::dependency::Dependencies;
use super::error::RunError;
use super::group_offsets;
use super::outcome::{BrokerSnapshot, IneffectiveFaults};
use super::plan::RehearsalPlan;
use super::process::{Launch, Process, ProcessLog, ProcessRole};
use super::traffic::{FiredFault, Traffic, TrafficTap};
use crate::control;
use crate::fault_injection::{Fault, FaultInjector, supervise};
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
    /// The address of each listener for the user's commands.
    pub(super) addresses: Vec<SocketAddr>,
    /// The listener for the rehearsal's own requests and for companions, if it is not the first.
    own_address: Option<SocketAddr>,
    pub(super) dependencies: Dependencies,
    supervisor: Option<JoinHandle<Result<(), ServeError>>>,
    pub(super) log: ProcessLog,
    tap: Arc<TrafficTap>,
    control: Option<(SocketAddr, AbortHandle)>,
}

impl RunBroker {
    /// Starts an empty broker. Also returns the faults of service mode as they fire.
    pub(super) async fn start(
        plan: &RehearsalPlan,
    ) -> Result<(Self, mpsc::UnboundedReceiver<FiredFault>), RunError> {
        // The channel holds at most one message for each fault of the schedule.
        let (fire, fired) = mpsc::unbounded_channel();
        let tap = Arc::new(TrafficTap::new(fire.clone()));
        tap.traffic().is_cluster = plan.brokers() > 1;
        tap.traffic().withheld_retries_time = plan.client_timeout();
        let injector =
            Arc::new(FaultInjector::with_observer(plan.brokers(), Arc::<TrafficTap>::clone(&tap)));
        let log = ProcessLog::new(Arc::clone(&injector), plan.redactor());
        let broker_error = |error: std::io::Error| RunError::Broker(error.to_string());
        let dependencies = Dependencies::new(plan.dependencies(), Arc::clone(&injector), fire)
            .map_err(broker_error)?;
        let mut broker = Self {
            dependencies,
            own_address: None,
            supervisor: None,
            injector: Arc::clone(&injector),
            addresses: Vec::new(),
            log,
            tap,
            control: None,
        };
        let settings = with_listeners(plan);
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
        broker.supervisor = Some(supervisor);
        broker.addresses = [vec![address], injector.further_addresses()].concat();
        if needs_own_listener(plan) {
            broker.own_address = broker.addresses.pop();
        }
        let address = broker.address();
        broker.tap.set_broker(address);
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(broker_error)?;
        let at = listener.local_addr().map_err(broker_error)?;
        broker.control =
            Some((at, tokio::spawn(control::serve(listener, injector, address)).abort_handle()));
        broker.wait_until_ready().await?;
        Ok((broker, fired))
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.own_address.unwrap_or(self.addresses[0])
    }

    /// Kills the broker, and waits until its ports are free.
    pub(super) async fn stop(mut self) {
        self.injector.kill();
        if let Some(supervisor) = self.supervisor.take() {
            // The result of the run has been read already.
            let _ = timeout(SETTLE_TIMEOUT, supervisor).await;
        }
    }

    pub(super) fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.tap.traffic()
    }

    /// Returns why a fault has had no effect so far, or `None` if it has had one.
    pub(super) fn lack_of_effect(&self, number: u64, fault: &Fault) -> Option<&'static str> {
        if dependency_of(fault).is_none() {
            return self.injector.lack_of_effect(number);
        }
        let is_pending = self.dependencies.state().pending_faults.contains_key(&number);
        is_pending.then_some("its trigger did not occur")
    }

    /// Closes the connections if a client has waited for a withheld response for longer than `limit`.
    /// Returns the faults that have no effect because of that.
    pub(super) fn end_overdue_silence(
        &self,
        limit: Duration,
        faults: &BTreeMap<u64, &Fault>,
    ) -> IneffectiveFaults {
        let mut ineffective = IneffectiveFaults::new();
        let Some(since_us) = self.traffic().silent_since_us() else { return ineffective };
        if Duration::from_micros(self.injector.now_us().saturating_sub(since_us)) <= limit {
            return ineffective;
        }
        self.injector.crash(Duration::ZERO);
        for (number, fault) in faults {
            if matches!(kind_of(fault), Some(Kind::HangRequest | Kind::HangResponse)) {
                ineffective.insert(*number, "the client was still waiting after --client-timeout");
            }
        }
        ineffective
    }

    /// Starts one of the user's commands. Only the connections of the program meet faults.
    pub(super) fn launch(
        &self,
        plan: &RehearsalPlan,
        spec: CommandSpec<'_>,
    ) -> Result<Process, RunError> {
        let CommandSpec { role, words, listener, directory } = spec;
        let bootstrap = match role {
            ProcessRole::Companion(_) => self.address().to_string(),
            _ => self.addresses[listener].to_string(),
        };
        let control =
            self.control.as_ref().map(|(at, _)| format!("http://{at}")).unwrap_or_default();
        let start_error = |error| RunError::Command(words[0].clone(), error);
        let dependencies = match role {
            ProcessRole::Program(number) => {
                self.dependencies.proxy_for(listener, number).map_err(start_error)?
            }
            _ => self.dependencies.addresses.clone(),
        };
        let port = ReservedPort::new().map_err(start_error)?;
        let free_port = port.number().to_string();
        let expand = |text: &String| {
            let mut text = text.replace("{free-port}", &free_port);
            for (name, address) in &dependencies {
                let (host, port) = address.rsplit_once(':').unwrap_or_default();
                for (suffix, value) in [("", address.as_str()), (".host", host), (".port", port)] {
                    text = text.replace(&format!("{{{name}{suffix}}}"), value);
                }
            }
            text.replace("{bootstrap}", &bootstrap)
                .replace("{control}", &control)
                .replace("{instance}", &(listener + 1).to_string())
        };
        let mut command: Vec<String> = words.iter().map(expand).collect();
        // A service runs in its own working directory.
        if plan.service.is_some() {
            for (index, word) in command.iter_mut().enumerate() {
                // A program finds its libraries from its own path, and `.` cannot be linked.
                if (index == 0 && word.contains('/')) || matches!(word.as_str(), "." | "./") {
                    *word = plan.directory.join(&word).to_string_lossy().into_owned();
                }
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
            ProcessRole::Program(number) => {
                self.traffic().listeners.insert(listener, number);
                // All processes may use this port. A new connection is most likely the newest one's.
                if plan.has_fixed_port() {
                    self.traffic().listeners.insert(0, number);
                }
            }
            ProcessRole::Companion(_) => {}
            ProcessRole::Setup | ProcessRole::Check => self.traffic().listeners.clear(),
        }
        Process::start(Launch { role, command, env, directory, port }, &self.log)
    }

    async fn wait_until_ready(&self) -> Result<(), RunError> {
        if self.injector.serves(SETTLE_TIMEOUT).await {
            Ok(())
        } else {
            Err(RunError::Broker(self.injector.not_ready_reason()))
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
            let starts = group_offsets::start_offsets(self.address(), &group).await?;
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
                    Ok(_) if !has_advanced => {
                        has_advanced = true;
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

/// The rehearsal has no credentials, and a companion's connections must not count as the program's.
fn needs_own_listener(plan: &RehearsalPlan) -> bool {
    protocol(plan) != SecurityProtocol::Plaintext || !plan.companions().is_empty()
}

fn protocol(plan: &RehearsalPlan) -> SecurityProtocol {
    let listeners = plan.settings.listeners.all().unwrap_or_default();
    listeners.first().map_or(SecurityProtocol::Plaintext, |listener| listener.protocol)
}

/// Returns the configuration with a listener for each process, which is secured like the first.
fn with_listeners(plan: &RehearsalPlan) -> ServerConfig {
    let mut settings = plan.settings.clone();
    let listener = |name, protocol| Listener {
        name,
        protocol,
        listen: ("127.0.0.1".to_owned(), 0),
        advertise: None,
    };
    if let Some(service) = &plan.service {
        let count = service.instances + EXTRA_PROCESSES_MAX;
        settings.further =
            (2..=count).map(|index| listener(format!("INSTANCE{index}"), protocol(plan))).collect();
        settings.guards =
            settings.guards.first().map_or(Vec::new(), |first| vec![Arc::clone(first); count]);
    }
    if needs_own_listener(plan) {
        settings.further.push(listener("REHEARSAL".to_owned(), SecurityProtocol::Plaintext));
    }
    settings
}

impl Drop for RunBroker {
    fn drop(&mut self) {
        if let Some((_, task)) = &self.control {
            task.abort();
        }
        self.injector.kill();
    }
}
