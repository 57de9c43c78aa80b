//! Drives a world by hand: the caller decides when each message arrives, and injects the faults.
//!
//! A *message* is a request, a response or a disk write that the caller can name ([`messages`]).
//! All other events are *routine*: timers, polls, lookups and reads. They run in the default order
//! whenever the clock passes their time. As in [`super::stepper`], each connection and each disk
//! I/O queue stays in order. The world stays in the work phase until [`World::finish_manual`].
//!
//! A method that returns an error has not changed the world.

mod faults;
mod groups;
mod messages;
mod view;

use verdict_collections::{ChunkMap, IndirectSort};
use verdict_core::cluster::BucketTicket;

use self::messages::Message;
use super::stepper::{EventChannel, channel};
use super::{MAX_EVENTS, World};
use crate::env::Env;
use crate::env::cluster::BrokerIncarnation;
use crate::env::event_queue::{QueuePosition, ScheduledEvent};
use crate::workloads::{ClientOp, Producer};
use verdict_core::io::ConnId;

/// An upper bound on the latency of a message that is not delayed, in microseconds.
const LATENCY_US: u64 = 10_000;
/// The time for which routine events run although a message is due, in microseconds. A lookup
/// completes in this time, so the request that waits for it is shown without a further step.
const LOOKUP_US: u64 = 500;
/// The limit on simulated time, in seconds. It bounds the size of the history and the timeline.
const MAX_TIME_S: u64 = 600;
/// The end of a pause that lasts until a step ends it.
const UNTIL_RESUMED_US: u64 = 100 * MAX_TIME_S * 1_000_000;

/// The reason why a step does not apply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StepError {
    #[error("\"{name}\" is not in flight (in flight: {in_flight})")]
    NotInFlight { name: String, in_flight: String },
    #[error("\"{0}\" must arrive first, because connections and disk queues preserve the order")]
    OutOfOrder(String),
    #[error("the receiver is paused")]
    Paused,
    #[error("disk writes and commits to the store are not lost; crash the broker instead")]
    NotDroppable,
    #[error(
        "only a PUT, or a producer's Produce, EndTxn v5 or TxnOffsetCommit v5 request, is safe to \
         repeat"
    )]
    NotRepeatable,
    #[error("there is no broker b{0}")]
    UnknownBroker(usize),
    #[error("b{0} is already down")]
    BrokerDown(usize),
    #[error("b{0} is already running")]
    BrokerRunning(usize),
    #[error("there is no producer named \"{0}\"")]
    UnknownProducer(String),
    #[error("there is no group member named \"{0}\"")]
    UnknownMember(String),
    #[error("there is no partition p{0}")]
    UnknownPartition(u16),
    #[error("{name} cannot do that: {reason}")]
    InvalidOp { name: String, reason: &'static str },
    #[error("a run is limited to {0} clients")]
    TooManyClients(usize),
    #[error("a run is limited to {MAX_TIME_S} simulated seconds")]
    TimeLimit,
    #[error("the file has no fault left")]
    NoFaultLeft,
}

/// A delay of one event and of all later events in its channel.
#[derive(Clone, Copy, Debug)]
struct ChannelDelay {
    channel: EventChannel,
    first_ordinal: u32,
    until_us: u64,
}

/// The state of a run that is driven by hand.
#[derive(Clone, Debug, Default)]
pub(super) struct ManualState {
    /// The unique name of each client.
    client_names: Vec<String>,
    /// The messages in flight, by their ordinal in the event queue.
    messages: ChunkMap<u32, Message>,
    /// The number of messages so far, by name without the occurrence.
    occurrences: ChunkMap<String, u32>,
    /// Events with a lower ordinal have been classified as messages or as routine.
    next_ordinal: u32,
    delays: Vec<ChannelDelay>,
    /// The method and key of each write to the bucket that has no response yet.
    bucket_writes: ChunkMap<(BrokerIncarnation, BucketTicket), (&'static str, String)>,
}

/// Returns the FIFO channel of an event, if it has one.
fn fifo_channel(event: &ScheduledEvent) -> Option<EventChannel> {
    Some(channel(event, false)).filter(|&channel| channel != EventChannel::Later)
}

impl World {
    /// Starts the brokers, creates the topic and starts the clients.
    pub(crate) fn begin_manual(&mut self) {
        self.begin();
        self.name_clients();
        self.track();
    }

