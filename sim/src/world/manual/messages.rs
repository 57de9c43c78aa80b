//! Selects the events that are messages, and names them.
//!
//! A name consists of the client or broker that started the exchange, the API or operation, and
//! the occurrence: `t1 Produce request #2`, `b0 PUT response #1`, `b0 disk WriteSync #3`. Routine
//! events are not counted, so a name does not change when a broker polls or reads more often.

use bytes::Bytes;
use serde::Serialize;
use verdict_collections::IndirectSort;
use verdict_core::cluster::{BucketTicket, ClusterInput};
use verdict_core::io::{FileOp, IoQueue};
use verdict_core::wire::Response;
use verdict_page::StepKind;

use super::StepError;
use crate::env::cluster::BrokerIncarnation;
use crate::env::event_queue::{QueuePosition, ScheduledEvent};
use crate::history::ClientId;
use crate::trace::names::Names;
use crate::trace::timeline::bucket::{is_write, method, outcome_text};
use crate::trace::timeline::display::api_name;
use crate::trace::timeline::labels::{MessageLabel, is_minor, plain_request_label, response_label};
use crate::workloads::{Auditor, Client};
use crate::world::World;
use crate::world::stepper::EventChannel;

/// A request, a response or a disk write in flight.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Message {
    pub(super) name: String,
    from: String,
    to: String,
    kind: StepKind,
    pub(super) text: String,
    detail: String,
}

impl Message {
    pub(super) fn with_names(&self, names: &Names) -> Self {
        Self { text: names.apply(&self.text), detail: names.apply(&self.detail), ..self.clone() }
    }

    fn request(from: String, to: String, api: &str, text: String, detail: String) -> Self {
        let name = format!("{from} {api} request");
        Self { name, from, to, kind: StepKind::Request, text, detail }
    }

    fn response(from: String, to: String, api: &str, label: MessageLabel) -> Self {
        let MessageLabel { kind, text, .. } = label;
        Self { name: format!("{to} {api} response"), from, to, kind, text, detail: String::new() }
    }
}

fn broker_name(broker: usize) -> String {
    format!("b{broker}")
}

/// Returns the operation that an event completes, if the event is a response from the bucket.
pub(super) fn bucket_response(event: &ScheduledEvent) -> Option<(BrokerIncarnation, BucketTicket)> {
    let &ScheduledEvent::ClusterInput { broker, incarnation, ref input } = event else {
        return None;
    };
    let ClusterInput::Bucket { ticket, result: Ok(_) } = **input else { return None };
    Some((BrokerIncarnation { broker, incarnation }, ticket))
}

impl World {
    /// Names each client as the scenario does, or else by its transactional ID or its role. If that
    /// name is not unique or not one word, the client is `c<number>`.
    pub(super) fn name_clients(&mut self) {
        let roles = Client::lanes(&self.clients, &self.env.observations.names);
        let names: Vec<String> = roles.into_iter().map(|role| role.name).collect();
        let is_usable = |name: &String| {
            let is_reserved =
                name.strip_prefix(['b', 'c']).is_some_and(|n| n.parse::<u16>().is_ok());
            !name.is_empty()
                && !is_reserved
                && name.chars().all(|letter| letter.is_alphanumeric() || "-_.".contains(letter))
                && names.iter().filter(|other| *other == name).count() == 1
        };
        let unique = |(at, name)| if is_usable(name) { name.clone() } else { format!("c{at}") };
        self.manual.client_names = names.iter().enumerate().map(unique).collect();
    }

    /// Classifies the events that were queued since the last call.
    pub(super) fn name_messages(&mut self) {
        let first =
            core::mem::replace(&mut self.manual.next_ordinal, self.env.queue.next_ordinal());
        let positions = self.env.queue.entries().map(|(position, _)| position);
        let mut new: Vec<_> = positions.filter(|position| position.ordinal >= first).collect();
        new.order_by_key(|position| position.ordinal);
        for position in new {
            let message = self.client_message(position).or_else(|| self.broker_message(position));
            let Some(mut message) = message else { continue };
            let occurrence = self.manual.occurrences.entry(message.name.clone()).or_default();
            *occurrence += 1;
            message.name = format!("{} #{occurrence}", message.name);
            self.manual.messages.insert(position.ordinal, message);
        }
        // A crash discards the broker's disk writes and the responses that it waits for.
        for (position, event) in self.env.queue.entries() {
            let is_down = matches!(*event, ScheduledEvent::ClusterInput { broker, .. }
                if self.brokers[broker].node.is_none());
            if is_down || self.targets_stopped_broker(event) {
                self.manual.messages.remove(&position.ordinal);
            }
        }
    }

    /// Returns the messages in flight, in the default order.
    pub(super) fn messages_in_flight(&self) -> Vec<(QueuePosition, &Message)> {
        let named = self.env.queue.entries().filter_map(|(position, _)| {
            Some((position, self.manual.messages.get(&position.ordinal)?))
        });
        let mut named: Vec<_> = named.collect();
        named.order_by_key(|(position, _)| *position);
        named
    }

    /// Returns a write that can complete and holds no records, or any write while the brokers start.
    pub(crate) fn next_housekeeping(&self, is_starting: bool) -> Option<String> {
        for (position, message) in self.messages_in_flight() {
            let is_file = message.to == "disk";
            let is_write =
                is_file || message.from == "bucket" || ["bucket", "store"].contains(&&*message.to);
            // The disk of a broker with a bucket is only a cache.
            let is_journal =
                message.detail.contains("journal") && !(is_file && self.env.has_bucket());
            let has_records = is_journal || message.to == "store";
            if is_write
                && (is_starting || !has_records)
                && self.is_due(position)
                && self.check_deliverable(position).is_ok()
            {
                return Some(message.name.clone());
            }
        }
        None
    }

