//! Lists the scripted faults that could take the place of a random fault.

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use toml::{Table, Value};

use super::draft::Draft;
use crate::faults::choices::Label;
use crate::faults::event_log::{LoggedEvent, NamedTrigger, is_poll};
use crate::faults::scripted::FaultTrigger;
use crate::history::ClientId;
use crate::scenario::describe::client_name;
use crate::scenario::text::fault_keys;
use crate::world::WorldPlan;
use crate::world::fault_log::{FaultLog, RandomFault};

/// The number of faults above which no combination of placements is likely to work.
const FAULTS_MAX: usize = 8;
/// The number of events before a fault, and (next constant) after it, that are tried as its trigger.
const EVENTS_BEFORE: usize = 8;
const EVENTS_AFTER: usize = 2;

/// The delays that are tried, in milliseconds: below and above the clients' request timeout, and
/// above most transaction timeouts.
const DELAYS_MS: [u64; 4] = [500, 1_500, 4_000, 8_000];

/// The ways to script the faults of a run.
pub(super) struct Placements<'a> {
    plan: &'a WorldPlan,
    /// The workload, with the random faults that fired and that no action can express.
    workload: Draft,
    /// For each fault, its possible events, the closest first.
    faults: Vec<Vec<Event>>,
}

/// An event at which a fault can fire.
struct Event {
    names: Vec<NamedTrigger>,
    /// The actions that can apply there.
    actions: Vec<String>,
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
    fn matches(self, event: &FaultTrigger) -> bool {
        use FaultTrigger::{Bucket, Disk, Request, Response};
        match (self, event) {
            (Self::Any, Request { api, .. } | Response { api, .. }) => !is_poll(api),
            (_, Request { api, .. } | Response { api, .. }) if api.starts_with("peer ") => {
                matches!(self, Self::PeerMessage)
            }
            (Self::Request(of), Request { client, .. })
            | (Self::Response(of), Response { client, .. })
            | (Self::MessageOf(of), Request { client, .. } | Response { client, .. }) => {
                *client == Some(of)
            }
            (Self::Disk(name), Disk { op, .. }) => op.contains(name),
            (Self::Bucket, Bucket { .. }) | (Self::Any, _) => true,
            _ => false,
        }
    }
}

impl<'a> Placements<'a> {
    /// `draft` describes the plan. Returns `None` if the run has too many faults.
    pub(super) fn of(log: &FaultLog, plan: &'a WorldPlan, draft: &Draft) -> Option<Self> {
        let mut all = Self { plan, workload: draft.clone(), faults: Vec::new() };
        let mut unplaced = Vec::new();
        let mut previous = usize::MAX - 1;
        for (index, &(fault, position)) in log.faults.iter().enumerate() {
            let (label, way) = match fault {
                RandomFault::Drawn((label, owner)) => (label, drawn(label, owner, plan)),
                RandomFault::BrokerDown { broker, since_us, until_us } => {
                    (Label::Crash, Some((Site::Any, crashes(plan, broker, until_us - since_us))))
                }
            };
            let events = way.map(|(site, actions)| {
                let fits = |at: &usize| {
                    let event = &log.events.events()[*at];
                    matches!(event, LoggedEvent::Trigger(trigger) if site.matches(trigger))
                };
                let before = (0..position).rev().filter(fits).take(EVENTS_BEFORE);
                let after = (position..log.events.events().len()).filter(fits).take(EVENTS_AFTER);
                let names = before.chain(after).map(|at| log.events.names(at, previous + 1));
                names.filter_map(|names| all.event(names, &actions)).collect::<Vec<_>>()
            });
            match events.filter(|events| !events.is_empty()) {
                Some(_) if all.faults.len() == FAULTS_MAX => return None,
                Some(events) => {
                    all.faults.push(events);
                    previous = index;
                }
                None => unplaced.push(label),
            }
        }
        all.workload = draft.without_random_kinds(|kind| {
            kind.row().rate.label.is_some_and(|label| !unplaced.contains(&label))
        });
        Some(all)
    }

    fn event(&self, mut names: Vec<NamedTrigger>, actions: &[String]) -> Option<Event> {
        names.retain(|name| !name.is_approximate);
        let bare = NamedTrigger { after: None, ..names.first()?.clone() };
        let applies = |action: &&String| {
            self.workload.with_faults(vec![self.keys(&bare, action)]).parse().is_some()
        };
        let actions: Vec<String> = actions.iter().filter(applies).cloned().collect();
        (!actions.is_empty()).then_some(Event { names, actions })
    }