    /// Restarts the brokers that are down, resumes the members that a step has paused, aborts the
    /// transactions that no operation would end, and runs to the end in the default order.
    pub(crate) fn finish_manual(&mut self) {
        let paused = self.env.paused.iter().filter(|(_, until_us)| **until_us == UNTIL_RESUMED_US);
        for client in paused.map(|(client, _)| *client).collect::<Vec<_>>() {
            self.resume_client(client).expect("the client is paused");
        }
        for broker in &mut self.brokers {
            broker.restart(&mut self.env, broker.incarnation);
        }
        for client in &mut self.clients {
            if let Some(producer) = client.get_mut::<Producer>()
                && producer.ends_in_transaction()
            {
                producer.enqueue(&mut self.env, ClientOp::Abort).expect("a transaction is open");
            }
        }
        self.track();
        // `World::step` does not keep new events behind delayed ones, and the liveness check must
        // not count the delays.
        let delayed = self.messages_in_flight().into_iter().map(|(position, _)| position.at_us);
        let channels = self.manual.delays.iter().map(|delay| delay.until_us);
        if let Some(until_us) = delayed.chain(channels).max() {
            self.run_until(until_us);
        }
        // The clients have the full time for their remaining operations.
        self.work_us += self.env.now_us;
        self.run_to_end();
    }

    /// Delivers a message, even if it is delayed.
    pub(crate) fn deliver_message(&mut self, name: &str) -> Result<(), StepError> {
        let position = self.find_message(name)?;
        self.check_deliverable(position)?;
        let now_us = self.env.now_us;
        let at_us = position.at_us.clamp(now_us + 1, now_us + LATENCY_US);
        self.run_routine_events(at_us);
        // Only routine events are ahead of the message. They may be delayed like the message.
        while let Some(&earlier) = self.ahead_in_channel(position).first() {
            self.process(earlier, at_us);
            if self.deferred_until(self.env.queue.get(position.slot)).is_some() {
                break;
            }
        }
        self.let_arrive(position, Env::was_reset);
        self.process(position, at_us);
        Ok(())
    }

    /// Makes a request arrive although its sender gives it up. The network would otherwise discard it.
    fn let_arrive(&mut self, position: QueuePosition, applies: fn(&Env, ConnId) -> bool) {
        if let ScheduledEvent::RequestArrives { conn, .. } = *self.env.queue.get(position.slot)
            && applies(&self.env, conn)
        {
            self.env.held_requests.kept_open.push(conn);
        }
    }

    /// Delays a message, and those behind it in its channel, by a duration from now on.
    pub(crate) fn delay_message(&mut self, name: &str, us: u64) -> Result<(), StepError> {
        let position = self.find_message(name)?;
        let until_us = self.time_after(position.at_us.saturating_sub(self.env.now_us) + us)?;
        if let Some(channel) = fifo_channel(self.env.queue.get(position.slot)) {
            let first_ordinal = position.ordinal;
            self.manual.delays.push(ChannelDelay { channel, first_ordinal, until_us });
        }
        self.let_arrive(position, |_, _| true);
        self.env.queue.reschedule(position, until_us);
        self.track();
        Ok(())
    }

    /// Advances the clock. Messages arrive at their scheduled times.
    pub(crate) fn advance_clock(&mut self, us: u64) -> Result<(), StepError> {
        let until_us = self.time_after(us)?;
        self.run_until(until_us);
        Ok(())
    }

    /// Runs until the next fault of the file has fired, for at most the given duration.
    pub(crate) fn run_to_fault(&mut self, us: u64) -> Result<(), StepError> {
        let until_us = self.time_after(us)?;
        let waiting = self.env.scripted_faults.waiting().count();
        if waiting == 0 {
            return Err(StepError::NoFaultLeft);
        }
        while self.env.scripted_faults.waiting().count() == waiting
            && let Some(next) = self.next_event(until_us)
        {
            self.process(next, next.at_us);
        }
        Ok(())
    }

    /// Returns whether the file's faults have fired and its clients have finished.
    pub(crate) fn has_played_out(&self) -> bool {
        self.env.scripted_faults.waiting().next().is_none() && self.producers_done()
    }

    /// Runs routine events until a message is due, for at most the given duration.
    pub(crate) fn wait_for_message(&mut self, us: u64) -> Result<(), StepError> {
        let until_us = self.time_after(us)?;
        self.run_routine_events(self.env.now_us + LOOKUP_US);
        loop {
            self.run_routine_events(self.env.now_us);
            if self.messages_in_flight().iter().any(|&(position, _)| self.is_due(position)) {
                return Ok(());
            }
            let Some(next) = self.next_event(until_us) else { return Ok(()) };
            let is_paused = self.deferred_until(self.env.queue.get(next.slot)).is_some();
            let is_message = self.manual.messages.contains_key(&next.ordinal);
            if is_message && (!is_paused || next.at_us > self.env.now_us) {
                self.env.now_us = self.env.now_us.max(next.at_us);
            } else {
                self.process(next, next.at_us);
            }
        }
    }

