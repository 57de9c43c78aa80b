//! Applies the faults that concern the processes or the input of a service, and verifies their effect.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use verdict_core::error::ErrorCode;
use verdict_server::hooks::Disposition;

use super::leftovers::Leftovers;
use super::{Service, ServiceRun};
use crate::rehearse::action::ServiceAction;
use crate::rehearse::process::ProcessNumber;
use crate::rehearse::traffic::{FiredFault, Outage};
use crate::topics::{OpenTransaction, TopicWriter};

/// The time for which a Produce request is in flight before its process is killed. A service that
/// does not wait for the acknowledgement commits its offsets in this time.
const IN_FLIGHT_BEFORE_KILL: Duration = Duration::from_millis(250);
/// The same for a late kill. It exceeds the default `auto.commit.interval.ms`.
const IN_FLIGHT_BEFORE_LATE_KILL: Duration = Duration::from_secs(6);
/// The time that another process has to take over, in addition to a multiple of its startup time.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of failed starts after which no process is expected to take over.
const TAKEOVER_FAILURES_MAX: u32 = 2;
/// A producer has given up a batch if it has not sent it for this long, which exceeds the usual backoff.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(6);

/// A message that is held while another process starts.
pub(super) struct HeldMessage {
    process: ProcessNumber,
    since: Instant,
    /// The number of the last process that had been started by then.
    last_number: ProcessNumber,
    /// Delivers the message on drop.
    _release: oneshot::Sender<Disposition>,
}

/// A fault that has fired and has not ended.
pub(super) enum OngoingFault {
    Kill {
        process: ProcessNumber,
        at: Instant,
        is_short: bool,
        release: oneshot::Sender<Disposition>,
    },
    Leftovers(Leftovers),
    Zombie {
        held: HeldMessage,
        has_transaction_expired: bool,
    },
    SecondInstance(HeldMessage),
    Outage {
        process: ProcessNumber,
        since: Instant,
    },
    OpenInput(OpenTransaction),
}

impl OngoingFault {
    pub(super) const fn adds_instance(&self) -> bool {
        matches!(self, Self::SecondInstance(_))
    }

    pub(super) const fn is_input_fault(&self) -> bool {
        matches!(self, Self::OpenInput(_))
    }
}

