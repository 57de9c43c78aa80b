//! Supervises a service: keeps its instances running, applies the faults that concern its processes
//! ([`faults`]), and decides when it has finished ([`progress`], [`decision`]).

mod decision;
mod faults;
mod leftovers;
mod progress;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use verdict_client::ClientError;

use self::faults::OngoingFault;
use self::progress::Progress;
use super::baseline::Baseline;
use super::broker::{CommandSpec, RunBroker};
use super::error::RunError;
use super::outcome::{IneffectiveFaults, RunOutcome};
use super::plan::{RehearsalPlan, ServicePlan};
use super::process::{END_OF_RUN, Process, ProcessNumber, ProcessRole};
use super::traffic::FiredFault;
use super::work_dir::WorkDir;
use crate::fault_injection::{Fault, group_members};
use crate::topics::{OpenTransaction, TopicWriter};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The delay before a restart, which is multiplied by the number of failures in a row.
const RESTART_BACKOFF: Duration = Duration::from_millis(100);
/// The number of failures without progress after which the service counts as failed.
const FAILURES_MAX: u32 = 5;
/// The time that a service has to exit after SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The time to wait for the broker to notice that the connections of a process are closed.
const DISCONNECT_TIMEOUT: Duration = Duration::from_millis(300);

/// The time after the end of a run at which a client that is still connected has survived its kill.
const SURVIVOR_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts of a run that a service needs.
#[derive(Clone, Copy)]
pub(super) struct ServiceRun<'a> {
    pub(super) plan: &'a RehearsalPlan,
    pub(super) service: &'a ServicePlan,
    pub(super) baseline: Option<&'a Baseline>,
    pub(super) broker: &'a RunBroker,
    pub(super) work_dir: &'a WorkDir,
    /// The faults by number.
    pub(super) faults: &'a BTreeMap<u64, &'a Fault>,
    pub(super) hang_timeout: Duration,
}

/// A process of the service that has not exited.
struct Instance {
    process: Process,
    listener: usize,
    is_paused: bool,
    started: Instant,
}

/// A service under supervision.
pub(super) struct Service<'a> {
    run: ServiceRun<'a>,
    instances: BTreeMap<ProcessNumber, Instance>,
    /// The working directories of the listeners whose process could not share that of the run.
    own_dirs: BTreeMap<usize, WorkDir>,
    last_number: ProcessNumber,
    /// The processes that have been killed, and whose connections must therefore close.
    killed: BTreeSet<ProcessNumber>,
    /// The processes whose sessions and transactions must expire, each with the time of its end.
    to_expire: Vec<(ProcessNumber, Instant)>,
    /// The number of failures since the last progress, and the time of the next start.
    failures: u32,
    next_start: Instant,
    /// The number of `restart` faults that have been applied.
    restarts: usize,
    /// Whether a kill has left the sessions and transactions of its process behind.
    has_had_leftovers: bool,
    ongoing: BTreeMap<u64, OngoingFault>,
    ineffective: IneffectiveFaults,
    progress: Progress,
}

impl<'a> Service<'a> {
    pub(super) fn new(run: ServiceRun<'a>, open_input: Option<OpenTransaction>) -> Self {
        let mut service = Self {
            run,
            instances: BTreeMap::new(),
            own_dirs: BTreeMap::new(),
            last_number: 0,
            killed: BTreeSet::new(),
            to_expire: Vec::new(),
            failures: 0,
            next_start: Instant::now(),
            restarts: 0,
            has_had_leftovers: false,
            ongoing: BTreeMap::new(),
            ineffective: BTreeMap::new(),
            progress: Progress::new(run.broker.injector.now_us()),
        };
        service.begin_input_fault(open_input);
        service
    }