    pub(super) fn find_message(&self, name: &str) -> Result<QueuePosition, StepError> {
        let all = self.messages_in_flight();
        let found = all.iter().find(|(_, message)| message.name == name);
        found.map(|(position, _)| *position).ok_or_else(|| {
            let names: Vec<&str> = all.iter().map(|(_, message)| message.name.as_str()).collect();
            let in_flight = if names.is_empty() { "nothing".to_owned() } else { names.join(", ") };
            StepError::NotInFlight { name: name.to_owned(), in_flight }
        })
    }

    /// Returns the name of a client, unless its requests of this API are routine.
    fn client_name(&self, client: ClientId, api: &str) -> Option<String> {
        let at = usize::from(client);
        let is_routine = is_minor(api) || self.clients[at].is::<Auditor>();
        (!is_routine).then(|| self.manual.client_names[at].clone())
    }

    /// Describes a Kafka request, or a response to a client.
    fn client_message(&self, position: QueuePosition) -> Option<Message> {
        match self.env.queue.get(position.slot) {
            ScheduledEvent::RequestArrives { conn, request, .. } => {
                let api = api_name(request);
                let from = match self.env.peer(*conn).map(|peer| peer.from) {
                    Some(_) if is_minor(api) => return None,
                    Some(broker) => broker_name(broker),
                    None => self.client_name(self.env.network.client_of(*conn)?, api)?,
                };
                let MessageLabel { text, detail, .. } = plain_request_label(request);
                // Keep the producer ID, the epoch and the sequence number. The text has the rest.
                let detail = detail
                    .find("pid ")
                    .map_or(&*detail, |at| &detail[at..])
                    .trim_end_matches(" t")
                    .to_owned();
                Some(Message::request(
                    from,
                    broker_name(self.env.broker_of(*conn)),
                    api,
                    text,
                    detail,
                ))
            }
            ScheduledEvent::ResponseArrives { client, conn, api, response, .. } => {
                let to = self.client_name(*client, api)?;
                let from = broker_name(self.env.broker_of(*conn));
                Some(Message::response(from, to, api, response_label(api, response)))
            }
            _ => None,
        }
    }

    /// Describes a write of a broker, or a response to a broker.
    fn broker_message(&mut self, position: QueuePosition) -> Option<Message> {
        match *self.env.queue.get(position.slot) {
            ScheduledEvent::FileDone { broker, lane, .. } => {
                self.disk_write(position, broker, lane)
            }
            ScheduledEvent::Confirm { broker, ref changes, .. } => {
                let to = "store".to_owned();
                let text = format!("commit {} changes", changes.len());
                Some(Message::request(broker_name(broker), to, "commit", text, String::new()))
            }
            ScheduledEvent::Bucket { broker, incarnation, ticket, ref op, .. } if is_write(op) => {
                let method = method(op);
                let key = op.key().to_owned();
                let sender = BrokerIncarnation { broker, incarnation };
                self.manual.bucket_writes.insert((sender, ticket), (method, key.clone()));
                let to = "bucket".to_owned();
                Some(Message::request(broker_name(broker), to, method, method.to_owned(), key))
            }
            ScheduledEvent::ClusterInput { broker, incarnation, ref input } => match &**input {
                ClusterInput::Bucket { ticket, result: Ok(outcome) } => {
                    let sender = BrokerIncarnation { broker, incarnation };
                    let (method, key) = self.manual.bucket_writes.remove(&(sender, *ticket))?;
                    Some(Message {
                        name: format!("b{broker} {method} response"),
                        from: "bucket".to_owned(),
                        to: broker_name(broker),
                        kind: StepKind::Answer,
                        text: format!("{method}: {}", outcome_text(outcome)),
                        detail: key,
                    })
                }
                ClusterInput::Answer { result: Ok(response), .. } => {
                    let api = match response {
                        Response::WriteTxnMarkers(_) => "WriteTxnMarkers",
                        Response::AddPartitionsToTxn(_) => "AddPartitionsToTxn",
                        _ => return None,
                    };
                    let label = response_label(api, response);
                    Some(Message::response("peer".to_owned(), broker_name(broker), api, label))
                }
                _ => None,
            },
            _ => None,
        }
    }

    fn disk_write(&self, position: QueuePosition, broker: usize, lane: IoQueue) -> Option<Message> {
        // The events of an I/O queue correspond one to one to its operations.
        let events = self.events_in(EventChannel::Disk(broker, lane));
        let later = events.iter().filter(|other| other.ordinal > position.ordinal).count();
        let op = self.brokers[broker].disk.queued(lane).nth_back(later)?;
        let detail = match op {
            FileOp::List { .. } | FileOp::Length { .. } | FileOp::Read { .. } => return None,
            FileOp::Write { data, .. } => {
                format!("{}, {} bytes", op.path(), data.iter().map(Bytes::len).sum::<usize>())
            }
            _ => op.path().to_owned(),
        };
        let text = match (op, lane) {
            (FileOp::Write { sync: true, .. }, IoQueue::Journal) => "journal write with fsync",
            (FileOp::Write { .. }, IoQueue::Journal) => "journal write",
            _ => op.name(),
        };
        Some(Message {
            name: format!("b{broker} disk {}", op.name()),
            from: broker_name(broker),
            to: "disk".to_owned(),
            kind: StepKind::Note,
            text: text.to_owned(),
            detail,
        })
    }
}
