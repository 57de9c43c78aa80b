//! The invariants about services: how often the records of a topic reach the end of a chain.

use verdict_collections::IndirectSort;

use super::clients::ScenarioClients;
use super::format::{DeliveryEntry, ScenarioFile, Text};
use super::outcome::{ScenarioOutcome, SentRecord};
use super::services::{ServiceEntry, downstream};
use super::source::{MS_MAX, ParseError, ParseResult, number, resolve};
use super::topics::Topology;
use crate::env::application::ApplicationLog;
use crate::workloads::{Client, ClientOp, NamedTopic, Producer, TwoPhaseClient};

/// One end of a chain.
#[derive(Clone, Debug)]
enum Endpoint {
    Topic(NamedTopic),
    SideEffect(String),
}

/// How often each committed input must reach the end of a chain.
#[derive(Clone, Debug)]
pub(super) struct Delivery {
    key: &'static str,
    counts: core::ops::RangeInclusive<usize>,
    /// The topics with the inputs.
    topics: Vec<NamedTopic>,
    /// A side effect, which counts as the commit of an input.
    effect: Option<String>,
    to: Endpoint,
    within_ms: u64,
    is_ordered: bool,
}

/// An invariant about services.
#[derive(Clone, Debug)]
pub(super) enum Guarantee {
    Delivery(Delivery),
    NeverFenced(String),
}

pub(super) fn parse(
    file: &ScenarioFile,
    topology: &Topology,
    clients: &ScenarioClients,
) -> ParseResult<Vec<Guarantee>> {
    let mut all = Vec::new();
    for table in file.invariants.iter().map(toml::Spanned::get_ref) {
        for (key, entry, counts) in [
            ("exactly_once", &table.exactly_once, 1..=1),
            ("at_least_once", &table.at_least_once, 1..=usize::MAX),
            ("at_most_once", &table.at_most_once, 0..=1),
        ] {
            let Some(DeliveryEntry { from, to, within_ms, in_order }) = entry else { continue };
            let (topics, effect) = match endpoint(file, topology, from)? {
                Endpoint::Topic(topic) => (vec![topic], None),
                Endpoint::SideEffect(name) => {
                    (inputs_of_effect(file, topology, &name)?, Some(name))
                }
            };
            if !topics.iter().any(|topic| has_writer(file, clients, topic)) {
                return Err(ParseError::at(
                    from,
                    "nothing writes its input; give a topic `records`",
                ));
            }
            let within_ms = number(within_ms.as_ref(), MS_MAX, 1..=MS_MAX)?;
            let end = endpoint(file, topology, to)?;
            let leads_to_end = |topic: &NamedTopic| {
                downstream(&file.services, &topic.name).contains(&to.get_ref().as_str())
            };
            if from == to || !topics.iter().all(leads_to_end) {
                return Err(ParseError::at(
                    to,
                    format!("no chain of services leads here from {from}"),
                ));
            }
            all.push(Guarantee::Delivery(Delivery {
                key,
                counts,
                topics,
                effect,
                to: end,
                within_ms,
                is_ordered: *in_order,
            }));
        }
        for name in &table.never_fenced {
            let known = file.services.iter().map(|service| (service.name.get_ref().as_str(), ()));
            resolve("service", name, known)?;
            all.push(Guarantee::NeverFenced(name.get_ref().clone()));
        }
    }
    Ok(all)
}

fn has_writer(file: &ScenarioFile, clients: &ScenarioClients, topic: &NamedTopic) -> bool {
    let is_send =
        |op: &ClientOp| matches!(op, ClientOp::Send { part, .. } if topic.parts.contains(part));
    let is_writer = |client: &Client| match client.get::<Producer>() {
        Some(producer) => producer.ops().any(is_send),
        None => client.is::<TwoPhaseClient>(),
    };
    clients.clients.iter().any(is_writer)
        || file
            .services
            .iter()
            .flat_map(|service| &service.writes)
            .any(|name| *name.get_ref() == topic.name)
}

fn endpoint(file: &ScenarioFile, topology: &Topology, name: &Text) -> ParseResult<Endpoint> {
    let topics =
        topology.topics.iter().map(|topic| (topic.name.as_str(), Endpoint::Topic(topic.clone())));
    let effects = file.services.iter().filter_map(ServiceEntry::effect_name);
    let effects = effects.map(|name| (name, Endpoint::SideEffect(name.to_owned())));
    resolve("topic or side effect", name, topics.chain(effects))
}

fn inputs_of_effect(
    file: &ScenarioFile,
    topology: &Topology,
    effect: &str,
) -> ParseResult<Vec<NamedTopic>> {
    let services = file.services.iter().filter(|service| service.effect_name() == Some(effect));
    services.flat_map(|service| &service.reads).map(|name| topology.topic(name).cloned()).collect()
}

impl Guarantee {
    /// Describes how a run violates the invariant, if it does, and what the instances did.
    pub(super) fn violation(
        &self,
        outcome: &ScenarioOutcome<'_>,
        log: &ApplicationLog,
    ) -> Option<String> {
        let (key, problem, record) = match self {
            Self::NeverFenced(service) => {
                ("never_fenced", format!("c{} was fenced", log.fenced.get(service)?), None)
            }
            Self::Delivery(delivery) => {
                let (problem, record) = delivery.violation(outcome, log)?;
                (delivery.key, problem, record)
            }
        };
        let story = log.story(record, &|app| outcome.is_visible(app));
        Some(format!("the invariant {key} does not hold; {problem}{story}"))
    }
}