    /// Runs the service until it has finished, failed or hung, and stops it. The outcome does not
    /// consider the output.
    pub(super) async fn supervise(
        mut self,
        mut fired: mpsc::UnboundedReceiver<FiredFault>,
    ) -> Result<(RunOutcome, IneffectiveFaults), RunError> {
        let outcome = loop {
            if let Ok(Some(fault)) = timeout(POLL_INTERVAL, fired.recv()).await {
                self.begin_fault(fault).await;
            }
            if self.needs_preset_offsets() {
                break RunOutcome::Failed("the service skipped its input".to_owned());
            }
            if let Some(outcome) = self.reap().await? {
                break outcome;
            }
            self.continue_faults().await;
            self.expire_ended_processes().await;
            self.start_missing_instances()?;
            let Some(outcome) = self.check_progress().await else { continue };
            if outcome == RunOutcome::Passed {
                let has_restarted = self.restart_finished_service().await;
                if has_restarted {
                    continue;
                }
            }
            break outcome;
        };
        self.check_input_faults();
        // A fault must not fire during the shutdown, and then count as tested.
        for (number, fault) in self.run.faults {
            if let Some(reason) = self.run.broker.lack_of_effect(*number, fault) {
                self.ineffective.entry(*number).or_insert(reason);
            }
        }
        self.run.broker.injector.cancel_pending_faults();
        self.run.broker.dependencies.state().pending_faults.clear();
        drop(fired);
        self.stop(outcome == RunOutcome::Passed).await;
        if outcome == RunOutcome::Passed {
            self.verify_kills().await?;
        }
        Ok((outcome, self.ineffective))
    }

    /// Returns whether this is a first run that will be repeated.
    fn needs_preset_offsets(&self) -> bool {
        let traffic = self.run.broker.traffic();
        self.run.baseline.is_none()
            && traffic.preset_topics.is_empty()
            && traffic.has_started_at_end(&self.run.plan.preloaded_topics())
    }

