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

const COUNT: &str = "exact_count";

/// A record that has reached the end of a chain.
#[derive(Clone, Copy)]
struct Arrival {
    app: u64,
    at_us: u64,
    /// The time from which a `read_committed` consumer can receive it, if the run has recorded that.
    visible_us: u64,
    /// `None` for a side effect.
    part: Option<crate::history::PartitionNumber>,
}

/// One end of a chain.
#[derive(Clone, Debug)]
enum Endpoint {
    Topic(NamedTopic),
    SideEffect(String),
}

/// How often each committed input must reach the end of a chain.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    /// The invariant as the file names it.
    title: String,
    key: &'static str,
    counts: core::ops::RangeInclusive<usize>,
    /// The topics with the inputs.
    topics: Vec<NamedTopic>,
    /// A side effect, which counts as the commit of an input.
    effect: Option<String>,
    to: Endpoint,
    /// The ends that an input may reach instead.
    others: Vec<Endpoint>,
    within_ms: u64,
    is_ordered: bool,
    ends_with_latest: bool,
}

/// An invariant about services.
#[derive(Clone, Debug)]
pub(crate) enum Guarantee {
    Delivery(Delivery),
    /// The last count of each key includes each of its inputs once.
    Count(Delivery),
    NeverFenced(String),
}

/// A part of an invariant, which needs records of its own to mean anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Aspect {
    Whole,
    /// What needs two records with the same key.
    Sequence,
    /// The ends in `or`.
    OtherEnds,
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
            (COUNT, &table.exact_count, 1..=1),
        ] {
            let Some(DeliveryEntry { from, to, or, within_ms, in_order, ends_with_latest }) = entry
            else {
                continue;
            };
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
            let mut ends = Vec::new();
            for name in [to].into_iter().chain(or) {
                ends.push(chain_end(file, topology, &topics, from, name)?);
            }
            let delivery = Delivery {
                title: format!(
                    "{key} from {from} to {to}",
                    from = from.get_ref(),
                    to = to.get_ref()
                ),
                key,
                counts,
                topics,
                effect,
                to: ends.remove(0),
                others: ends,
                within_ms,
                is_ordered: *in_order,
                ends_with_latest: *ends_with_latest,
            };
            if key == COUNT {
                let is_plain =
                    or.is_empty() && !in_order && !ends_with_latest && within_ms == MS_MAX;
                if !is_plain || !file.services.iter().any(ServiceEntry::has_state) {
                    return Err(ParseError::at(
                        to,
                        "exact_count needs a service with `state`, and has only `from` and `to`",
                    ));
                }
                all.push(Guarantee::Count(delivery));
            } else {
                all.push(Guarantee::Delivery(delivery));
            }
        }
        for name in &table.never_fenced {
            let known = file.services.iter().map(|service| (service.name.get_ref().as_str(), ()));
            resolve("service", name, known)?;
            all.push(Guarantee::NeverFenced(name.get_ref().clone()));
        }
    }
    Ok(all)
}

