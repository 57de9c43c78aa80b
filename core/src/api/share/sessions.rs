//! Share sessions, which remember the partitions that a member fetches from this broker.

use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use verdict_collections::ChunkSet;

use super::api_state::{SessionKey, ShareSession};
use super::leader;
use crate::api::context::RequestContext;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::group::ShareHeartbeat;
use crate::io::ConnId;
use crate::mark;
use crate::share::ShareKey;
use crate::types::PartitionId;

/// The session epoch that opens a session, and the one that closes it.
pub(super) const OPEN: i32 = 0;
pub(super) const CLOSE: i32 = -1;

/// The maximum number of partitions in a session, including those that do not exist.
pub(super) const PARTITIONS_MAX: usize = 100_000;
/// The number of partitions up to which a session counts as part of its connection.
pub(super) const SMALL_SESSION_PARTITIONS: usize = 128;
const PARTITION_BYTES: usize = 64;
/// `verdict.inflight.bytes` with a memory limit of 256 MiB.
const SMALL_BROKER_BYTES: u64 = 16 << 20;

impl SessionKey {
    pub(super) fn new(
        group: Option<&KafkaString>,
        member: Option<&KafkaString>,
    ) -> Result<Self, ErrorCode> {
        let group = group.ok_or(ErrorCode::InvalidRequest)?;
        let member = member.ok_or(ErrorCode::InvalidRequest)?;
        if !ShareHeartbeat::is_member_id(member.as_str()) {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(Self { group: group.as_str().into(), member: member.as_str().into() })
    }

    pub(super) fn share_key(&self, partition: PartitionId) -> ShareKey {
        ShareKey { group: self.group.clone(), partition }
    }
}

/// Opens a session, or checks the epoch of a request in an open one.
pub(super) fn advance(
    broker: &mut ApiBroker,
    context: &RequestContext,
    key: &SessionKey,
    epoch: i32,
) -> Result<(), ErrorCode> {
    let sessions = &mut broker.api.share.sessions;
    if epoch != OPEN {
        let session = sessions.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != CLOSE && epoch != session.epoch {
            mark!(ShareSessionEpochRejected);
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        session.request = context.id;
        return Ok(());
    }
    if !sessions.contains_key(key)
        && sessions.len() >= broker.config.group_share_max_share_sessions.unsigned_abs() as usize
    {
        return Err(ErrorCode::ShareSessionLimitReached);
    }
    let session = ShareSession {
        conn: context.conn,
        epoch: 1,
        request: context.id,
        partitions: ChunkSet::new(),
    };
    let Some(replaced) = sessions.insert(key.clone(), session) else { return Ok(()) };
    for partition in replaced.partitions {
        mark!(ShareSessionReplaced);
        forget(broker, key, partition);
    }
    Ok(())
}

/// Returns whether a session that has grown to this many partitions takes the large ones above their limit.
pub(super) fn exceeds_memory(broker: &ApiBroker, partitions: usize) -> bool {
    if partitions <= SMALL_SESSION_PARTITIONS {
        return false;
    }
    let sizes = broker.api.share.sessions.values().map(|session| session.partitions.len());
    let total: usize = sizes.filter(|size| *size > SMALL_SESSION_PARTITIONS).sum();
    // A small broker has less to spare, because its fixed needs take a larger part.
    let unit = broker.config.verdict_inflight_bytes;
    let above_small = unit.saturating_sub(SMALL_BROKER_BYTES);
    (total * PARTITION_BYTES) as u64
        > unit.saturating_mul(2).saturating_add(above_small.saturating_mul(3))
}

/// Handles the removal of a partition from a session. The member keeps the records that it has acquired.
pub(super) fn forget(broker: &mut ApiBroker, key: &SessionKey, partition: PartitionId) {
    if let Some(id) = broker.api.share.partition_id(&key.share_key(partition)) {
        leader::detach(broker, id, &key.member);
    }
}

/// Ends a session and releases the records of its member.
pub(super) fn close(broker: &mut ApiBroker, key: &SessionKey) {
    let share = &mut broker.api.share;
    share.sessions.remove(key);
    // The member may also hold records of partitions that it has removed from the session.
    let of_group: Vec<_> =
        share.partition_ids.values().filter_map(|groups| groups.get(&key.group).copied()).collect();
    for id in of_group {
        let released = leader::release(broker, id, |holder, _| *holder == key.member);
        if released > 0 {
            mark!(ShareSessionReleased);
        }
        leader::detach(broker, id, &key.member);
    }
}

pub(in crate::api) fn disconnected(broker: &mut ApiBroker, conn: ConnId) {
    let of_connection =
        broker.api.share.sessions.iter().filter(|(_, session)| session.conn == conn);
    for key in of_connection.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
        close(broker, &key);
    }
}