    fn time_after(&self, us: u64) -> Result<u64, StepError> {
        let at_us = self.env.now_us.saturating_add(us);
        if at_us > MAX_TIME_S * 1_000_000 { Err(StepError::TimeLimit) } else { Ok(at_us) }
    }

    /// Returns whether a message is not delayed and its receiver is not paused.
    fn is_due(&self, position: QueuePosition) -> bool {
        position.at_us <= self.env.now_us + LATENCY_US
            && self.deferred_until(self.env.queue.get(position.slot)).is_none()
    }

    fn check_deliverable(&self, position: QueuePosition) -> Result<(), StepError> {
        if self.deferred_until(self.env.queue.get(position.slot)).is_some() {
            return Err(StepError::Paused);
        }
        let ahead = self.ahead_in_channel(position);
        match ahead.iter().find_map(|earlier| self.manual.messages.get(&earlier.ordinal)) {
            Some(message) => Err(StepError::OutOfOrder(message.name.clone())),
            None => Ok(()),
        }
    }

    /// Returns the events in a channel, in order.
    fn events_in(&self, channel: EventChannel) -> Vec<QueuePosition> {
        let events = self.env.queue.entries().filter(|(_, event)| {
            fifo_channel(event) == Some(channel) && !self.targets_stopped_broker(event)
        });
        let mut positions: Vec<QueuePosition> = events.map(|(position, _)| position).collect();
        positions.order_by(Ord::cmp);
        positions
    }

    fn ahead_in_channel(&self, position: QueuePosition) -> Vec<QueuePosition> {
        let channel = fifo_channel(self.env.queue.get(position.slot));
        let mut ahead = channel.map(|channel| self.events_in(channel)).unwrap_or_default();
        ahead.retain(|other| *other < position);
        ahead
    }

    fn next_event(&self, until_us: u64) -> Option<QueuePosition> {
        let next = self.env.queue.entries().map(|(position, _)| position).min();
        next.filter(|next| next.at_us <= until_us)
    }

    fn run_until(&mut self, until_us: u64) {
        while let Some(next) = self.next_event(until_us) {
            self.process(next, next.at_us);
        }
        self.env.now_us = self.env.now_us.max(until_us);
    }

    /// Runs the routine events up to a time, except those that are behind a message.
    fn run_routine_events(&mut self, until_us: u64) {
        loop {
            let positions = self.env.queue.entries().map(|(position, _)| position);
            let runnable = positions.filter(|&position| {
                position.at_us <= until_us
                    && !self.manual.messages.contains_key(&position.ordinal)
                    && self.ahead_in_channel(position).is_empty()
            });
            let Some(next) = runnable.min() else { return };
            self.process(next, next.at_us);
        }
    }

    /// Removes an event from the queue and handles it at the given time.
    fn process(&mut self, position: QueuePosition, at_us: u64) {
        self.events_processed += 1;
        assert!(self.events_processed <= MAX_EVENTS, "event limit exceeded (probable livelock)");
        self.env.now_us = self.env.now_us.max(at_us);
        let event = self.env.queue.remove(position.slot);
        let message = self.manual.messages.remove(&position.ordinal);
        if self.deferred_until(&event).is_some() {
            // `dispatch` queues the event again, and it keeps its name.
            let ordinal = self.env.queue.next_ordinal();
            self.manual.messages.extend(message.map(|message| (ordinal, message)));
            self.manual.next_ordinal = ordinal + 1;
        } else if let Some((sender, ticket)) = messages::bucket_response(&event) {
            let now_us = Some(self.env.now_us);
            self.env.trace.update_timeline(|page| page.set_bucket_arrival(sender, ticket, now_us));
        }
        self.dispatch(event);
        self.spread_power_loss();
        self.track();
    }

    /// Names the new messages, and keeps new events behind the delayed ones in their channel.
    fn track(&mut self) {
        self.name_messages();
        for delay in core::mem::take(&mut self.manual.delays) {
            let mut delayed = self.events_in(delay.channel);
            delayed.retain(|position| position.ordinal >= delay.first_ordinal);
            if !delayed.is_empty() && delay.until_us > self.env.now_us {
                self.manual.delays.push(delay);
            }
            for position in delayed.into_iter().filter(|position| position.at_us < delay.until_us) {
                self.env.queue.reschedule(position, delay.until_us);
            }
        }
    }
}
