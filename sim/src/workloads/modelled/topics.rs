//! Sends requests with several topics, partitions and groups, of which only some are valid. No other
//! client uses them, so the result of each element is known.

use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use super::logs::LogModel;
use super::offsets::OffsetModel;
use super::{Draws, Exchange, Model, ModelResult, ModelTopics, UNKNOWN_TOPIC, code, outcome_of};
use crate::env::Env;
use crate::env::configs::ConfigModel;
use crate::env::configs::catalog::{KEEPS_RECORDS, MODEL_TOPICS};
use crate::faults::choices::one_of;
use crate::history::OpOutcome;
use crate::requests::{
    MODEL_GROUPS, ProducerIdAndEpoch, creatable_topic, create_topics, find_coordinator,
    init_producer_id, text,
};
use crate::workloads::Client;
use crate::workloads::spec::{Keys, Setup, Spec};

/// A topic grows to at most this many partitions.
const PARTITIONS_MAX: i32 = 3;

/// A partition that may or may not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) topic: &'static str,
    pub(super) partition: i32,
}

impl Target {
    pub(super) fn of(name: &str, partition: i32) -> Self {
        let topic = MODEL_TOPICS.into_iter().find(|topic| *topic == name).unwrap_or(UNKNOWN_TOPIC);
        Self { topic, partition }
    }

    /// Returns the codes for this partition: `if_exists` if any broker has known it during the
    /// request, and the one for an unknown partition if any has not.
    pub(super) fn codes(self, during: During<'_>, if_exists: &[i16]) -> Vec<i16> {
        let counts = during.partition_counts(self.topic);
        let mut codes = Vec::new();
        if counts.clone().any(|count| self.partition < count) {
            codes.extend(if_exists);
        }
        if counts.clone().any(|count| self.partition >= count) {
            codes.push(code::UNKNOWN_TOPIC_OR_PARTITION);
        }
        codes
    }
}

/// The settings of the brokers while a request was in flight.
#[derive(Clone, Copy)]
pub(super) struct During<'a> {
    pub(super) configs: &'a ConfigModel,
    pub(super) asked_us: u64,
}

impl During<'_> {
    fn partition_counts(self, topic: &str) -> impl Iterator<Item = i32> + Clone {
        self.configs
            .since(self.asked_us)
            .map(move |configs| configs.topics.get(topic).map_or(0, |topic| topic.partitions))
    }
}

