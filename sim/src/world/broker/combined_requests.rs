//! Gives Produce and TxnOffsetCommit requests several elements, of which only some are valid.
//!
//! A simulated producer sends one batch per request, whereas a real one sends all that are ready for a
//! broker. Consecutive requests of a connection are therefore combined before the node receives them.
//! The response is split again, so that the clients and the oracles follow each batch by itself.

use kacrab_protocol::generated as k;
use verdict_core::error::ErrorCode;
use verdict_core::wire::{
    ProduceRequest, ProduceTopic, Request, Response, TxnOffsetCommitPartition,
    TxnOffsetCommitRequest,
};

use crate::faults::choices::{Choices, Label};
use crate::requests::SIDE_TOPIC;

const UNKNOWN_PARTITION: i32 = 9_999;

/// An element of a combined request.
#[derive(Clone, Copy, Debug)]
struct Element {
    partition: i32,
    /// The position of the request that it is from, or `None` if it must be rejected.
    source: Option<usize>,
}

/// The elements of a combined request, in order.
#[derive(Clone, Debug)]
pub(super) struct Layout(Vec<Element>);

/// Returns a request if it has a single batch of an idempotent producer.
pub(super) fn single_batch(request: &Request) -> Option<&ProduceRequest> {
    let Request::Produce(produce) = request else { return None };
    let [topic] = &produce.topics[..] else { return None };
    let [(_, records)] = &topic.partitions[..] else { return None };
    records.header()?.has_producer().then_some(produce)
}

/// Returns whether a real producer could put the batches of two requests into one.
pub(super) fn may_combine(one: &Request, other: &Request) -> bool {
    let Some((one, other)) = single_batch(one).zip(single_batch(other)) else { return false };
    let producer = |request: &ProduceRequest| {
        request.topics[0].partitions[0]
            .1
            .header()
            .map(|header| (header.producer_id, header.producer_epoch))
    };
    let target = |request: &ProduceRequest| {
        (request.topics[0].name.clone(), request.topics[0].partitions[0].0)
    };
    one.transactional_id == other.transactional_id
        && producer(one) == producer(other)
        && target(one) != target(other)
}

impl Layout {
    /// Adds the batches of the `later` requests to the first, and sometimes an invalid one.
    pub(super) fn of_produce(
        first: &mut ProduceRequest,
        version: i16,
        later: Vec<Request>,
        choices: &mut impl Choices,
    ) -> Self {
        let later = later.into_iter().flat_map(|request| match request {
            Request::Produce(produce) => produce.topics,
            _ => unreachable!("only Produce requests are combined"),
        });
        let sources = (0..).map(Some);
        let mut batches: Vec<(_, ProduceTopic)> =
            sources.zip(first.topics.drain(..).chain(later)).collect();
        if choices.below(Label::Encoding, 4) == 3 {
            let mut invalid = batches[0].1.clone();
            // No classic producer adds the side topic to its transaction.
            if version < 12
                && first.transactional_id.is_some()
                && choices.below(Label::Encoding, 2) == 1
            {
                invalid.name = SIDE_TOPIC.into();
            } else {
                invalid.partitions[0].0 = UNKNOWN_PARTITION;
            }
            let at = choices.below(Label::Encoding, batches.len() as u32 + 1);
            batches.insert(at as usize, (None, invalid));
        }
        let first_name = batches[0].1.name.clone();
        let (of_first, of_other): (Vec<_>, Vec<_>) =
            batches.into_iter().partition(|(_, topic)| topic.name == first_name);
        let mut elements = Vec::new();
        for (source, topic) in of_first.into_iter().chain(of_other) {
            elements.push(Element { partition: topic.partitions[0].0, source });
            match first.topics.last_mut() {
                Some(last) if last.name == topic.name => last.partitions.extend(topic.partitions),
                _ => first.topics.push(topic),
            }
        }
        Self(elements)
    }

    /// Adds an invalid offset. O11 reports it if it is stored, because no client has committed it.
    pub(super) fn of_offsets(
        commit: &mut TxnOffsetCommitRequest,
        choices: &mut impl Choices,
    ) -> Self {
        let offsets = &mut commit.topics[0].partitions;
        let mut elements: Vec<_> = offsets
            .iter()
            .map(|offset| Element { partition: offset.partition, source: Some(0) })
            .collect();
        let mut invalid = TxnOffsetCommitPartition {
            partition: UNKNOWN_PARTITION,
            committed_offset: 1 << 40,
            committed_leader_epoch: -1,
            committed_metadata: None,
        };
        if choices.below(Label::Encoding, 2) == 1 {
            let is_unused =
                |partition: &i32| offsets.iter().all(|offset| offset.partition != *partition);
            invalid.partition =
                (0..UNKNOWN_PARTITION).find(is_unused).expect("a request has few offsets");
            invalid.committed_metadata = Some("x".repeat(5_000).into());
        }
        let at = choices.below(Label::Encoding, offsets.len() as u32 + 1) as usize;
        elements.insert(at, Element { partition: invalid.partition, source: None });
        offsets.insert(at, invalid);
        Self(elements)
    }

    fn check(&self, results: &[(i32, i16)]) -> Result<(), String> {
        let agrees = |(element, &(partition, code)): (&Element, _)| {
            element.partition == partition
                && (element.source.is_some() || code != ErrorCode::None.code())
        };
        if results.len() == self.0.len() && self.0.iter().zip(results).all(agrees) {
            return Ok(());
        }
        Err(format!(
            "the response has the partitions and codes {results:?}, but the request had {:?}",
            self.0
        ))
    }

    /// Returns the response to each of the original requests.
    pub(super) fn split(&self, response: Response) -> Result<Vec<Response>, String> {
        match response {
            Response::Produce(data) => {
                let results = data.responses.iter().flat_map(|topic| {
                    topic.partition_responses.iter().map(move |data| (topic, data))
                });
                self.check(
                    &results
                        .clone()
                        .map(|(_, data)| (data.index, data.error_code))
                        .collect::<Vec<_>>(),
                )?;
                let responses = (0..).map_while(|source| {
                    let (topic, result) = results
                        .clone()
                        .nth(self.0.iter().position(|element| element.source == Some(source))?)?;
                    let topic = k::produce_response::TopicProduceResponse {
                        name: topic.name.clone(),
                        partition_responses: vec![result.clone()],
                        ..Default::default()
                    };
                    Some(Response::Produce(k::ProduceResponseData {
                        responses: vec![topic],
                        ..Default::default()
                    }))
                });
                Ok(responses.collect())
            }
            Response::TxnOffsetCommit(mut data) => {
                let results = data.topics.iter().flat_map(|topic| &topic.partitions);
                self.check(
                    &results.map(|(partition, code)| (*partition, code.code())).collect::<Vec<_>>(),
                )?;
                let is_valid = |partition| {
                    self.0
                        .iter()
                        .any(|element| element.partition == partition && element.source.is_some())
                };
                data.topics
                    .iter_mut()
                    .for_each(|topic| topic.partitions.retain(|entry| is_valid(entry.0)));
                Ok(vec![Response::TxnOffsetCommit(data)])
            }
            _ => Err("the response belongs to another API".to_owned()),
        }
    }
}
