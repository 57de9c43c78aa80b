//! Logs the rejections that stop an application, with their clients, and updates
//! [`ClientActivity`](super::client_activity::ClientActivity).

use alloc::vec::Vec;
use core::fmt::Arguments;

use super::client_activity::{ClientReport, Producer, StaleEpoch};
use super::context::RequestContext;
use super::delayed_request_state::DelayedRequest;
use super::state::ApiBroker;
use crate::access::Operation;
use crate::audit::ClientIdentity;
use crate::error::{ErrorCode, is_retriable};
use crate::group_lag::{LogStart, UnreadDeletion};
use crate::io::ConnId;
use crate::txn::{TxnError, TxnReply, TxnState};
use crate::types::{NO_PRODUCER_ID, Offset, PartitionId};
use crate::wire::{Request, Response, code_name, code_of};

impl ApiBroker {
    /// Returns the reports about the objects that a connection may describe. Only a broker gets those about topics.
    pub(crate) fn client_reports(&self, conn: ConnId) -> Vec<ClientReport> {
        let needs_owner = |id: &str| {
            self.txn
                .describe(id)
                .is_ok_and(|it| matches!(it.state, TxnState::Ongoing | TxnState::CompleteAbort))
        };
        let mut reports = self.api.activity.reports(self.now.wall_ms, needs_owner);
        if let Some(permissions) = self.permissions(conn) {
            let is_broker = self.has_cluster_action(conn);
            reports.retain(|report| {
                permissions.may(Operation::Describe, report.resource())
                    && (is_broker || !report.is_about_a_topic())
            });
        }
        reports
    }
}

/// Observes an authorized request.
pub(super) fn on_request(broker: &mut ApiBroker, context: &RequestContext, request: &Request) {
    let api = &mut broker.api;
    let now_ms = broker.now.wall_ms;
    let joined = match request {
        Request::DescribeGroups(_)
        | Request::ConsumerGroupDescribe(_)
        | Request::ListGroups(_)
        | Request::DescribeProducers(_) => {
            return api.set_admin(context.conn);
        }
        Request::SyncGroup(sync) => {
            return api.activity.on_rebalance(
                now_ms,
                sync.group_id.as_str(),
                sync.generation_id.into(),
            );
        }
        Request::JoinGroup(join) => {
            api.set_group(context.conn, join.group_id.as_str());
            if join.member_id.as_str().is_empty() {
                api.activity.on_new_member(join.group_id.as_str(), api.identity(context));
            }
            return;
        }
        Request::ConsumerGroupHeartbeat(heartbeat) if heartbeat.member_epoch == 0 => {
            heartbeat.group_id.as_str()
        }
        Request::StreamsGroupHeartbeat(heartbeat) if heartbeat.member_epoch == 0 => {
            &heartbeat.group_id
        }
        _ => return,
    };
    api.set_group(context.conn, joined);
    api.activity.on_new_member(joined, api.identity(context));
    // These requests have no generation. Members that join in the same second cause one rebalance.
    api.activity.on_rebalance(now_ms, joined, now_ms / 1_000);
}

/// Observes a response of the group coordinator. `group` is needed unless the connection has joined or committed to it.
pub(super) fn on_group_response(
    broker: &ApiBroker,
    context: &RequestContext,
    group: Option<&str>,
    response: &Response,
) {
    let code = ErrorCode::from(code_of(response));
    let is_routine = matches!(
        code,
        ErrorCode::None
            | ErrorCode::MemberIdRequired
            | ErrorCode::RebalanceInProgress
            | ErrorCode::StaleMemberEpoch
    );
    if !is_routine && let Some(group) = group.or(broker.api.group(context.conn)) {
        log_rejection(
            broker,
            context,
            code,
            format_args!("{:?} for group {group}", response.api_key()),
        );
    }
}