fn chain_end(
    file: &ScenarioFile,
    topology: &Topology,
    inputs: &[NamedTopic],
    from: &Text,
    to: &Text,
) -> ParseResult<Endpoint> {
    let end = endpoint(file, topology, to)?;
    let leads_to_end = |topic: &NamedTopic| {
        downstream(&file.services, &topic.name).contains(&to.get_ref().as_str())
    };
    if from == to || !inputs.iter().all(leads_to_end) {
        return Err(ParseError::at(to, format!("no chain of services leads here from {from}")));
    }
    Ok(end)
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
            .flat_map(ServiceEntry::written_topics)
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
    pub(super) const fn has_deadline(&self) -> bool {
        matches!(self, Self::Delivery(it) if it.within_ms < MS_MAX)
    }

    /// Returns the aspects of the invariant, each with what to say if no run has records for it.
    pub(crate) fn aspects(&self) -> Vec<(Aspect, String)> {
        let delivery = match self {
            Self::Delivery(delivery) | Self::Count(delivery) => delivery,
            Self::NeverFenced(service) => {
                let text = format!(
                    "never_fenced has nothing to check, because {service} began no transaction"
                );
                return vec![(Aspect::Whole, text)];
            }
        };
        let title = &delivery.title;
        let mut all = vec![(Aspect::Whole, format!("{title} had no record to compare"))];
        if delivery.is_ordered || delivery.ends_with_latest {
            let text = format!("{title} had no order to compare; give two records the same key");
            all.push((Aspect::Sequence, text));
        }
        // A count that starts again at every crash is still right for one record.
        if matches!(self, Self::Count(_)) {
            let text = format!("{title} had no count above one; give two records the same key");
            all.push((Aspect::Sequence, text));
        }
        if !delivery.others.is_empty() {
            all.push((Aspect::OtherEnds, format!("`or` of {title}")));
        }
        all
    }

    /// Returns the aspects for which a run has records.
    pub(super) fn compared(
        &self,
        outcome: &ScenarioOutcome<'_>,
        log: &ApplicationLog,
    ) -> Vec<Aspect> {
        let delivery = match self {
            Self::Delivery(delivery) | Self::Count(delivery) => delivery,
            Self::NeverFenced(service) => {
                return Vec::from_iter(
                    log.has_used(service, "transactions").then_some(Aspect::Whole),
                );
            }
        };
        let arrivals = delivery.to.arrivals(outcome, log);
        let has_others = delivery.others.iter().any(|it| !it.arrivals(outcome, log).is_empty());
        let sequences = delivery.sequences(outcome, log);
        let has_arrived = |input: &&&SentRecord| {
            arrivals.iter().any(|it| log.ancestors(it.app).any(|app| app == input.app))
        };
        let arrived_max =
            sequences.iter().map(|inputs| inputs.iter().filter(has_arrived).count()).max();
        // That an aborted input has no output is a result too.
        let has_aborted = !delivery.counts.contains(&2)
            && sequences.iter().flatten().any(|it| !delivery.is_committed(it, outcome, log));
        let mut aspects = Vec::new();
        aspects
            .extend((arrived_max > Some(0) || has_others || has_aborted).then_some(Aspect::Whole));
        aspects.extend((arrived_max > Some(1)).then_some(Aspect::Sequence));
        aspects.extend(has_others.then_some(Aspect::OtherEnds));
        aspects
    }

    /// Describes an input whose first output became visible after its deadline.
    pub(super) fn late_output(
        &self,
        outcome: &ScenarioOutcome<'_>,
        log: &ApplicationLog,
    ) -> Option<String> {
        let Self::Delivery(delivery) = self else { return None };
        if !self.has_deadline() {
            return None;
        }
        let ends = [&delivery.to].into_iter().chain(&delivery.others);
        let arrivals: Vec<_> = ends.flat_map(|it| it.arrivals(outcome, log)).collect();
        for input in delivery.sequences(outcome, log).into_iter().flatten() {
            let own =
                arrivals.iter().filter(|it| log.ancestors(it.app).any(|app| app == input.app));
            let delay_ms = own.map(|it| (it.visible_us - input.sent_us) / 1_000).min().unwrap_or(0);
            if delay_ms > delivery.within_ms && delivery.is_committed(input, outcome, log) {
                return Some(format!(
                    "the output of record {} became visible to read_committed consumers only after \
                     {delay_ms} ms; within_ms is {}, and counts only until the write",
                    input.app, delivery.within_ms
                ));
            }
        }
        None
    }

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
            Self::Count(delivery) => (COUNT, delivery.wrong_count(outcome, log)?, None),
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
        let arrivals = self.to.arrivals(outcome, log);
        let others: Vec<_> = self.others.iter().flat_map(|it| it.arrivals(outcome, log)).collect();
        for topic in &self.topics {
            for input in outcome.workload_records(&topic.parts) {
                let is_own =
                    |it: &&Arrival| log.ancestors(it.app).any(|origin| origin == input.app);
                let times: Vec<u64> =
                    arrivals.iter().chain(&others).filter(is_own).map(|it| it.at_us).collect();
                let subject = format!("record {} of {}", input.app, topic.name);
                let is_committed = self.is_committed(input, outcome, log);
                if let Some(problem) = self.count_problem(is_committed, times.len(), outcome) {
                    let counts = [&self.to].into_iter().chain(&self.others).map(|end| {
                        end.count_text(end.arrivals(outcome, log).iter().filter(is_own).count())
                    });
                    let count = counts.collect::<Vec<_>>().join(", and ");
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
        if let Some(problem) = self.stale_end(outcome, log, &arrivals) {
            return Some((problem, None));
        }
        self.reordering(outcome, log, &arrivals)
            .map(|problem| (format!("{problem}, which in_order forbids"), None))
    }

    /// Returns the inputs of each key, and those without a key of each partition, in their order.
    fn sequences<'a>(
        &'a self,
        outcome: &'a ScenarioOutcome<'_>,
        log: &ApplicationLog,
    ) -> Vec<Vec<&'a SentRecord>> {
        let mut all = std::collections::BTreeMap::<_, Vec<_>>::new();
        for input in self.topics.iter().flat_map(|topic| outcome.workload_records(&topic.parts)) {
            all.entry((input.part, outcome.key(log.origin(input.app)))).or_default().push(input);
        }
        all.values_mut().for_each(|inputs| inputs.order_by_key(|input| input.offset));
        all.into_values().collect()
    }

    /// Describes two inputs of one sequence whose first arrivals a consumer can see in the opposite order.
    fn reordering(
        &self,
        outcome: &ScenarioOutcome<'_>,
        log: &ApplicationLog,
        arrivals: &[Arrival],
    ) -> Option<String> {
        if !self.is_ordered {
            return None;
        }
        for inputs in self.sequences(outcome, log) {
            let rank = |app: u64| {
                arrivals.iter().position(|it| log.ancestors(it.app).any(|origin| origin == app))
            };
            let ranked: Vec<_> =
                inputs.iter().filter_map(|input| Some((rank(input.app)?, input.app))).collect();
            for &[(first_rank, first), (second_rank, second)] in ranked.array_windows() {
                let subject = format!("record {second} of p{}", inputs[0].part);
                if arrivals[first_rank].part != arrivals[second_rank].part {
                    return Some(format!(
                        "{subject} can overtake record {first}, whose output is in another partition"
                    ));
                }
                if first_rank > second_rank {
                    return Some(format!("{subject} has overtaken record {first}"));
                }
            }
        }
        None
    }

    /// Describes a sequence whose last arrival is not that of its latest input to arrive.
    fn stale_end(
        &self,
        outcome: &ScenarioOutcome<'_>,
        log: &ApplicationLog,
        arrivals: &[Arrival],
    ) -> Option<String> {
        if !self.ends_with_latest {
            return None;
        }
        for inputs in self.sequences(outcome, log) {
            let index = |it: &Arrival| {
                inputs.iter().position(|input| log.ancestors(it.app).any(|app| app == input.app))
            };
            let order: Vec<_> = arrivals.iter().filter_map(index).collect();
            if let (Some(&last), Some(&latest)) = (order.last(), order.iter().max())
                && last != latest
            {
                return Some(format!(
                    "record {} has overwritten the later record {}, which ends_with_latest forbids",
                    inputs[last].app, inputs[latest].app
                ));
            }
        }
        None
    }

    fn wrong_count(&self, outcome: &ScenarioOutcome<'_>, log: &ApplicationLog) -> Option<String> {
        let arrivals = self.to.arrivals(outcome, log);
        for inputs in self.sequences(outcome, log) {
            let is_own = |it: &&Arrival| {
                log.ancestors(it.app).any(|app| inputs.iter().any(|input| input.app == app))
            };
            let last = arrivals.iter().rfind(is_own);
            let count = last
                .and_then(|it| log.ancestors(it.app).find_map(|app| log.counts.get(&app)))
                .map_or(&[][..], Vec::as_slice);
            for input in &inputs {
                let times = count
                    .iter()
                    .filter(|app| log.ancestors(**app).any(|it| it == input.app))
                    .count();
                if let Some(problem) =
                    self.count_problem(self.is_committed(input, outcome, log), times, outcome)
                {
                    let expected =
                        inputs.iter().filter(|it| self.is_committed(it, outcome, log)).count();
                    return Some(format!(
                        "record {} {problem}: its last count is {} for {expected} committed",
                        input.app,
                        count.len()
                    ));
                }
            }
        }
        None
    }

    fn is_committed(
        &self,
        input: &SentRecord,
        outcome: &ScenarioOutcome<'_>,
        log: &ApplicationLog,
    ) -> bool {
        match &self.effect {
            Some(name) => log
                .side_effects
                .iter()
                .any(|effect| effect.name == *name && effect.input == input.app),
            None => outcome.commits(input) > 0,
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
    /// Returns the records that have reached this end, in order.
    fn arrivals(&self, outcome: &ScenarioOutcome<'_>, log: &ApplicationLog) -> Vec<Arrival> {
        match self {
            Self::Topic(topic) => {
                let mut records: Vec<_> = outcome.workload_records(&topic.parts).collect();
                records.order_by_key(|record| record.offset);
                records
                    .iter()
                    .flat_map(|it| {
                        vec![
                            Arrival {
                                app: it.app,
                                at_us: it.sent_us,
                                visible_us: outcome.visible_us(it),
                                part: Some(it.part)
                            };
                            outcome.commits(it)
                        ]
                    })
                    .collect()
            }
            Self::SideEffect(name) => log
                .side_effects
                .iter()
                .filter(|it| it.name == *name)
                .map(|it| Arrival {
                    app: it.input,
                    at_us: it.at_us,
                    visible_us: it.at_us,
                    part: None,
                })
                .collect(),
        }
    }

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
