//! Delivers broker events to the delayed requests that wait for them.
//!
//! This module looks a request up by its id and passes its state to the handler.

use super::client_diagnosis;
use alloc::vec::Vec;

use super::admin::delete_records;
use super::context::{Hold, RequestContext};
use super::delayed_request_state::DelayedRequest;
use super::dispatch;
use super::fetch;
use super::fetch::follower_events;
use super::fetch::follower_state::is_follower_id;
use super::groups::classic_groups;
use super::groups::consumer_groups;
use super::groups::group_admin;
use super::groups::offsets;
use super::held;
use super::list_offsets;
use super::metadata_wait::{MetadataWaiter, WaiterAction};
use super::metadata_write;
use super::produce::{self, ProduceEvent};
use super::purgatory::ReadTarget;
use super::share;
use super::state::ApiBroker;
use super::superseded_wait;
use super::topics;
use super::txn::add_partitions;
use super::txn::describe_producers;
use super::txn::transactions;
use super::txn::txn_offsets;
use super::txn::write_txn_markers;
use crate::broker::{BrokerEvent, PeerCall};
use crate::error::ErrorCode;
use crate::group::GroupReply;
use crate::io::{ConnId, RequestId};
use crate::store::{ReadBatches, StorageError};
use crate::txn::TxnError;
use crate::txn::TxnReply;
use crate::wire::Request;

pub(super) fn deliver(broker: &mut ApiBroker, event: BrokerEvent) {
    match event {
        BrokerEvent::PartCompleted { request, part, result } => {
            on_part_completed(broker, request, part, result);
        }
        BrokerEvent::TxnReply { request, reply } => on_txn_reply(broker, request, reply),
        BrokerEvent::GroupReply { request, reply } => on_group_reply(broker, request, reply),
        BrokerEvent::Verified { verify, whole, results } => {
            let purgatory = &mut broker.api.purgatory;
            let request = purgatory.verifications.remove(&verify);
            match request.and_then(|id| purgatory.take(id)) {
                Some((context, DelayedRequest::Produce(produce))) => {
                    let event = ProduceEvent::Verified { top_level: whole, results: &results };
                    produce::resume(broker, context, produce, event);
                }
                Some((context, DelayedRequest::TxnOffsetCommit(commit))) => {
                    txn_offsets::on_verified(broker, context, commit, whole, &results);
                }
                _ => {}
            }
        }
        BrokerEvent::TransactionChanged { transactional_id } => {
            resume_held(broker, &transactional_id);
        }
        BrokerEvent::TransactionsUnloaded { partition } => {
            for transactional_id in held::ids_in(broker, partition) {
                resume_held(broker, &transactional_id);
            }
        }
        BrokerEvent::OffsetsSettled => resume_held(broker, held::OFFSET_MARKERS),
        BrokerEvent::PartitionChanged { partition } => {
            fetch::on_partition_changed(broker, partition);
            share::on_partition_changed(broker, partition);
        }
        BrokerEvent::PartitionOpened { partition } => {
            follower_events::on_became_leader(broker, partition);
            deliver(broker, BrokerEvent::PartitionChanged { partition });
        }
        BrokerEvent::ReadDone { read, result } => {
            if let Some(reader) = broker.api.purgatory.reads.remove(&read) {
                on_read_done(broker, reader, result);
            }
        }
        BrokerEvent::MetadataChanged => {
            broker.api.topic_stats.remove_deleted(&broker.meta);
            on_metadata_changed(broker);
        }
        BrokerEvent::ShareStateReply { to, result } => {
            share::state::on_reply(broker, to, result);
        }
        BrokerEvent::Call(call) => on_call(broker, *call),
        BrokerEvent::CallDone { id, result } if is_follower_id(id) => {
            match broker.api.purgatory.leader_calls.remove(&id) {
                Some(request) => describe_producers::on_leader_response(broker, request, result),
                None => follower_events::on_response(broker, id, result),
            }
        }
        BrokerEvent::CallDone { id, result } => share::on_call_done(broker, id, result),
        BrokerEvent::Deadline { request } => on_deadline(broker, request),
        BrokerEvent::VerifyAgain { request } => retry_verification(broker, request),
    }
}

/// Handles a request that this broker has sent to itself.
fn on_call(broker: &mut ApiBroker, PeerCall { id, version, request, .. }: PeerCall) {
    let (conn, client_id) = (ConnId::INTERNAL, "".into());
    let context = RequestContext {
        id,
        conn,
        version,
        client_id,
        authorized: true,
        charged: true,
        resumed: false,
        sender: None,
        hold: Hold::NotStarted,
    };
    dispatch(broker, context, request);
}