impl Delivery {
    /// Describes the first record that is lost, repeated or late. Also returns that record, unless the
    /// cause may lie with others.
    fn violation(
        &self,
        outcome: &ScenarioOutcome<'_>,
        log: &ApplicationLog,
    ) -> Option<(String, Option<u64>)> {
        // The records that have reached the end, in order and each with the time.
        let arrivals: Vec<(u64, u64)> = match &self.to {
            Endpoint::Topic(topic) => {
                let mut records: Vec<_> = outcome.workload_records(&topic.parts).collect();
                records.order_by_key(|record| record.offset);
                let records = records.into_iter();
                records
                    .flat_map(|record| vec![(record.app, record.sent_us); record.committed_reads])
                    .collect()
            }
            Endpoint::SideEffect(name) => {
                let effects = log.side_effects.iter().filter(|effect| effect.name == *name);
                effects.map(|effect| (effect.input, effect.at_us)).collect()
            }
        };
        for topic in &self.topics {
            for input in outcome.workload_records(&topic.parts) {
                let own = arrivals
                    .iter()
                    .filter(|(app, _)| log.ancestors(*app).any(|origin| origin == input.app));
                let times: Vec<u64> = own.map(|(_, at_us)| *at_us).collect();
                let subject = format!("record {} of {}", input.app, topic.name);
                let is_committed = self.is_committed(input, log);
                if let Some(problem) = self.count_problem(is_committed, times.len(), outcome) {
                    let count = self.to.count_text(times.len());
                    return Some((format!("{subject} {problem}: {count}"), Some(input.app)));
                }
                let delay_ms =
                    times.iter().min().map_or(0, |at_us| (at_us - input.sent_us) / 1_000);
                if is_committed && delay_ms > self.within_ms {
                    let limit = self.within_ms;
                    return Some((
                        format!("{subject} took {delay_ms} ms, but within_ms is {limit}"),
                        None,
                    ));
                }
            }
        }
        self.reordering(outcome, log, &arrivals).map(|problem| (problem, None))
    }

    /// Describes two inputs of one partition whose first arrivals are in the opposite order.
    fn reordering(
        &self,
        outcome: &ScenarioOutcome<'_>,
        log: &ApplicationLog,
        arrivals: &[(u64, u64)],
    ) -> Option<String> {
        let parts =
            self.topics.iter().filter(|_| self.is_ordered).flat_map(|topic| topic.parts.clone());
        for part in parts {
            let rank = |app: u64| {
                arrivals
                    .iter()
                    .position(|arrival| log.ancestors(arrival.0).any(|origin| origin == app))
            };
            let one = part..part + 1;
            let ranked = outcome
                .workload_records(&one)
                .filter_map(|record| Some((record.offset, rank(record.app)?, record.app)));
            let mut ranked: Vec<_> = ranked.collect();
            ranked.order_by(Ord::cmp);
            if let Some(pair) = ranked.windows(2).find(|pair| pair[0].1 > pair[1].1) {
                return Some(format!(
                    "record {} of p{part} has overtaken record {}",
                    pair[1].2, pair[0].2
                ));
            }
        }
        None
    }

    fn is_committed(&self, input: &SentRecord, log: &ApplicationLog) -> bool {
        match &self.effect {
            Some(name) => log
                .side_effects
                .iter()
                .any(|effect| effect.name == *name && effect.input == input.app),
            None => input.committed_reads > 0,
        }
    }

    fn count_problem(
        &self,
        is_committed: bool,
        count: usize,
        outcome: &ScenarioOutcome<'_>,
    ) -> Option<String> {
        let allows_extra = self.counts.contains(&2);
        let effect = self.effect.as_ref();
        if !is_committed {
            let lack =
                effect.map_or("is not committed".to_owned(), |name| format!("has no \"{name}\""));
            (count > 0 && !allows_extra).then(|| format!("{lack}, but was processed"))
        } else if count < *self.counts.start() {
            // A run that was cut short is reported as such.
            let after = effect.map(|name| format!(" after its \"{name}\"")).unwrap_or_default();
            outcome.has_finished().then(|| format!("is lost{after}"))
        } else {
            (count > *self.counts.end()).then(|| "is repeated".to_owned())
        }
    }
}

impl Endpoint {
    fn count_text(&self, count: usize) -> String {
        match (self, count) {
            (Self::Topic(topic), 0) => format!("it has no committed output in {}", topic.name),
            (Self::Topic(topic), 1) => format!("it has a committed output in {}", topic.name),
            (Self::Topic(topic), _) => {
                format!("it has {count} committed outputs in {}", topic.name)
            }
            (Self::SideEffect(name), 0) => format!("\"{name}\" was never performed"),
            (Self::SideEffect(name), 1) => format!("\"{name}\" was performed once"),
            (Self::SideEffect(name), _) => format!("\"{name}\" was performed {count} times"),
        }
    }
}