    /// Fails if a kill has not reached the client, for example because it runs in a container.
    async fn verify_kills(&self) -> Result<(), RunError> {
        let deadline = Instant::now() + SURVIVOR_TIMEOUT;
        let has_survivor = || {
            self.run
                .broker
                .traffic()
                .connections
                .values()
                .any(|it| self.killed.contains(&it.process) && it.silent_since_us.is_none())
        };
        while has_survivor() {
            if Instant::now() > deadline {
                return Err(RunError::NothingToCheck(
                "the client stayed connected after its command was killed; start it as a child of the \
                 command and not through a daemon such as Docker, or leave out kills with --skip".to_owned()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Stops all processes. They may shut down cleanly only if a check command will see the difference.
    async fn stop(&mut self, has_finished: bool) {
        let is_graceful = has_finished && self.run.plan.check_command.is_some();
        if is_graceful {
            for instance in self.instances.values() {
                instance.process.request_exit();
            }
        }
        for instance in std::mem::take(&mut self.instances).into_values() {
            if is_graceful {
                instance.process.wait_for_group(SHUTDOWN_TIMEOUT).await;
            } else {
                instance.process.kill(END_OF_RUN).await;
            }
        }
        self.ongoing.clear();
    }

    fn start_missing_instances(&mut self) -> Result<(), RunError> {
        let ServiceRun { plan, service, broker, work_dir, .. } = self.run;
        let wanted =
            service.instances + self.ongoing.values().filter(|fault| fault.adds_instance()).count();
        // Expiring an ended process would fence a successor that had already started.
        if !self.to_expire.is_empty() || Instant::now() < self.next_start {
            return Ok(());
        }
        let running = self.instances.values().filter(|instance| !instance.is_paused).count();
        for _ in running..wanted {
            let is_free =
                |listener: &usize| self.instances.values().all(|it| it.listener != *listener);
            let Some(listener) = (0..broker.addresses.len()).find(is_free) else { break };
            let directory = self.own_dirs.get(&listener).unwrap_or(work_dir);
            let words = plan.command.iter().chain(plan.env.iter().map(|(_, value)| value));
            directory.provide(service.links.iter().chain(words)).map_err(RunError::WorkDir)?;
            self.last_number += 1;
            let role = ProcessRole::Program(self.last_number);
            let process = broker.launch(
                plan,
                CommandSpec { role, words: &plan.command, listener, directory: directory.path() },
            )?;
            self.instances.insert(
                self.last_number,
                Instance { process, listener, is_paused: false, started: Instant::now() },
            );
        }
        Ok(())
    }

    /// Handles the processes that have exited. Returns an outcome if the service keeps failing.
    async fn reap(&mut self) -> Result<Option<RunOutcome>, RunError> {
        let exited: Vec<_> =
            self.instances.extract_if(.., |_, instance| instance.process.has_exited()).collect();
        for (number, Instance { process, listener, .. }) in exited {
            let status = process.wait(SHUTDOWN_TIMEOUT).await;
            self.to_expire.push((number, Instant::now()));
            self.next_start = Instant::now() + RESTART_BACKOFF * (self.failures + 1);
            let has_connected = !self.run.broker.traffic().processes.is_empty();
            let Some(status) = status else { continue };
            // A service may exit after each piece of work.
            if status.success() && has_connected {
                continue;
            }
            self.progress.require_reconnection();
            let has_worked = self.run.broker.traffic().writes.iter().any(|it| {
                it.process == number && it.request.api != "InitProducerId" && it.has_succeeded()
            });
            self.failures = if has_worked { 0 } else { self.failures + 1 };
            // Another process probably holds a lock on the state directory. Only the setup and check
            // commands need the processes to share a directory.
            let plan = self.run.plan;
            let is_shared = plan.setup_command.is_some() || plan.check_command.is_some();
            if !has_worked
                && !is_shared
                && !self.instances.is_empty()
                && !self.own_dirs.contains_key(&listener)
            {
                self.own_dirs
                    .insert(listener, WorkDir::new(&plan.directory).map_err(RunError::WorkDir)?);
            }
            if self.failures >= FAILURES_MAX
                && self.ongoing.values().all(OngoingFault::is_input_fault)
            {
                let what = if status.success() {
                    "exited without connecting to the broker"
                } else {
                    "failed without progress"
                };
                let problem =
                    format!("the service {what} {FAILURES_MAX} times in a row, last with {status}");
                return Ok(Some(RunOutcome::Failed(problem)));
            }
        }
        Ok(None)
    }

    /// Kills a process, and returns whether it was running. Its sessions and transactions remain.
    async fn kill(&mut self, number: ProcessNumber, reason: &'static str) -> bool {
        let Some(instance) = self.instances.remove(&number) else { return false };
        instance.process.kill(reason).await;
        self.killed.insert(number);
        self.progress.require_reconnection();
        true
    }

    async fn kill_all(&mut self, reason: &'static str) {
        for number in self.instances.keys().copied().collect::<Vec<_>>() {
            self.kill(number, reason).await;
            self.to_expire.push((number, Instant::now()));
        }
        self.progress.require_reconnection();
    }

    /// Does at once what the broker would do after the timeouts of the processes that have ended.
    async fn expire_ended_processes(&mut self) {
        while let Some(&(number, ended)) = self.to_expire.last() {
            if !self.run.broker.injector.is_serving() {
                return;
            }
            // Its last requests may still be in the sockets.
            let is_connected =
                self.run.broker.traffic().connections.values().any(|it| it.process == number);
            if is_connected && ended.elapsed() < DISCONNECT_TIMEOUT {
                return;
            }
            self.to_expire.pop();
            // After an error, the real timeouts still apply.
            let _ = self.expire_transactions(number).await;
            let _ = self.expire_sessions(number).await;
        }
    }

    async fn expire_transactions(&self, number: ProcessNumber) -> Result<(), ClientError> {
        let ids = self.run.broker.traffic().unfinished_transactions(number);
        for id in ids {
            TopicWriter::connect(self.run.broker.address()).await?.begin(&id).await?;
        }
        Ok(())
    }

    /// Returns the member ids of a process by group.
    fn members_of(&self, number: ProcessNumber) -> BTreeMap<String, BTreeSet<String>> {
        self.run
            .broker
            .traffic()
            .processes
            .get(&number)
            .map(|it| it.members.clone())
            .unwrap_or_default()
    }

    async fn expire_sessions(&self, number: ProcessNumber) -> Result<(), ClientError> {
        let broker = self.run.broker;
        let members = self.members_of(number);
        let leftovers = self.leftover_members();
        // The id of a member is unknown until its first response.
        let is_alone = self.instances.keys().all(|other| *other == number);
        for (group, ids) in &members {
            let current: BTreeSet<String> = group_members::list(broker.address(), group)
                .await?
                .into_iter()
                .map(|it| it.member)
                .collect();
            for id in current.difference(&leftovers).filter(|id| is_alone || ids.contains(*id)) {
                group_members::remove(broker.address(), group, Some(id)).await?;
            }
        }
        Ok(())
    }
}