/// Observes a reply of the transaction coordinator.
pub(super) fn on_txn_reply(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &DelayedRequest,
    reply: &TxnReply,
) {
    let (id, producer_id, epoch) = match request {
        DelayedRequest::InitProducerId(it) => {
            (it.transactional_id.as_ref(), it.producer_id, it.producer_epoch)
        }
        DelayedRequest::AddOffsetsToTxn(it) => {
            (Some(&it.transactional_id), it.producer_id, it.producer_epoch)
        }
        DelayedRequest::EndTxn(it) => {
            (Some(&it.transactional_id), it.producer_id, it.producer_epoch)
        }
        DelayedRequest::AddPartitionsToTxn(add) => {
            let Some(it) = add.transactions.get(add.results.len()) else { return };
            (Some(&it.transactional_id), it.producer_id, it.producer_epoch)
        }
        _ => return,
    };
    let Some(id) = id.map(kacrab_protocol::KafkaString::as_str) else { return };
    let sender = Producer { id: producer_id, epoch };
    let is_new = sender.id == NO_PRODUCER_ID;
    let current = match reply {
        TxnReply::InitProducerId(Ok(init)) => {
            Producer { id: init.producer_id, epoch: init.producer_epoch }
        }
        // The request has aborted the open transaction, and its retry gets the next epoch.
        TxnReply::InitProducerId(Err(TxnError::ConcurrentTransactions)) if is_new => {
            let Ok(state) = broker.txn.describe(id) else { return };
            let ClientIdentity { user, client_id, address } = &*broker.api.identity(context);
            tracing::info!(transactional_id = %id, %user, client = %client_id, peer = %address, "a new producer takes over a transactional id whose transaction has not ended");
            Producer { id: state.producer_id, epoch: state.producer_epoch }
        }
        &TxnReply::EndTxn(Ok((id, epoch))) => Producer { id, epoch },
        TxnReply::InitProducerId(Err(error))
        | TxnReply::AddPartitions(Err(error))
        | TxnReply::EndTxn(Err(error)) => {
            return on_producer_rejected(broker, context, error.into(), id, sender);
        }
        _ => return,
    };
    let api = &mut broker.api;
    if !api.activity.on_epoch(id, current) || is_new {
        api.activity.on_owner(id, api.identity(context), is_new.then_some(current));
    }
}

pub(super) const fn is_stale_epoch(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch)
}

#[cold]
pub(super) fn on_producer_rejected(
    broker: &mut ApiBroker,
    context: &RequestContext,
    code: ErrorCode,
    transactional_id: &str,
    producer: Producer,
) {
    if !is_stale_epoch(code) {
        return log_rejection(
            broker,
            context,
            code,
            format_args!("transactional id {transactional_id}"),
        );
    }
    let identity = broker.api.identity(context);
    let reason = if broker.txn.describe(transactional_id).is_ok() {
        broker.api.activity.on_stale_epoch(
            broker.now.wall_ms,
            transactional_id,
            producer,
            identity.clone(),
        )
    } else {
        StaleEpoch::Unknown
    };
    let (message, successor) = match reason {
        StaleEpoch::FencedBy(successor) => (
            "rejected a fenced producer: a newer producer has its transactional id",
            Some(successor),
        ),
        StaleEpoch::TimedOut => {
            ("rejected a producer whose transaction exceeded its transaction.timeout.ms", None)
        }
        StaleEpoch::LateRequest => {
            ("rejected a late request from an earlier transaction of its producer", None)
        }
        StaleEpoch::Unknown => (
            "rejected a producer that was fenced or timed out; the coordinator at that time has logged which",
            None,
        ),
    };
    let ClientIdentity { user, client_id, address } = &*identity;
    tracing::info!(%transactional_id, %user, client = %client_id, peer = %address, successor, "{message}");
}

/// Logs an error unless clients retry it.
#[cold]
pub(super) fn log_rejection(
    broker: &ApiBroker,
    context: &RequestContext,
    code: ErrorCode,
    object: Arguments<'_>,
) {
    if !is_retriable(code) {
        let ClientIdentity { user, client_id, address } = &*broker.api.identity(context);
        tracing::info!(error = %code_name(code.code()), %user, client = %client_id, peer = %address, "rejected a request: {object}");
    }
}

/// Observes a Fetch that got OFFSET_OUT_OF_RANGE. Its consumer is about to skip ahead, which leaves no other trace.
#[cold]
pub(super) fn on_out_of_range(
    broker: &mut ApiBroker,
    context: &RequestContext,
    partition: PartitionId,
    offset: Offset,
) {
    let Some(log) = broker.partitions.get(&partition) else { return };
    let log_start = log.log_start();
    let start = LogStart { offset: log_start, last_deleted_record: log.last_deleted_record() };
    // Many tools ask for offset 0 to get the oldest records.
    if offset > 0 && start.unread_deletion(offset).is_some_and(UnreadDeletion::raises_alert) {
        let identity = broker.api.identity(context);
        let ClientIdentity { user, client_id, address } = &*identity;
        tracing::warn!(partition = %log.topic(), offset, log_start, %user, client = %client_id, peer = %address, "records were deleted before a consumer read them");
        broker.api.activity.on_skipped(
            broker.now.wall_ms,
            log.topic().topic.as_str(),
            offset..log_start,
            identity,
        );
    }
}
