//! The page of the brokers, and the section of the overview about those that are silent or have left.

use std::collections::BTreeMap;

use maud::{Html, html};
use verdict_core::cluster::{BrokerRegistration, Departure, KnownBroker, NodeId};

use super::Page;
use super::context::PageContext;
use super::format::{count, display_name, duration, timestamp};
use super::known::{Count, Known};
use super::layout::table;
use super::model::Topic;
use crate::http::cluster_client::{ClusterError, ProbeResult};

pub(super) const PATH: &str = "/brokers";
const OWN_RELEASE: &str = env!("CARGO_PKG_VERSION");

#[derive(Clone, Debug)]
enum BrokerState {
    Running,
    Drained,
    Isolated,
    NotResponding(String),
    /// The console could not ask it.
    Unknown,
    Left(Departure),
}

pub(super) struct Broker {
    known: KnownBroker,
    state: BrokerState,
    is_own: bool,
}

impl Broker {
    pub(super) fn of_cluster(
        known: KnownBroker,
        own_id: NodeId,
        probes: &BTreeMap<NodeId, ProbeResult>,
    ) -> Self {
        let state = match (known.departure, probes.get(&known.registration.id)) {
            (Some(departure), _) if !known.is_member => BrokerState::Left(departure),
            (
                departure,
                Some(ProbeResult::Failed {
                    error: ClusterError::Unreachable(_, reason),
                    last_departure,
                }),
            ) if departure == *last_departure => BrokerState::NotResponding(reason.clone()),
            (_, Some(ProbeResult::Responded { is_drained: true, .. })) => BrokerState::Drained,
            (_, Some(ProbeResult::Responded { was_isolated: true, .. })) if known.is_isolated => {
                BrokerState::Isolated
            }
            (_, Some(ProbeResult::Responded { .. })) => BrokerState::Running,
            (_, Some(ProbeResult::Failed { .. }) | None) => BrokerState::Unknown,
        };
        Self { is_own: known.registration.id == own_id, known, state }
    }

    pub(super) fn standalone(id: NodeId, address: &str, rack: Option<&str>) -> Self {
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        let port = port.parse().unwrap_or_default();
        let known = KnownBroker {
            registration: BrokerRegistration {
                id,
                host: host.into(),
                port,
                listeners: String::new(),
            },
            rack: rack.map(Into::into),
            release: None,
            is_member: true,
            is_isolated: false,
            departure: None,
        };
        Self { known, state: BrokerState::Running, is_own: true }
    }

    const fn id(&self) -> NodeId {
        self.known.registration.id
    }

    /// Returns whether an operator should look at the broker. A clean stop may be a planned removal.
    const fn is_alarming(&self) -> bool {
        matches!(
            self.state,
            BrokerState::NotResponding(_)
                | BrokerState::Isolated
                | BrokerState::Left(Departure { is_clean: false, .. })
        )
    }

    /// Renders a sentence about what has happened to the broker, if anything has.
    fn event(&self, now_ms: i64) -> Option<Html> {
        let id = self.id();
        let when = |departure: Departure| {
            html! {
                "at " (timestamp(departure.wall_ms, now_ms)) ", "
                (duration(now_ms.saturating_sub(departure.wall_ms))) " ago"
                @if departure.count > 1 {
                    " (it has left " (departure.count) " times"
                    @if departure.unclean_count > 0 { ", " (departure.unclean_count) " of them without a clean stop" }
                    ")"
                }
            }
        };
        Some(match (&self.state, self.known.departure) {
            (BrokerState::NotResponding(reason), _) => html! {
                strong { "Broker " (id) " does not respond" } " to this one (" (display_name(reason)) "). \
                 What it holds is unknown until it responds or other brokers take over its partitions."
            },
            (BrokerState::Isolated, _) => html! {
                strong { "Broker " (id) " is isolated:" } " it gets no partitions. Unless it has just been resumed, its own console and its log name the fault."
            },
            (BrokerState::Left(departure), _) if departure.is_clean => html! {
                "Broker " (id) " stopped cleanly " (when(*departure)) ", and has not returned."
            },
            (BrokerState::Left(departure), _) => html! {
                strong { "Broker " (id) " is gone." } " It left the cluster without a clean stop " (when(*departure))
                ". It may have crashed, been paused or lost the bucket."
            },
            (_, departure) => {
                let departure = departure?;
                html! {
                    "Broker " (id) " left the cluster "
                    @if departure.is_clean { "with a clean stop " } @else { "without a clean stop " }
                    (when(departure)) ", and has joined again."
                }
            }
        })
    }
}