fn on_deadline(broker: &mut ApiBroker, request: RequestId) {
    match broker.api.purgatory.take(request) {
        Some((context, DelayedRequest::Produce(produce))) => {
            produce::resume(broker, context, produce, ProduceEvent::Deadline);
        }
        Some((context, DelayedRequest::Fetch(fetch))) => fetch::on_timeout(broker, context, fetch),
        Some((context, DelayedRequest::Share(share))) => {
            share::fetch::resume(broker, context, *share);
        }
        Some((context, DelayedRequest::DescribeProducers(delayed))) => {
            describe_producers::on_timer(broker, context, delayed);
        }
        Some((context, DelayedRequest::Superseded { request, .. })) => {
            superseded_wait::on_survived(broker, &context, &request);
            dispatch::route(broker, RequestContext { authorized: false, ..context }, *request);
        }
        None if is_follower_id(request) => follower_events::on_timer(broker, request),
        None if request.is_internal() => share::on_timer(broker, request),
        _ => {}
    }
}

fn on_part_completed(
    broker: &mut ApiBroker,
    request: RequestId,
    part: usize,
    result: Result<(), ErrorCode>,
) {
    let partitions = &broker.partitions;
    let is_last = |delayed: &mut DelayedRequest| match delayed {
        DelayedRequest::Produce(produce) => {
            result.is_err() || !produce::complete_in_place(partitions, produce, part)
        }
        DelayedRequest::DeleteRecords(delete) => delete.persisted(part, result),
        DelayedRequest::WriteTxnMarkers(markers) => markers.written(part, result),
        _ => true,
    };
    let Some((context, delayed)) = broker.api.purgatory.take_if(request, is_last) else {
        return;
    };
    match delayed {
        DelayedRequest::Produce(produce) => {
            produce::resume(broker, context, produce, ProduceEvent::Persisted { part, result });
        }
        DelayedRequest::DeleteRecords(delete) => delete_records::respond(broker, &context, delete),
        DelayedRequest::WriteTxnMarkers(markers) => {
            write_txn_markers::respond(broker, &context, markers);
        }
        DelayedRequest::Change(change) => {
            metadata_write::respond(broker, &context, *change, result);
        }
        _ => {}
    }
}

fn on_txn_reply(broker: &mut ApiBroker, request: RequestId, reply: TxnReply) {
    let Some((context, delayed)) = broker.api.purgatory.take(request) else { return };
    client_diagnosis::on_txn_reply(broker, &context, &delayed, &reply);
    let is_concurrent = matches!(
        reply,
        TxnReply::InitProducerId(Err(TxnError::ConcurrentTransactions))
            | TxnReply::AddPartitions(Err(TxnError::ConcurrentTransactions))
            | TxnReply::EndTxn(Err(TxnError::ConcurrentTransactions))
    );
    let waits = is_concurrent && held::may_hold(broker, &context);
    match delayed {
        DelayedRequest::InitProducerId(init) if waits => {
            let id =
                init.transactional_id.as_ref().expect("only a transactional id has transitions");
            held::hold(broker, context, id.as_str().into(), Request::InitProducerId(init));
        }
        DelayedRequest::AddOffsetsToTxn(add) if waits => {
            held::hold(
                broker,
                context,
                add.transactional_id.as_str().into(),
                Request::AddOffsetsToTxn(add),
            );
        }
        DelayedRequest::EndTxn(end) if waits => {
            held::hold(broker, context, end.transactional_id.as_str().into(), Request::EndTxn(end));
        }
        DelayedRequest::InitProducerId(_) => {
            transactions::complete_init_producer_id(broker, &context, reply);
        }
        DelayedRequest::AddOffsetsToTxn(_) => {
            transactions::complete_add_offsets(broker, &context, reply);
        }
        DelayedRequest::EndTxn(_) => transactions::complete_end_txn(broker, &context, reply),
        DelayedRequest::AddPartitionsToTxn(add) => {
            add_partitions::on_txn_reply(broker, context, add, reply);
        }
        _ => {}
    }
}

