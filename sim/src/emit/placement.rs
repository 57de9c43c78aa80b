//! Lists the scripted faults that could take the place of a random fault.

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;

use super::draft::{Draft, DraftFault, client_name};
use crate::choices::Label;
use crate::env::scripted_faults::FaultTrigger;
use crate::history::ClientId;
use crate::world::Plan;
use crate::world::fault_log::{FaultLog, RandomFault};

/// The number of events before a fault, and (next constant) after it, that are tried as its trigger.
const EVENTS_BEFORE: usize = 8;
const EVENTS_AFTER: usize = 2;

/// The delays that are tried, in milliseconds: below and above the clients' request timeout, and
/// above most transaction timeouts.
const DELAYS_MS: [u64; 4] = [500, 1_500, 4_000, 8_000];

/// The ways to script one random fault, the most likely first.
#[derive(Clone, Debug)]
pub(super) enum Placements {
    /// A `[[fault]]` table with one of the triggers, each with its `nth`, and one of the actions.
    Fault { triggers: Vec<(FaultTrigger, usize)>, actions: Vec<String> },
    /// A `crash` among the operations of this producer.
    ClientCrash(ClientId),
}

/// The kind of event at which a fault can fire.
#[derive(Clone, Copy)]
enum Site {
    Any,
    Request(ClientId),
    Response(ClientId),
    MessageOf(ClientId),
    PeerMessage,
    /// A file operation whose name contains this text.
    Disk(&'static str),
    Bucket,
}

impl Site {
    /// Returns whether the event is of this kind and also occurs in the scenario.
    fn matches(self, event: &FaultTrigger, draft: &Draft) -> bool {
        use FaultTrigger::{Bucket, Disk, Request, Response};
        match (self, event) {
            (_, Request { api, .. } | Response { api, .. }) if api.starts_with("peer ") => {
                matches!(self, Self::Any | Self::PeerMessage)
            }
            (Self::Request(of), Request { client, .. })
            | (Self::Response(of), Response { client, .. })
            | (Self::MessageOf(of), Request { client, .. } | Response { client, .. }) => {
                *client == Some(of) && (of == 0 || draft.producers.iter().any(|it| it.client == of))
            }
            (Self::Any, Request { client, .. } | Response { client, .. }) => {
                client.is_some_and(|client| Self::MessageOf(client).matches(event, draft))
            }
            (Self::Disk(name), Disk { op, .. }) => op.contains(name),
            (Self::Bucket, Bucket { .. }) | (Self::Any, _) => true,
            _ => false,
        }
    }
}

/// Returns the placements of each fault in the log. Adds a description of each fault that a
/// scenario cannot express to `omitted`.
pub(super) fn of_log(
    log: &FaultLog,
    plan: &Plan,
    draft: &Draft,
    omitted: &mut Vec<String>,
) -> Vec<Placements> {
    let events: Vec<FaultTrigger> = log.events.iter().map(generalized).collect();
    let place = |&(fault, position): &(RandomFault, usize)| {
        let (label, (site, actions)) = match fault {
            RandomFault::Drawn((Label::ClientDies, client)) => {
                return Ok(Placements::ClientCrash(client));
            }
            RandomFault::Drawn((label, owner)) => (label, drawn(label, owner, plan).ok_or(label)?),
            RandomFault::BrokerDown { broker, since_us, until_us } => {
                let ms = (until_us - since_us).div_ceil(1_000);
                let broker = if plan.brokers.count > 1 { format!(" b{broker}") } else { "".into() };
                (Label::Crash, (Site::Any, vec![format!("crash{broker} {ms}")]))
            }
        };
        let fits = |index: &usize| site.matches(&events[*index], draft);
        let before = (0..position).rev().filter(fits).take(EVENTS_BEFORE);
        let after = (position..events.len()).filter(fits).take(EVENTS_AFTER);
        let nth = |index: usize| events[..=index].iter().filter(|it| **it == events[index]).count();
        let triggers: Vec<_> =
            before.chain(after).map(|at| (events[at].clone(), nth(at))).collect();
        if triggers.is_empty() { Err(label) } else { Ok(Placements::Fault { triggers, actions }) }
    };
    let omit = |label: Label| omitted.push(format!("the fault {}", label.name()));
    let (placed, others): (Vec<_>, Vec<_>) = log.faults.iter().map(place).partition(Result::is_ok);
    others.into_iter().filter_map(Result::err).for_each(omit);
    placed.into_iter().flatten().collect()
}

/// Returns the site and the actions that correspond to a drawn fault.
fn drawn(label: Label, client: ClientId, plan: &Plan) -> Option<(Site, Vec<String>)> {
    let words = |actions: &[&str]| actions.iter().map(|&action| action.to_owned()).collect();
    let timed = |action: &str| DELAYS_MS.iter().map(|ms| format!("{action} {ms}")).collect();
    Some(match label {
        Label::RequestLost => (Site::Request(client), words(&["drop"])),
        Label::ResponseLost => (Site::Response(client), words(&["drop"])),
        Label::RequestDelayed => (Site::Request(client), timed("delay")),
        Label::ResponseDelayed => (Site::Response(client), timed("delay")),
        // A client that gets no response in time sends the request again.
        Label::RequestRepeated => (Site::MessageOf(client), words(&["drop", "delay 1500"])),
        Label::ClientPaused => {
            (Site::MessageOf(client), timed(&format!("pause {}", client_name(client))))
        }
        Label::WriteFails => (Site::Disk("Write"), words(&["io", "no-space"])),
        Label::DiskFull => (Site::Disk("Write"), words(&["no-space"])),
        Label::SyncFails => (Site::Disk("Sync"), words(&["io"])),
        Label::ReadFails => (Site::Disk("Read"), words(&["io"])),
        Label::DiskStalls => (Site::Disk(""), timed("stall")),
        Label::ClockJumps => {
            (Site::Any, words(&["jump 2000", "jump 9000", "jump -2000", "jump -9000"]))
        }
        Label::PeerLost | Label::PeersCut => (Site::PeerMessage, words(&["drop"])),
        Label::PeerDelayed | Label::PeerSlow => (Site::PeerMessage, timed("delay")),
        Label::ConfirmDelayed => (Site::Bucket, timed("delay")),
        Label::BucketCut => (Site::Bucket, timed("cut")),
        Label::BucketFails => (
            Site::Bucket,
            words(&["lose-response", "drop", "repeated", "conflict", "hang", "hang-response"]),
        ),
        Label::LeaderMoves if plan.brokers.count > 1 => (Site::Any, leader_changes(plan)),
        _ => return None,
    })
}

fn leader_changes(plan: &Plan) -> Vec<String> {
    let topics = [("transactions", 2), ("offsets", 2), ("records", plan.parts)];
    let notifications: &[&str] = if plan.brokers.bucket { &[""] } else { &["", " late 3000"] };
    let mut actions = Vec::new();
    for (topic, partitions) in topics {
        for partition in 0..partitions {
            for broker in 0..plan.brokers.count {
                let action = format!("move {topic} {partition} {broker}");
                actions.extend(notifications.iter().map(|late| format!("{action}{late}")));
            }
        }
    }
    actions
}

/// Shortens the path of an event to the part that does not depend on offsets or generated IDs.
fn generalized(event: &FaultTrigger) -> FaultTrigger {
    let mut event = event.clone();
    if let FaultTrigger::Disk { path, .. } | FaultTrigger::Bucket { path, .. } = &mut event {
        let journal = path.starts_with("journal-").then_some("journal".len());
        path.truncate(journal.or(path.find('/').map(|at| at + 1)).unwrap_or(path.len()));
    }
    event
}

impl Placements {
    /// Adds the most likely placement to a draft, or a random one.
    pub(super) fn apply(&self, draft: &mut Draft, mut random: Option<&mut Xoshiro256PlusPlus>) {
        let mut below = |n: usize| random.as_mut().map_or(0, |random| random.random_range(0..n));
        match self {
            Self::Fault { triggers, actions } => {
                // The smaller of two draws favors the events that are closest to the fault.
                let (at, nth) = triggers[below(triggers.len()).min(below(triggers.len()))].clone();
                // The scenario lacks some clients and latencies, so its counts can differ.
                let nth = nth.saturating_add_signed([0, 0, 0, 0, 0, -1, 1, -2][below(8)]).max(1);
                let action = actions[below(actions.len())].clone();
                draft.faults.push(DraftFault { at, nth, action });
            }
            Self::ClientCrash(client) => {
                if let Some(producer) = draft.producers.iter_mut().find(|it| it.client == *client) {
                    let position = producer.ops.len() - below(producer.ops.len() + 1);
                    producer.ops.insert(position, "crash".to_owned());
                }
            }
        }
    }
}