    fn keys(&self, trigger: &NamedTrigger, action: &str) -> Table {
        let name = |client| client_name(self.plan, client).map_or(Value::Integer(0), Value::String);
        fault_keys(trigger, action, &name)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Returns a placement for each fault, or `None` for one that is left out.
    pub(super) fn draw(&self, random: &mut Xoshiro256PlusPlus) -> Vec<Option<Table>> {
        (0..self.faults.len()).map(|fault| self.draw_one(fault, random)).collect()
    }

    /// Returns these placements with one drawn again.
    pub(super) fn vary(
        &self,
        faults: &[Option<Table>],
        random: &mut Xoshiro256PlusPlus,
    ) -> Vec<Option<Table>> {
        let mut faults = faults.to_vec();
        let fault = random.random_range(0..faults.len());
        faults[fault] = self.draw_one(fault, random);
        faults
    }

    fn draw_one(&self, fault: usize, random: &mut Xoshiro256PlusPlus) -> Option<Table> {
        // A fault can be a consequence of another, such as a restart after a failed sync.
        if self.faults.len() > 1 && random.random_ratio(1, 8) {
            return None;
        }
        // The smaller of two draws favors the first options, which are the most likely.
        let mut early = |n: usize| random.random_range(0..n).min(random.random_range(0..n));
        let events = &self.faults[fault];
        let event = &events[early(events.len())];
        let mut trigger = event.names[early(event.names.len())].clone();
        let action = &event.actions[random.random_range(0..event.actions.len())];
        // With other latencies, a client may retry more or less often.
        let shift = [0, 0, 0, 0, 0, -1, 1, -2][random.random_range(0..8_usize)];
        let nth = trigger.after.as_mut().map_or(&mut trigger.nth, |anchor| &mut anchor.nth);
        *nth = nth.saturating_add_signed(shift).max(1);
        Some(self.keys(&trigger, action))
    }

    pub(super) fn draft(&self, faults: &[Option<Table>]) -> Draft {
        self.workload.with_faults(faults.iter().flatten().cloned().collect())
    }
}

/// Returns the actions that stop a broker for about this long.
fn crashes(plan: &WorldPlan, broker: usize, down_us: u64) -> Vec<String> {
    // A short outage gets the default duration.
    let ms = down_us.div_ceil(100_000) * 100;
    let duration = if ms > 100 { format!(" {ms}") } else { String::new() };
    let broker = if plan.brokers.count > 1 { format!(" b{broker}") } else { String::new() };
    let mut actions =
        vec![format!("crash-broker{broker}{duration}"), format!("power-off{duration}")];
    if plan.brokers.count == 1 && !plan.brokers.bucket {
        actions.extend([
            format!("kill-broker{duration}"),
            "tear 1".to_owned(),
            "tear 2".to_owned(),
        ]);
    }
    actions
}

/// Returns the site and the actions that correspond to a drawn fault.
fn drawn(label: Label, client: ClientId, plan: &WorldPlan) -> Option<(Site, Vec<String>)> {
    let words = |actions: &[&str]| actions.iter().map(|&action| action.to_owned()).collect();
    let timed =
        |action: &str| DELAYS_MS.iter().map(|ms| format!("{action} {ms}")).collect::<Vec<_>>();
    Some(match label {
        Label::RequestLost => (Site::Request(client), words(&["lose-request"])),
        Label::ResponseLost => (Site::Response(client), words(&["lose-response"])),
        Label::RequestDelayed => (Site::Request(client), timed("delay-request")),
        Label::ResponseDelayed => (Site::Response(client), timed("delay-response")),
        // A client that gets no response in time sends the request again.
        Label::RequestRepeated => (
            Site::MessageOf(client),
            words(&["lose-request", "lose-response", "delay-request 1500", "delay-response 1500"]),
        ),
        Label::ClientPaused | Label::MemberStalls => (
            Site::MessageOf(client),
            timed(&format!("pause-client {}", client_name(plan, client)?)),
        ),
        Label::ClientDies => {
            (Site::MessageOf(client), vec![format!("crash-client {}", client_name(plan, client)?)])
        }
        Label::WriteFails => (Site::Disk("Write"), words(&["disk-error", "disk-full"])),
        Label::DiskFull => (Site::Disk("Write"), words(&["disk-full"])),
        Label::SyncFails => (Site::Disk("Sync"), words(&["disk-error"])),
        Label::ReadFails => (Site::Disk("Read"), words(&["disk-error"])),
        Label::DiskStalls => (Site::Disk(""), timed("stall")),
        Label::ClockJumps => (
            Site::Any,
            words(&["jump-clock 2000", "jump-clock 9000", "jump-clock -2000", "jump-clock -9000"]),
        ),
        Label::PeerLost | Label::PeersCut => {
            (Site::PeerMessage, words(&["lose-request", "lose-response"]))
        }
        Label::PeerDelayed | Label::PeerSlow => {
            (Site::PeerMessage, [timed("delay-request"), timed("delay-response")].concat())
        }
        Label::ConfirmDelayed => (Site::Bucket, timed("delay-request")),
        Label::BucketCut => (Site::Bucket, timed("cut-bucket")),
        Label::BucketFails => (
            Site::Bucket,
            words(&[
                "lose-response",
                "lose-request",
                "duplicate-request",
                "conflict",
                "hang-request",
                "hang-response",
            ]),
        ),
        Label::LeaderMoves if plan.brokers.count > 1 => (Site::Any, leader_changes(plan)),
        _ => return None,
    })
}

fn leader_changes(plan: &WorldPlan) -> Vec<String> {
    let topics = [("transactions", 2), ("offsets", 2), ("records", plan.parts)];
    let notifications: &[&str] = if plan.brokers.bucket { &[""] } else { &["", " late 3000"] };
    let mut actions = Vec::new();
    for (topic, partitions) in topics {
        for partition in 0..partitions {
            for broker in 0..plan.brokers.count {
                let action = format!("move-leader {topic} {partition} b{broker}");
                actions.extend(notifications.iter().map(|late| format!("{action}{late}")));
            }
        }
    }
    actions
}
