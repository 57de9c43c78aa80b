//! The faults and client operations of a run that is driven by hand.
//!
//! Each fault has the same effect as its counterpart in random worlds, so the oracles apply
//! unchanged.

use verdict_core::cluster::{BucketOp, ClusterInput, PeerError, UnknownOutcome};
use verdict_page::StepKind;

use super::{StepError, UNTIL_RESUMED_US, fifo_channel};
use crate::env::cluster::{BrokerIncarnation, bucket};
use crate::env::event_queue::{BucketOpFate, QueuePosition, ScheduledEvent};
use crate::faults::Fault;
use crate::history::ClientId;
use crate::workloads::{Client, ClientOp, Member, Producer};
use crate::world::World;
use crate::world::broker::NO_RESTART;

const MAX_CLIENTS: usize = 32;
/// The time after which a duplicate arrives, in microseconds.
const DUPLICATE_LATENCY_US: u64 = 1_000;

impl World {
    pub(super) fn check_droppable(&self, position: QueuePosition) -> Result<(), StepError> {
        match self.env.queue.get(position.slot) {
            ScheduledEvent::FileDone { .. } | ScheduledEvent::Confirm { .. } => {
                Err(StepError::NotDroppable)
            }
            _ => Ok(()),
        }
    }

    /// Drops a message. As with TCP, this closes its connection and drops the messages behind it.
    pub(crate) fn drop_message(&mut self, name: &str) -> Result<(), StepError> {
        let position = self.find_message(name)?;
        self.check_droppable(position)?;
        let channel = fifo_channel(self.env.queue.get(position.slot));
        let mut dropped = channel.map_or_else(|| vec![position], |channel| self.events_in(channel));
        dropped.retain(|other| {
            let is_close = matches!(
                self.env.queue.get(other.slot),
                ScheduledEvent::ConnClosed { .. } | ScheduledEvent::ClientDisconnected { .. }
            );
            *other >= position && !is_close
        });
        let remove = |position: QueuePosition| {
            self.manual.messages.remove(&position.ordinal);
            self.env.queue.remove(position.slot)
        };
        let events: Vec<ScheduledEvent> = dropped.into_iter().map(remove).collect();
        // End the channel's delay before the connection closes.
        self.track();
        for event in events {
            self.lose(event);
        }
        self.track();
        Ok(())
    }

    /// Schedules the disconnect or the timeout that follows the loss of a message.
    fn lose(&mut self, event: ScheduledEvent) {
        let env = &mut self.env;
        let (sender, ticket, has_timeout) = match event {
            ScheduledEvent::RequestArrives { conn, corr, .. } => {
                env.note_lost(conn, corr);
                return env.break_link(conn);
            }
            ScheduledEvent::ResponseArrives { conn, corr, .. } => {
                env.trace.update_timeline(|timeline| timeline.mark_lost((conn, corr, true)));
                return env.break_link(conn);
            }
            ScheduledEvent::Bucket { broker, incarnation, ticket, fate, .. } => {
                let has_timeout = fate == BucketOpFate::ResponseLost;
                (BrokerIncarnation { broker, incarnation }, ticket, has_timeout)
            }
            ScheduledEvent::ClusterInput { broker, incarnation, input } => match *input {
                ClusterInput::Bucket { ticket, .. } => {
                    (BrokerIncarnation { broker, incarnation }, ticket, false)
                }
                ClusterInput::Answer { id, .. } => {
                    let now_us = env.now_us;
                    env.trace.update_timeline(|timeline| {
                        let text = "loses a response from another broker";
                        timeline.broker(now_us, broker, StepKind::Fault, text);
                    });
                    let result = Err(PeerError::Disconnected);
                    let input = Box::new(ClusterInput::Answer { id, result });
                    let failed = ScheduledEvent::ClusterInput { broker, incarnation, input };
                    return env.queue.push(now_us, failed);
                }
                _ => unreachable!("no other cluster input is a message"),
            },
            _ => unreachable!("no other event can be dropped"),
        };
        env.trace.update_timeline(|timeline| timeline.set_bucket_arrival(sender, ticket, None));
        if !has_timeout {
            let at_us = env.now_us + bucket::TIMEOUT_US;
            bucket::schedule_result(&mut env.queue, sender, at_us, ticket, Err(UnknownOutcome));
        }
    }

    pub(super) fn check_repeatable(&self, position: QueuePosition) -> Result<(), StepError> {
        let is_repeatable = match self.env.queue.get(position.slot) {
            ScheduledEvent::RequestArrives { conn, version, request, .. } => {
                self.env.network.client_of(*conn).is_some_and(|client| {
                    self.clients[usize::from(client)].is::<Producer>()
                        && self.env.is_repeatable(client, *version, request)
                })
            }
            ScheduledEvent::Bucket { op, fate: BucketOpFate::Success, .. } => {
                matches!(**op, BucketOp::Create { .. })
            }
            _ => false,
        };
        if is_repeatable { Ok(()) } else { Err(StepError::NotRepeatable) }
    }

