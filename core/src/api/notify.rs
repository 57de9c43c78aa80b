//! Delivers broker events to the delayed requests that wait for them.
//!
//! This module looks a request up by its id and passes its state to the handler.

use alloc::vec::Vec;

use super::after_change::{AfterChange, Then};
use super::clients::{Broker, Clients};
use super::context::Context;
use super::delayed::Delayed;
use super::purgatory::Reader;
use super::{
    add_partitions, changes, consumer_groups, delete_records, dispatch, fetch, group_admin, groups,
    list_offsets, offsets, produce, topics, transactions, txn_offsets, write_txn_markers,
};
use crate::broker::{Listener, Notice};
use crate::error::ErrorCode;
use crate::group::GroupReply;
use crate::io::RequestId;
use crate::store::{Batches, StorageError};
use crate::txn::TxnReply;

impl Listener for Clients {
    fn notify(broker: &mut Broker, notice: Notice) {
        match notice {
            Notice::PartDecided { request, part, result } => {
                part_decided(broker, request, part, result);
            }
            Notice::TxnReply { request, reply } => txn_reply(broker, request, reply),
            Notice::GroupReply { request, reply } => group_reply(broker, request, reply),
            Notice::Verified { verify, whole, results } => {
                let purgatory = &mut broker.clients.purgatory;
                let request = purgatory.verifications.remove(&verify);
                match request.and_then(|id| purgatory.take(id)) {
                    Some((context, Delayed::Produce(produce))) => {
                        produce::verified(broker, context, produce, whole, &results);
                    }
                    Some((context, Delayed::TxnOffsetCommit(commit))) => {
                        txn_offsets::verified(broker, context, commit, whole, &results);
                    }
                    _ => {}
                }
            }
            Notice::TransactionMoved { transactional_id } => {
                for request in broker.clients.purgatory.take_concurrent(&transactional_id) {
                    verify_again(broker, request);
                }
            }
            Notice::PartitionMoved { partition } => fetch::partition_moved(broker, partition),
            Notice::ReadDone { read, result } => {
                if let Some(reader) = broker.clients.purgatory.reads.remove(&read) {
                    read_done(broker, reader, result);
                }
            }
            Notice::MetadataChanged => {
                broker.clients.traffic.forget_deleted(&broker.meta);
                metadata_changed(broker);
            }
            Notice::Deadline { request } => match broker.clients.purgatory.take(request) {
                Some((context, Delayed::Produce(produce))) => {
                    produce::timed_out(broker, context, produce);
                }
                Some((context, Delayed::Fetch(fetch))) => {
                    fetch::timed_out(broker, context, fetch);
                }
                _ => {}
            },
            Notice::VerifyAgain { request } => verify_again(broker, request),
        }
    }
}

fn part_decided(
    broker: &mut Broker,
    request: RequestId,
    part: usize,
    result: Result<(), ErrorCode>,
) {
    let partitions = &broker.partitions;
    let is_last = |delayed: &mut Delayed| match delayed {
        Delayed::Produce(produce) => produce.persisted(partitions, part, result),
        Delayed::DeleteRecords(delete) => delete.persisted(part, result),
        Delayed::WriteTxnMarkers(markers) => markers.written(part, result),
        _ => true,
    };
    let Some((context, delayed)) = broker.clients.purgatory.take_if(request, is_last) else {
        return;
    };
    match delayed {
        Delayed::Produce(produce) => produce::answer_or_wait(broker, context, produce),
        Delayed::DeleteRecords(delete) => delete_records::answer(broker, &context, delete),
        Delayed::WriteTxnMarkers(markers) => write_txn_markers::answer(broker, &context, markers),
        Delayed::Change(change) => changes::respond(broker, &context, *change, result),
        _ => {}
    }
}

