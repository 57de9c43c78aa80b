//! Generates the producers, consumers and admin client of a world.

use super::WorldParams;
use super::size::draw_in_range;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::history::{ClientId, PartitionNumber};
use crate::workloads::{
    AdminClient, Client, FetchSessionConsumer, OffsetClient, Producer, ProducerKind,
    SimpleConsumer, TxnWorkload, draw_sends, draw_transactions,
};

/// Returns the clients and the total number of partitions, including those private to one client.
pub(super) fn draw_clients(
    choices: &mut ChoiceSource,
    params: &WorldParams,
) -> (Vec<Client>, PartitionNumber) {
    let &WorldParams { parts: common, groups, timeout_ms, version, long_ids, .. } = params;
    let mut parts = common;
    let mut clients = Vec::new();
    let scale = &params.scale;
    let producers = draw_in_range(choices, Label::Size, scale.producers);
    let mut ids = 0_u32;
    for _ in 0..producers {
        let client = clients.len() as ClientId + 1;
        let choices = &mut choices.of(client);
        let kind = draw_producer_kind(choices, version, params.is_paced && client == 1);
        if kind == ProducerKind::Idempotent {
            let count = u64::from(draw_in_range(choices, Label::Count, scale.sends));
            let own = (choices.below(Label::Target, 2) == 1).then_some(parts);
            parts += PartitionNumber::from(own.is_some());
            let high = version < 2 || choices.below(Label::Size, 3) == 2;
            let mut ops = draw_sends(choices, common, own, count, high);
            params.put_sleep(choices, client, &mut ops);
            let mut producer = Producer::new(client, kind, None, timeout_ms, ops)
                .with_own_partition(own)
                .with_high_sequences(high)
                .with_back_off(draw_back_off(choices))
                .with_produce_timeout(draw_produce_timeout(choices));
            // Such a producer stands for one that has expired, and skips sequences.
            if !high {
                draw_pipelining(choices, &mut producer);
            }
            clients.push(Client::new(producer));
            continue;
        }
        // Some producers share their transactional id with the previous transactional producer.
        let odds = scale.shared_ids;
        let shared = ids > 0 && choices.below(Label::ClientKind, odds) + 1 == odds;
        ids += u32::from(!shared);
        let length = if long_ids { 9_000 } else { 0 };
        let id = (format!("id-{ids}{}", "x".repeat(length)), ids);
        let count = u64::from(draw_in_range(choices, Label::Count, scale.transactions))
            + if params.is_paced { 3 } else { 0 };
        let own = (choices.below(Label::Target, 4) == 3).then_some(parts);
        parts += PartitionNumber::from(own.is_some());
        let v2 = kind == ProducerKind::V2;
        let long = (scale.long.min, scale.long.span);
        let late_markers = scale.late_markers;
        let races = !params.standalone;
        let workload =
            TxnWorkload { parts: common, groups, count, late_markers, races, long, v2, own };
        let mut ops = draw_transactions(choices, workload);
        params.put_sleep(choices, client, &mut ops);
        let mut producer = Producer::new(client, kind, Some(id), timeout_ms, ops)
            .with_own_partition(own)
            .with_delivery_timeout(draw_delivery_timeout(choices))
            .with_old_produce(choices.below(Label::ClientKind, 3) == 2)
            .with_unsupported_version(version < 2 && kind == ProducerKind::V2)
            .with_produce_timeout(draw_produce_timeout(choices));
        draw_pipelining(choices, &mut producer);
        clients.push(Client::new(producer));
    }
    if let Some(group) = &params.group {
        parts += group.draw_members(choices, params, parts, &mut clients);
    }
    draw_readers(choices, params, parts, &mut clients);
    for group in 0..groups {
        let client = clients.len() as ClientId + 1;
        let commits = choices.of(client).below(Label::ClientKind, 2) == 1;
        clients.push(Client::new(OffsetClient::new(client, group, commits, common)));
    }
    draw_admin(choices, params, &mut clients);
    (clients, parts)
}

fn draw_producer_kind(choices: &mut impl Choices, version: i16, must_commit: bool) -> ProducerKind {
    match choices.below(Label::ClientKind, if must_commit { 4 } else { 5 }) {
        0 | 1 if version == 2 => ProducerKind::V2,
        // A client almost always detects an older transaction version through ApiVersions.
        0 | 1 if !must_commit && choices.below(Label::ClientKind, 8) == 7 => ProducerKind::V2,
        0..=3 => ProducerKind::Classic,
        _ => ProducerKind::Idempotent,
    }
}

/// Lets most producers send a partition's second batch before the first one is acknowledged, as
/// librdkafka and the Java client do.
fn draw_pipelining(choices: &mut impl Choices, producer: &mut Producer) {
    if choices.below(Label::Pacing, 4) > 0 {
        producer.pipeline_first_batch();
    }
}

/// Adds an admin client to half of the worlds.
fn draw_admin(choices: &mut ChoiceSource, params: &WorldParams, clients: &mut Vec<Client>) {
    if choices.below(Label::ClientKind, 2) == 1 {
        let client = clients.len() as ClientId + 1;
        let trims = choices.of(client).below(Label::ClientKind, 4) == 3;
        let often =
            trims && params.group.is_none() && choices.of(client).below(Label::ClientKind, 2) == 1;
        clients.push(Client::new(
            AdminClient::new(client, params.parts, trims).with_frequent_trims(often),
        ));
    }
}

/// Adds one consumer for each isolation level, with or without a fetch session.
fn draw_readers(
    choices: &mut ChoiceSource,
    params: &WorldParams,
    parts: PartitionNumber,
    clients: &mut Vec<Client>,
) {
    let scale = &params.scale;
    for committed in [true, false] {
        let client = clients.len() as ClientId + 1;
        let pace_ms = u64::from(draw_in_range(&mut choices.of(client), Label::Size, scale.pace_ms));
        let follows = choices.of(client).below(Label::ClientKind, 3) == 2 && params.standalone;
        clients.push(if follows {
            Client::new(FetchSessionConsumer::new(client, committed, parts, pace_ms))
        } else {
            Client::new(SimpleConsumer::new(client, committed, parts, pace_ms))
        });
    }
}

/// Chooses a delivery timeout that is sometimes short enough for a batch to arrive after its
/// transaction has ended.
fn draw_delivery_timeout(choices: &mut impl Choices) -> u64 {
    [12_000_000, 1_100_000][choices.below(Label::Property, 2) as usize]
}

/// Chooses a backoff that is sometimes long enough for checkpoints, restarts and deletions to
/// happen before a retry.
fn draw_back_off(choices: &mut impl Choices) -> u64 {
    [30_000, 30_000, 700_000][choices.below(Label::Property, 3) as usize]
}

fn draw_produce_timeout(choices: &mut impl Choices) -> i32 {
    [5_000, 5_000, 5_000, 60][choices.below(Label::Property, 4) as usize]
}