fn on_group_reply(broker: &mut ApiBroker, request: RequestId, reply: GroupReply) {
    if let GroupReply::ShareChanged(result) = reply {
        return share::on_group_changed(broker, request, result);
    }
    let Some((context, delayed)) = broker.api.purgatory.take(request) else { return };
    let group = if let DelayedRequest::TxnOffsetCommit(it) = &delayed {
        Some(it.commit.group.clone())
    } else {
        None
    };
    let response = match (delayed, reply) {
        (DelayedRequest::OffsetCommit(topics), GroupReply::Commit(results)) => {
            offsets::commit_response(topics, results)
        }
        (DelayedRequest::TxnOffsetCommit(commit), GroupReply::Commit(results)) => {
            txn_offsets::commit_response(&context, *commit, &results)
        }
        (DelayedRequest::JoinGroup, GroupReply::Join(reply)) => {
            classic_groups::join_response(context.version, *reply)
        }
        (DelayedRequest::SyncGroup, GroupReply::Sync(result)) => {
            classic_groups::sync_response(result)
        }
        (DelayedRequest::LeaveGroup, GroupReply::Leave(reply)) => {
            classic_groups::leave_response(context.version, &reply)
        }
        (DelayedRequest::ConsumerGroupHeartbeat, GroupReply::ConsumerHeartbeat(result)) => {
            consumer_groups::heartbeat_response(*result)
        }
        (DelayedRequest::StreamsGroupHeartbeat, GroupReply::StreamsHeartbeat(result)) => {
            super::groups::streams_groups::heartbeat_response(broker, &context, *result)
        }
        (DelayedRequest::ShareGroupHeartbeat(group), GroupReply::ConsumerHeartbeat(result)) => {
            share::groups::heartbeat_response(broker, &group, *result)
        }
        (DelayedRequest::DeleteGroups(groups), GroupReply::Deleted(group, result)) => {
            return super::groups::delete_groups::on_group_deleted(
                broker, context, groups, &group, result,
            );
        }
        (DelayedRequest::OffsetDelete(topics), GroupReply::OffsetsDeleted(result)) => {
            group_admin::offset_delete_response(topics, result)
        }
        _ => return,
    };
    client_diagnosis::on_group_response(broker, &context, group.as_deref(), &response);
    broker.respond(request, response);
}

fn retry_verification(broker: &mut ApiBroker, request: RequestId) {
    match broker.api.purgatory.take(request) {
        Some((context, DelayedRequest::Produce(produce))) => {
            produce::resume(broker, context, produce, ProduceEvent::RetryDue);
        }
        Some((context, DelayedRequest::AddPartitionsToTxn(add))) => {
            add_partitions::retry(broker, context, add);
        }
        Some((context, DelayedRequest::Held { key, deadline, request })) => {
            held::release(broker, context.id, &key, deadline);
            // The ACLs may have changed during the wait.
            dispatch::route(broker, RequestContext { authorized: false, ..context }, *request);
        }
        _ => {}
    }
}

fn resume_held(broker: &mut ApiBroker, key: &str) {
    for request in broker.api.purgatory.take_concurrent(key) {
        retry_verification(broker, request);
    }
}

fn on_read_done(
    broker: &mut ApiBroker,
    reader: ReadTarget,
    result: Result<ReadBatches, StorageError>,
) {
    let request = match reader {
        ReadTarget::DeadLetters { id, first } => {
            return share::on_dead_letters_read(broker, id, first, result);
        }
        ReadTarget::Fetch { request, .. }
        | ReadTarget::ListOffsets { request, .. }
        | ReadTarget::Produce { request, .. }
        | ReadTarget::ShareFetch { request } => request,
    };
    match (broker.api.purgatory.take(request), reader) {
        (Some((context, DelayedRequest::Share(share))), _) => {
            share::fetch::on_read_done(broker, context, *share, result);
        }
        (
            Some((context, DelayedRequest::Fetch(fetch))),
            ReadTarget::Fetch { topic, partition, .. },
        ) => {
            fetch::on_read_done(broker, context, fetch, topic, partition, result);
        }
        (
            Some((context, DelayedRequest::ListOffsets(list))),
            ReadTarget::ListOffsets { part, .. },
        ) => {
            list_offsets::on_read_done(broker, context, list, part, result);
        }
        (Some((context, DelayedRequest::Produce(produce))), ReadTarget::Produce { part, .. }) => {
            produce::resume(broker, context, produce, ProduceEvent::Read { part, result });
        }
        _ => {}
    }
}

/// Resumes or completes the requests whose metadata change has finished.
fn on_metadata_changed(broker: &mut ApiBroker) {
    let waiting = core::mem::take(&mut broker.api.purgatory.metadata_waiters);
    let is_waiting = |waiter: &MetadataWaiter| waiter.is_waiting(broker);
    let (still_waiting, ready): (Vec<_>, Vec<_>) = waiting.into_iter().partition(is_waiting);
    broker.api.purgatory.metadata_waiters = still_waiting;
    for waiter in ready {
        let resumed = !waiter.is_undispatched();
        let MetadataWaiter { context, then, .. } = waiter;
        match then {
            WaiterAction::Resume(request) => {
                // Authorize again, because the ACLs may have changed during the wait.
                let context = RequestContext { resumed, authorized: false, ..context };
                dispatch::resume(broker, context, *request);
            }
            WaiterAction::Respond => match broker.api.purgatory.take(context.id) {
                Some((context, DelayedRequest::CreateTopics(topics))) => {
                    topics::complete_create(broker, &context, &topics);
                }
                Some((context, DelayedRequest::DeleteTopics(topics))) => {
                    topics::complete_delete(broker, &context, &topics);
                }
                _ => {}
            },
        }
    }
}