/// Draws the topics of a request, and builds an element for each of their drawn partitions.
pub(super) fn draw_topics<T>(
    draws: &mut Draws<'_>,
    mut element: impl FnMut(&mut Draws<'_>, Target) -> T,
) -> Vec<(&'static str, Vec<T>)> {
    let mut topics = Vec::new();
    for topic in draws.some(vec![MODEL_TOPICS[0], MODEL_TOPICS[1], UNKNOWN_TOPIC]) {
        let partitions = draws.some((0..=PARTITIONS_MAX).collect()).into_iter();
        topics.push((
            topic,
            partitions.map(|partition| element(draws, Target { topic, partition })).collect(),
        ));
    }
    topics
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TopicWorkload {
    /// The number of requests to send after the final read, when each must get a response.
    pub(crate) last_requests: u32,
    has_topics: bool,
    has_coordinator: bool,
    logs: LogModel,
    offsets: OffsetModel,
}

impl TopicWorkload {
    fn on_created(
        &mut self,
        request: &k::CreateTopicsRequestData,
        response: &k::CreateTopicsResponseData,
    ) -> ModelResult {
        self.has_topics = true;
        for name in request.topics.iter().map(|topic| topic.name.as_str()) {
            let result = response.topics.iter().find(|topic| topic.name.as_str() == name);
            let allowed: &[i16] = if MODEL_TOPICS.contains(&name) {
                &[code::NONE, code::TOPIC_ALREADY_EXISTS]
            } else {
                &[code::INVALID_TOPIC_EXCEPTION]
            };
            self.has_topics &= outcome_of(&name, result.map(|topic| topic.error_code), allowed)?
                != OpOutcome::Maybe;
        }
        Ok(())
    }
}

pub(crate) fn create_partitions(counts: impl Iterator<Item = (&'static str, i32)>) -> Request {
    let topics = counts.map(|(name, count)| k::create_partitions_request::CreatePartitionsTopic {
        name: text(name),
        count,
        assignments: None,
        ..Default::default()
    });
    Request::CreatePartitions(k::CreatePartitionsRequestData {
        topics: topics.collect(),
        timeout_ms: 5_000,
        ..Default::default()
    })
}

fn check_added(
    request: &k::CreatePartitionsRequestData,
    response: &k::CreatePartitionsResponseData,
    during: During<'_>,
) -> ModelResult {
    for topic in &request.topics {
        let name = topic.name.as_str();
        let codes = during.partition_counts(name).map(|count| match count {
            0 => code::UNKNOWN_TOPIC_OR_PARTITION,
            _ if count >= topic.count => code::INVALID_PARTITIONS,
            _ => code::NONE,
        });
        let result = response.results.iter().find(|result| result.name == topic.name);
        let outcome =
            outcome_of(&name, result.map(|result| result.error_code), &codes.collect::<Vec<_>>())?;
        if outcome == OpOutcome::Ok
            && during.partition_counts(name).all(|count| count < topic.count)
        {
            return Err(format!("succeeded, but {name} has fewer than {} partitions", topic.count));
        }
    }
    Ok(())
}

/// Builds a request that succeeds only at level 2 of `transaction.version`.
fn keep_prepared() -> Request {
    let mut request = init_producer_id(Some("level"), 1_000, ProducerIdAndEpoch::NONE);
    if let Request::InitProducerId(init) = &mut request {
        init.keep_prepared_txn = true;
    }
    request
}

impl ModelTopics {
    pub(crate) fn parse(setup: Setup, _: &mut dyn Spec) -> Client {
        Client::new(Self::new(setup.id, TopicWorkload::default()))
    }

    pub(crate) fn send_last_requests(&mut self, env: &mut Env, count: u32) {
        self.model.last_requests = count;
        self.session.abandon(env);
        env.wake(self.client, self.next_us);
    }
}

impl Model for TopicWorkload {
    const PAUSE_MS: u64 = 120;
    const DESCRIPTION: &'static str = "compares its own topics with a model";
    const NEEDS_DURABILITY: bool = false;

    fn describe(&self) -> Keys {
        Keys::of_kind("model-topics")
    }

    fn next(&mut self, draws: &mut Draws<'_>) -> (i16, Request) {
        if !self.has_topics {
            let mut names = MODEL_TOPICS.to_vec();
            names.insert(draws.below(3), "not a name");
            let topics = names
                .into_iter()
                .map(|name| creatable_topic(name, 1 + draws.below(2) as i32, &KEEPS_RECORDS));
            return (7, create_topics(topics.collect()));
        }
        one_of! { |sum| draws.below(sum);
            weight 5 => (9, self.logs.produce(draws)),
            weight 3 => (12, self.logs.fetch(draws)),
            weight 3 => (7, self.logs.list_offsets(draws)),
            weight 2 => (2, self.logs.delete_records(draws)),
            weight 1 => {
                let names = draws.some(vec![MODEL_TOPICS[0], MODEL_TOPICS[1], UNKNOWN_TOPIC]);
                (
                    3,
                    create_partitions(
                        names.into_iter().map(|name| (name, draws.pick(&[2, PARTITIONS_MAX]))),
                    ),
                )
            },
            weight 1 => (6, keep_prepared()),
            weight 4 if self.has_coordinator => (8, self.offsets.commit(draws)),
            weight 3 if self.has_coordinator => (8, OffsetModel::fetch(draws)),
            weight 1 if self.has_coordinator => (0, self.offsets.delete(draws)),
            weight 1 if self.has_coordinator => (2, self.offsets.delete_groups(draws)),
            else => (4, find_coordinator(MODEL_GROUPS[0], 0)),
        }
    }

    fn on_end(&mut self, env: &mut Env, exchange: Exchange<'_>) -> ModelResult {
        // A cluster may still be moving partitions, or have a permanent fault.
        let needs_response = self.last_requests > 0 && !env.is_cluster();
        self.last_requests = self.last_requests.saturating_sub(1);
        let response = match exchange.response {
            Some(response) => response,
            None if needs_response => {
                return Err(format!("got no response without a fault: {:?}", exchange.request));
            }
            None => return Ok(()),
        };
        let during = During { configs: env.config_model(), asked_us: exchange.asked_us };
        match (exchange.request, response) {
            (Request::CreateTopics(request), Response::CreateTopics(response)) => {
                self.on_created(request, response)
            }
            (Request::CreatePartitions(request), Response::CreatePartitions(response)) => {
                check_added(request, response, during)
            }
            (Request::FindCoordinator(_), _) => {
                self.has_coordinator = verdict_core::wire::code_of(response) == code::NONE;
                Ok(())
            }
            (_, Response::InitProducerId(response)) => {
                let levels = during
                    .configs
                    .since(during.asked_us)
                    .map(|configs| configs.transaction_version);
                let codes = levels
                    .map(|level| if level < 2 { code::UNSUPPORTED_VERSION } else { code::NONE });
                let codes: Vec<_> = codes.chain([code::CONCURRENT_TRANSACTIONS]).collect();
                outcome_of(&"keepPreparedTxn", Some(response.error_code), &codes).map(drop)
            }
            (_, Response::Produce(response)) => self.logs.on_produced(response, during),
            (Request::Fetch(request), Response::Fetch(response)) => {
                self.logs.on_fetched(request, response, during)
            }
            (Request::ListOffsets(request), Response::ListOffsets(response)) => {
                self.logs.on_listed(request, response, during)
            }
            (Request::DeleteRecords(request), Response::DeleteRecords(response)) => {
                self.logs.on_deleted(request, response, during)
            }
            (Request::OffsetCommit(request), Response::OffsetCommit(response)) => {
                self.offsets.on_committed(request, response, during)
            }
            (Request::OffsetFetch(request), Response::OffsetFetch(response)) => {
                self.offsets.on_fetched(request, response)
            }
            (Request::OffsetDelete(request), Response::OffsetDelete(response)) => {
                self.offsets.on_deleted(request, response, during)
            }
            (Request::DeleteGroups(request), Response::DeleteGroups(response)) => {
                self.offsets.on_groups_deleted(request, response)
            }
            _ => Err("got the response of another API".to_owned()),
        }
    }

    fn has_required_work(&self) -> bool {
        self.last_requests > 0
    }
}