impl Service<'_> {
    fn faults_with(&self, is_match: impl Fn(ServiceAction) -> bool) -> Vec<u64> {
        let faults = self.run.faults.iter();
        faults
            .filter(|(_, fault)| ServiceAction::of(fault).is_some_and(&is_match))
            .map(|(number, _)| *number)
            .collect()
    }

    pub(super) fn begin_input_fault(&mut self, open_input: Option<OpenTransaction>) {
        let numbers = self.faults_with(ServiceAction::concerns_input);
        let Some((first, others)) = numbers.split_first() else { return };
        if let Some(transaction) = open_input {
            self.ongoing.insert(*first, OngoingFault::OpenInput(transaction));
        }
        for number in others {
            self.ineffective.insert(*number, "the input has only one transaction");
        }
    }

    /// Kills the finished service if the run has a `restart` fault left. Returns whether it did.
    pub(super) async fn restart_finished_service(&mut self) -> bool {
        if self.restarts == self.faults_with(|action| action == ServiceAction::Restart).len() {
            return false;
        }
        self.restarts += 1;
        self.kill_all("an injected fault").await;
        true
    }

    pub(super) fn check_input_faults(&mut self) {
        let positions = self.run.broker.traffic().fetch_positions();
        if !positions.keys().any(|it| self.run.plan.inputs.contains_key(it.topic.as_str())) {
            for number in self.faults_with(ServiceAction::concerns_input) {
                self.ineffective.insert(number, "the service did not read the input");
            }
        }
    }

    pub(super) async fn begin_fault(
        &mut self,
        FiredFault { number, process, request, release }: FiredFault,
    ) {
        let broker = self.run.broker;
        let instance =
            process.and_then(|process| Some((process, self.instances.get_mut(&process)?)));
        let (Some(fault), Some((process, instance))) = (self.run.faults.get(&number), instance)
        else {
            self.ineffective.insert(number, "the process had already exited");
            return;
        };
        let since = Instant::now();
        let last_number = self.last_number;
        let ongoing = match ServiceAction::of(fault) {
            Some(action @ (ServiceAction::Kill | ServiceAction::ShortKill)) => {
                let is_in_flight = fault.at.request.as_deref() == Some("Produce");
                let at = if is_in_flight { since + IN_FLIGHT_BEFORE_KILL } else { since };
                OngoingFault::Kill {
                    process,
                    at,
                    is_short: action == ServiceAction::ShortKill,
                    release,
                }
            }
            Some(ServiceAction::LateKill) => OngoingFault::Kill {
                process,
                at: since + IN_FLIGHT_BEFORE_LATE_KILL,
                is_short: true,
                release,
            },
            Some(ServiceAction::Zombie) => {
                instance.process.pause();
                instance.is_paused = true;
                // After an error, the real session timeout still applies.
                let _ = self.expire_sessions(process).await;
                let held = HeldMessage { process, since, last_number, _release: release };
                OngoingFault::Zombie { held, has_transaction_expired: false }
            }
            Some(ServiceAction::SecondInstance) => OngoingFault::SecondInstance(HeldMessage {
                process,
                since,
                last_number,
                _release: release,
            }),
            Some(ServiceAction::Outage) => {
                let last_attempt_us = broker.injector.now_us();
                let mut traffic = broker.traffic();
                let first = request.and_then(|request| traffic.write_index(&request));
                traffic.outage = first.map(|first| Outage { first, last_attempt_us });
                // This fails only if the broker has crashed.
                let _ = release.send(Disposition::Reject(ErrorCode::NotEnoughReplicas));
                OngoingFault::Outage { process, since }
            }
            Some(
                ServiceAction::Restart | ServiceAction::AbortedInput | ServiceAction::OpenInput,
            )
            | None => return,
        };
        self.progress.require_reconnection();
        self.ongoing.insert(number, ongoing);
    }

    pub(super) async fn continue_faults(&mut self) {
        for number in self.ongoing.keys().copied().collect::<Vec<_>>() {
            let Some(fault) = self.ongoing.remove(&number) else { continue };
            match self.continue_fault(fault).await {
                FaultState::Ongoing(fault) => drop(self.ongoing.insert(number, fault)),
                FaultState::Ended => self.failures = 0,
                FaultState::Ineffective(reason) => {
                    self.failures = 0;
                    self.ineffective.insert(number, reason);
                }
            }
        }
        let ServiceRun { broker, service, faults, .. } = self.run;
        self.ineffective.extend(broker.end_overdue_silence(service.client_timeout, faults));
    }

    async fn continue_fault(&mut self, fault: OngoingFault) -> FaultState {
        let broker = self.run.broker;
        match fault {
            OngoingFault::Kill { process, at, is_short, release } if at <= Instant::now() => {
                let was_running = self.kill(process, "an injected fault").await;
                // This fails only if the broker has crashed.
                let _ = release.send(Disposition::Disconnect);
                if !was_running {
                    FaultState::Ineffective("the process had already exited")
                } else if is_short {
                    self.to_expire.push((process, Instant::now()));
                    FaultState::Ended
                } else {
                    self.has_had_leftovers = true;
                    FaultState::Ongoing(OngoingFault::Leftovers(Leftovers::of(process)))
                }
            }
            OngoingFault::Leftovers(leftovers) => self.continue_leftovers(leftovers).await,
            OngoingFault::Zombie { held, has_transaction_expired } => {
                self.continue_zombie(held, has_transaction_expired).await
            }
            OngoingFault::SecondInstance(ref held) => {
                let is_consumer = self.run.baseline.is_some_and(|it| !it.consumed.is_empty());
                let has_joined = broker
                    .traffic()
                    .processes
                    .range(held.last_number + 1..)
                    .any(|(_, process)| !is_consumer || !process.members.is_empty());
                if has_joined {
                    FaultState::Ended
                } else if self.is_takeover_overdue(held) {
                    FaultState::Ineffective("the second instance did not start")
                } else {
                    FaultState::Ongoing(fault)
                }
            }
            OngoingFault::Outage { process, since } => {
                let now_us = broker.injector.now_us();
                let mut traffic = broker.traffic();
                let pause = traffic
                    .outage
                    .map(|it| Duration::from_micros(now_us.saturating_sub(it.last_attempt_us)));
                let has_given_up = !self.instances.contains_key(&process)
                    || pause.is_none_or(|it| it > RETRY_PAUSE_MAX);
                if !has_given_up && since.elapsed() < self.run.service.client_timeout {
                    return FaultState::Ongoing(fault);
                }
                traffic.outage = None;
                if has_given_up {
                    FaultState::Ended
                } else {
                    FaultState::Ineffective(
                        "the producer was still retrying after --client-timeout",
                    )
                }
            }
            OngoingFault::OpenInput(ref transaction) if self.is_idle() => {
                // After an error, the next poll tries again.
                let Ok(mut writer) = TopicWriter::connect(broker.address()).await else {
                    return FaultState::Ongoing(fault);
                };
                let aborted = writer.abort(transaction).await;
                if aborted.is_ok() { FaultState::Ended } else { FaultState::Ongoing(fault) }
            }
            OngoingFault::Kill { .. } | OngoingFault::OpenInput(_) => FaultState::Ongoing(fault),
        }
    }

    async fn continue_zombie(
        &mut self,
        held: HeldMessage,
        mut has_transaction_expired: bool,
    ) -> FaultState {
        let is_blocked = self.run.broker.traffic().processes.iter().any(|(number, process)| {
            *number != held.process
                && process.blocked_us.is_some()
                && self.instances.contains_key(number)
        });
        let has_successor =
            self.run.broker.traffic().processes.keys().any(|number| *number > held.last_number);
        // The transaction is left open as long as possible, because its late commit is the danger.
        if is_blocked && !has_transaction_expired {
            has_transaction_expired = self.expire_transactions(held.process).await.is_ok();
        }
        let has_taken_over = has_successor && self.is_idle();
        if !has_taken_over && !self.is_takeover_overdue(&held) {
            return FaultState::Ongoing(OngoingFault::Zombie { held, has_transaction_expired });
        }
        if let Some(instance) = self.instances.get_mut(&held.process) {
            instance.process.resume();
            instance.is_paused = false;
        }
        if has_taken_over {
            FaultState::Ended
        } else {
            FaultState::Ineffective("no second instance took over")
        }
    }

    fn is_takeover_overdue(&self, held: &HeldMessage) -> bool {
        let baseline =
            self.run.baseline.map_or(Duration::ZERO, |it| it.startup * 4 + it.longest_pause * 2);
        // A successor that still writes is making progress, so each write restarts the wait.
        let waited = held.since.elapsed().min(self.time_without_writes());
        self.failures >= TAKEOVER_FAILURES_MAX
            || waited > TAKEOVER_TIMEOUT + baseline
            || held.since.elapsed() > self.run.hang_timeout
    }
}

pub(super) enum FaultState {
    Ongoing(OngoingFault),
    Ended,
    /// The fault has ended without its effect, for this reason.
    Ineffective(&'static str),
}
