//! The leader's choice of a preferred read replica for a consumer in another rack.
//!
//! A consumer returns to the leader if the follower fails or is unreachable, or cannot read an
//! object. If it returns at the offset at which it left, the leader serves it for a while. Otherwise
//! a lasting failure would send it back and forth without progress.

use super::evaluate::check_epoch;
use super::follower_state::Redirect;
use super::partition_state::{DelayedFetch, FetchPartitionStatus};
use crate::api::state::ApiBroker;
use crate::cluster::NodeId;
use crate::io::ConnId;
use crate::mark;
use crate::types::{IsolationLevel, PartitionId};

/// A consumer that returns later than this has only refreshed its choice, as clients do periodically.
const RETURN_MS_MAX: u64 = 60_000;
/// The leader serves a returned consumer for this multiple of the time that it has lost, but for at
/// least one lease.
const HOLD_FACTOR: u64 = 4;
const REDIRECTS_MAX: usize = 200_000;

/// Applies the rack of a consumer to its Fetch.
pub(super) fn apply_rack(
    broker: &mut ApiBroker,
    conn: ConnId,
    rack: &str,
    fetch: &mut DelayedFetch,
) {
    let Some(own) = broker.config.rack() else { return };
    if !broker.mode.is_in_bucket() {
        return;
    }
    if own == rack {
        fetch.may_follow = true;
    } else if broker.config.selects_replica_by_rack() {
        for part in fetch.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            part.preferred_replica = select(broker, rack, part, fetch.isolation)
                .filter(|(id, _)| may_redirect(broker, conn, *id, part))
                .map(|(_, follower)| follower);
        }
    }
}

/// Returns the follower in `rack` if it can serve the fetch offset.
fn select(
    broker: &ApiBroker,
    rack: &str,
    part: &FetchPartitionStatus,
    isolation: IsolationLevel,
) -> Option<(PartitionId, NodeId)> {
    let id = part.id.ok()?;
    let log = broker.partitions.get(&id)?;
    let follower = broker.placement().follower_in(id, rack)?;
    let is_valid = check_epoch(log, part.leader_epoch).is_ok()
        && (log.log_start()..=log.log_end()).contains(&part.offset);
    let is_located = || {
        broker
            .cluster
            .locations
            .locate_records(id, part.offset, log.fetch_bound(isolation), 0, &broker.store)
            .is_some()
    };
    (is_valid && is_located()).then_some((id, follower))
}

fn may_redirect(
    broker: &mut ApiBroker,
    conn: ConnId,
    id: PartitionId,
    part: &FetchPartitionStatus,
) -> bool {
    let now = broker.now.at;
    let redirects = &mut broker.api.followers.redirects;
    match redirects.get(&(conn, id)).copied() {
        Some(Redirect::Returned { until }) if now < until => false,
        Some(Redirect::Sent { at, offset })
            if offset == part.offset && now.ms_since(at) < RETURN_MS_MAX =>
        {
            mark!(FetchReturnedToLeader);
            let hold_ms = (HOLD_FACTOR * now.ms_since(at)).max(broker.config.verdict_lease_ms);
            let until = now.after_ms(hold_ms.min(RETURN_MS_MAX));
            redirects.insert((conn, id), Redirect::Returned { until });
            false
        }
        _ => {
            // Forgetting a consumer costs it at most one more attempt at the follower.
            if redirects.len() >= REDIRECTS_MAX {
                redirects.clear();
            }
            redirects.insert((conn, id), Redirect::Sent { at: now, offset: part.offset });
            true
        }
    }
}