    /// Duplicates a request. The copy of a Kafka request uses another connection. A PUT is retried
    /// in transit, so the broker receives the response to the second attempt.
    pub(crate) fn duplicate_message(&mut self, name: &str) -> Result<(), StepError> {
        let position = self.find_message(name)?;
        self.check_repeatable(position)?;
        match self.env.queue.get_mut(position.slot) {
            ScheduledEvent::Bucket { fate, .. } => {
                *fate = BucketOpFate::Repeated;
                if let Some(message) = self.manual.messages.get_mut(&position.ordinal) {
                    message.text.push_str(", sent twice");
                }
            }
            &mut ScheduledEvent::RequestArrives { conn, corr, version, ref request } => {
                let request = request.clone();
                let client =
                    self.env.network.client_of(conn).expect("a repeatable request has a client");
                if let Some(producer) = self.clients[usize::from(client)].get_mut::<Producer>() {
                    producer.note_duplicate(conn, corr);
                }
                self.env.send_duplicate(client, version, &request, DUPLICATE_LATENCY_US);
            }
            _ => unreachable!("no other event is repeatable"),
        }
        self.track();
        Ok(())
    }

    /// Crashes a broker, which stays down until it is restarted.
    pub(crate) fn crash_broker(&mut self, index: usize) -> Result<(), StepError> {
        let broker = self.brokers.get_mut(index).ok_or(StepError::UnknownBroker(index))?;
        if broker.node.is_none() {
            return Err(StepError::BrokerDown(index));
        }
        broker.crash(&mut self.env, NO_RESTART);
        self.spread_power_loss();
        self.track();
        Ok(())
    }

    pub(crate) fn restart_broker(&mut self, index: usize) -> Result<(), StepError> {
        let broker = self.brokers.get_mut(index).ok_or(StepError::UnknownBroker(index))?;
        if broker.node.is_some() {
            return Err(StepError::BrokerRunning(index));
        }
        broker.start(&mut self.env);
        self.track();
        Ok(())
    }

    fn client_index(&self, name: &str) -> Option<usize> {
        self.manual.client_names.iter().position(|known| known == name)
    }

    /// Queues an operation of a producer.
    pub(crate) fn enqueue_op(&mut self, name: &str, op: ClientOp) -> Result<(), StepError> {
        if let ClientOp::Send { part, .. } = op
            && part >= self.env.settings.parts
        {
            return Err(StepError::UnknownPartition(part));
        }
        let client = self.client_index(name).map(|at| &mut self.clients[at]);
        let Some(producer) = client.and_then(Client::get_mut::<Producer>) else {
            return Err(StepError::UnknownProducer(name.to_owned()));
        };
        let result = producer.enqueue(&mut self.env, op);
        result.map_err(|reason| StepError::InvalidOp { name: name.to_owned(), reason })?;
        // Checks identify an operation by the length of the queue behind it, which has just changed.
        let index = self.client_index(name);
        if self.env.observations.ops.keys().any(|op| Some(usize::from(op.client)) == index) {
            self.env.observations.stop_following_ops(false);
        }
        self.track();
        Ok(())
    }

    pub(crate) fn act_on_member(&mut self, name: &str, fault: Fault) -> Result<(), StepError> {
        let index = self.client_index(name).filter(|at| self.clients[*at].is::<Member>());
        let client = index.ok_or_else(|| StepError::UnknownMember(name.to_owned()))? as ClientId;
        let is_paused = self.paused_clients().any(|paused| paused == client);
        let effect = match fault {
            Fault::ResumeClient => self.resume_client(client),
            _ if is_paused => Err("it is paused"),
            Fault::PauseClient => {
                self.env.mark(client, StepKind::Fault, || "is paused".to_owned());
                self.env.pause(client, UNTIL_RESUMED_US);
                Ok(())
            }
            Fault::CrashClient => self.crash_client(client),
            Fault::FailBatch => self.fail_batch(client),
            _ => unreachable!("{fault:?} has no handler for a step"),
        };
        effect.map_err(|reason| StepError::InvalidOp { name: name.to_owned(), reason })?;
        self.track();
        Ok(())
    }

    /// Starts another instance of a transactional producer, named `<name>-2`, `<name>-3` and so on, or
    /// replaces an instance of a service.
    pub(crate) fn start_instance(&mut self, name: &str) -> Result<(), StepError> {
        if self.clients.len() >= MAX_CLIENTS {
            return Err(StepError::TooManyClients(MAX_CLIENTS));
        }
        let index = self.client_index(name);
        if let Some(at) = index.filter(|at| self.clients[*at].as_service().is_some()) {
            let effect = self.replace_instance(at as ClientId);
            effect.map_err(|reason| StepError::InvalidOp { name: name.to_owned(), reason })?;
            self.track();
            return Ok(());
        }
        let Some(producer) = index.and_then(|at| self.clients[at].get::<Producer>()) else {
            return Err(StepError::UnknownProducer(name.to_owned()));
        };
        let id = self.clients.len() as ClientId;
        let instance = producer.new_instance(id).ok_or_else(|| StepError::InvalidOp {
            name: name.to_owned(),
            reason: "it has no transactional ID",
        })?;
        let mut names = (2..=MAX_CLIENTS + 1).map(|number| format!("{name}-{number}"));
        let new_name = names.find(|name| self.client_index(name).is_none());
        let new_name = new_name.expect("there are more candidate names than clients");
        self.add_client(Client::new(instance), new_name);
        self.env.mark(id, StepKind::Ready, || format!("starts as a new instance of {name}"));
        self.env.wake(id, self.env.now_us);
        self.track();
        Ok(())
    }

    pub(in crate::world) fn add_client(&mut self, client: Client, name: String) {
        self.env
            .trace
            .update_timeline(|timeline| timeline.add_client(&name, client.role().description));
        self.clients.push(client);
        self.manual.client_names.push(name);
    }
}
