//! A producer's requests of one connection are appended to a partition in the order in which they came.
//!
//! A coordinator on another member answers verifications in any order. A batch that came back first
//! would be refused for its sequence, and the one before it taken: franz-go takes that for lost
//! records, since Apache Kafka serves one request of a connection at a time. So a Produce stands in line
//! while an earlier one to the same partition is not appended, and mostly needs no verification then.

use alloc::collections::BTreeSet;

use super::delayed::DelayedProduce;
use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::api::delayed::Delayed;
use crate::io::{ConnId, RequestId};
use crate::types::PartitionId;

/// Whether an earlier request has to be appended first.
pub(super) fn must_wait(broker: &Broker, context: &Context, produce: &DelayedProduce) -> bool {
    if !broker.is_member() || produce.transactional_id.is_none() {
        return false;
    }
    let awaited: BTreeSet<PartitionId> = produces(broker, context.conn)
        .take_while(|(earlier, _)| earlier.id < context.id)
        .filter(|(_, earlier)| earlier.transactional_id == produce.transactional_id)
        .flat_map(|(_, earlier)| unappended(earlier))
        .collect();
    unappended(produce).any(|partition| awaited.contains(&partition))
}

/// The first request in line that has to wait no longer.
pub(super) fn next(broker: &Broker, conn: ConnId) -> Option<RequestId> {
    produces(broker, conn)
        .find(|(context, produce)| produce.is_in_line && !must_wait(broker, context, produce))
        .map(|(context, _)| context.id)
}

fn produces(broker: &Broker, conn: ConnId) -> impl Iterator<Item = (&Context, &DelayedProduce)> {
    broker.clients.purgatory.waiting_of(conn).filter_map(|(context, delayed)| match delayed {
        Delayed::Produce(produce) => Some((context, produce)),
        _ => None,
    })
}

fn unappended(produce: &DelayedProduce) -> impl Iterator<Item = PartitionId> {
    let parts = produce.parts.iter();
    parts.filter(|part| part.result.is_none() && part.appended.is_none()).filter_map(|part| part.id)
}