/// Renders the brokers that are silent or have left, if there are any.
pub(super) fn section(context: &PageContext<'_>) -> Html {
    let now_ms = context.model.wall_ms;
    let events = |is_alarming: bool| -> Vec<Html> {
        let brokers = context.brokers.iter().filter(|it| it.is_alarming() == is_alarming);
        brokers.filter_map(|it| it.event(now_ms)).collect()
    };
    let (alarms, notes) = (events(true), events(false));
    html! {
        @if !alarms.is_empty() {
            section.bad aria-labelledby="brokers" {
                h2 id="brokers" { (count(alarms.len(), "broker needs", "brokers need")) " attention" }
                ul { @for alarm in &alarms { li { (alarm) } } }
            }
        }
        @for note in &notes { p { (note) } }
    }
}

/// Renders the limit of what [`section`] can show.
pub(super) fn history_note(context: &PageContext<'_>) -> Html {
    html! {
        @if context.bootstrap_info.inter_broker.is_some() {
            "Brokers that have left are listed for a day. This broker remembers only what it has seen since it started at "
            (timestamp(context.started_ms, context.model.wall_ms)) "."
        }
    }
}

pub(super) fn list(context: &PageContext<'_>) -> Page {
    let mut led: BTreeMap<NodeId, u64> = BTreeMap::new();
    let mut knows_leaders = true;
    for partition in context.model.topics().flat_map(Topic::partitions) {
        match partition.leader {
            Known::Is(leader) => *led.entry(leader).or_default() += 1,
            Known::Unknown => knows_leaders = false,
        }
    }
    let content = html! {
        h1 { "Brokers" }
        (section(context))
        (table("Brokers", &html! {
            thead { tr {
                @for name in ["Broker", "State", "Version", "Rack"] { th scope="col" { (name) } }
                th.number scope="col" { "Partitions" }
            } }
            tbody { @for broker in &context.brokers { tr {
                @let KnownBroker { registration, rack, release, is_member, .. } = &broker.known;
                th scope="row" {
                    (broker.id()) @if broker.is_own { " (this broker)" }
                    div.why.address { (display_name(&registration.host)) ":" (registration.port) }
                }
                td.bad[broker.is_alarming()] { @match &broker.state {
                    BrokerState::Running => "running",
                    BrokerState::Drained => "drained",
                    BrokerState::Isolated => strong { "isolated" },
                    BrokerState::NotResponding(_) => strong { "not responding" },
                    BrokerState::Unknown => "unknown",
                    BrokerState::Left(Departure { is_clean: true, .. }) => "stopped",
                    BrokerState::Left(_) => strong { "gone" },
                } }
                td { (Known::from(if broker.is_own { Some(OWN_RELEASE) } else { release.as_deref() }).map(display_name)) }
                td { (rack.as_deref().map_or("none".into(), display_name)) }
                td.number { (Count::new(led.get(&broker.id()).copied().unwrap_or(0), knows_leaders || !is_member)) }
            } } }
        }))
        p.quiet { "Partitions: those that the broker leads, including internal ones. " (history_note(context)) }
    };
    Ok(("Brokers".to_owned(), content))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_of_a_stopped_process_is_no_alarm_about_its_successor() {
        let mut known = Broker::standalone(2, "localhost:9092", None).known;
        let error = ClusterError::Unreachable(2, "the broker closed the connection".into());
        let probes = BTreeMap::from([(2, ProbeResult::Failed { error, last_departure: None })]);
        assert!(Broker::of_cluster(known.clone(), 1, &probes).is_alarming());
        known.departure =
            Some(Departure { wall_ms: 0, is_clean: true, count: 1, unclean_count: 0 });
        assert!(!Broker::of_cluster(known, 1, &probes).is_alarming());
    }
}