fn txn_reply(broker: &mut Broker, request: RequestId, reply: TxnReply) {
    let Some((context, delayed)) = broker.clients.purgatory.take(request) else { return };
    match delayed {
        Delayed::InitProducerId => transactions::initialized(broker, &context, reply),
        Delayed::AddOffsetsToTxn => transactions::offsets_added(broker, &context, reply),
        Delayed::EndTxn => transactions::ended(broker, &context, reply),
        Delayed::AddPartitionsToTxn(add) => add_partitions::reply(broker, context, add, reply),
        _ => {}
    }
}

fn group_reply(broker: &mut Broker, request: RequestId, reply: GroupReply) {
    let Some((context, delayed)) = broker.clients.purgatory.take(request) else { return };
    let response = match (delayed, reply) {
        (Delayed::OffsetCommit(topics), GroupReply::Commit(results)) => {
            offsets::committed(topics, results)
        }
        (Delayed::TxnOffsetCommit(commit), GroupReply::Commit(results)) => {
            txn_offsets::committed(&context, *commit, &results)
        }
        (Delayed::JoinGroup, GroupReply::Join(reply)) => groups::joined(context.version, *reply),
        (Delayed::SyncGroup, GroupReply::Sync(result)) => groups::synced(result),
        (Delayed::LeaveGroup, GroupReply::Leave(reply)) => groups::left(context.version, &reply),
        (Delayed::ConsumerGroupHeartbeat, GroupReply::ConsumerHeartbeat(result)) => {
            consumer_groups::beat(*result)
        }
        (Delayed::DeleteGroups(groups), GroupReply::Deleted(group, result)) => {
            return group_admin::deleted(broker, context, groups, &group, result);
        }
        (Delayed::OffsetDelete(topics), GroupReply::OffsetsDeleted(result)) => {
            group_admin::offsets_deleted(topics, result)
        }
        _ => return,
    };
    broker.respond(request, response);
}

fn verify_again(broker: &mut Broker, request: RequestId) {
    match broker.clients.purgatory.take(request) {
        Some((context, Delayed::Produce(produce))) => {
            produce::verify_again(broker, context, produce);
        }
        Some((context, Delayed::AddPartitionsToTxn(add))) => {
            add_partitions::again(broker, context, add);
        }
        _ => {}
    }
}

fn read_done(broker: &mut Broker, reader: Reader, result: Result<Batches, StorageError>) {
    let (Reader::Fetch { request, .. } | Reader::ListOffsets { request, .. }) = reader;
    match (broker.clients.purgatory.take(request), reader) {
        (Some((context, Delayed::Fetch(fetch))), Reader::Fetch { topic, partition, .. }) => {
            fetch::read_done(broker, context, fetch, (topic, partition), result);
        }
        (Some((context, Delayed::ListOffsets(list))), Reader::ListOffsets { part, .. }) => {
            list_offsets::read_done(broker, context, list, part, result);
        }
        _ => {}
    }
}

/// Resumes or completes the requests whose metadata change has finished.
fn metadata_changed(broker: &mut Broker) {
    let waiting = core::mem::take(&mut broker.clients.purgatory.after_change);
    let is_open = |one: &AfterChange| one.is_open(broker);
    let (open, decided): (Vec<_>, Vec<_>) = waiting.into_iter().partition(is_open);
    broker.clients.purgatory.after_change = open;
    for one in decided {
        let resumed = !one.is_new();
        let AfterChange { context, then, .. } = one;
        match then {
            Then::Resume(request) => {
                // Authorize again, because the ACLs may have changed during the wait.
                let context = Context { resumed, admitted: false, ..context };
                dispatch::resume(broker, context, *request);
            }
            Then::Answer => match broker.clients.purgatory.take(context.id) {
                Some((context, Delayed::CreateTopics(topics))) => {
                    topics::created(broker, &context, &topics);
                }
                Some((context, Delayed::DeleteTopics(topics))) => {
                    topics::deleted(broker, &context, &topics);
                }
                _ => {}
            },
        }
    }
}
