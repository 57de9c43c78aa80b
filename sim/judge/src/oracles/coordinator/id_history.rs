//! Splits the history by transactional id.

use verdict_collections::ChunkMap;

use super::HistoryIndex;
use super::request::{RequestEffect, TrackedRequest};
use super::state::{INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE, RequestParams, TxnReply};
use crate::history::{ClientId, Event, Exemption, PartitionNumber, TxnRequestKind};

/// The substitute for a response that proves nothing: NOT_COORDINATOR.
const UNKNOWN_OUTCOME: TxnReply = TxnReply { code: 16, pid: -1, epoch: -1 };

/// An event that affects a transactional id.
#[derive(Clone, Copy, Debug)]
pub(super) enum IdEvent {
    RequestSent(usize),
    ResponseReceived(usize),
    Settled(usize),
    Crashed,
    ClockJumped,
    Served,
    /// The harness changed the epoch of a producer id.
    EpochChanged(i64, i16),
}

/// The requests and events of one transactional id.
#[derive(Debug, Default)]
pub(super) struct IdHistory {
    pub(super) requests: Vec<TrackedRequest>,
    pub(super) steps: Vec<(u64, IdEvent)>,
}

/// An operator's markers for one producer and partition. Each affects only the batches that are in
/// flight when it arrives.
#[derive(Default)]
struct OperatorMarkers {
    unused: usize,
    /// The time of the first rejection that the last used marker explains.
    used_us: u64,
}

/// Returns the history of each transactional id.
pub(super) fn split_by_id(index: &HistoryIndex<'_>) -> ChunkMap<u32, IdHistory> {
    let mut histories: ChunkMap<u32, IdHistory> = ChunkMap::new();
    let mut positions: ChunkMap<u64, (u32, usize)> = ChunkMap::new();
    let mut marked = ChunkMap::<(i64, PartitionNumber), OperatorMarkers>::new();
    // The requests that each client sent on its current connection.
    let mut sent: ChunkMap<ClientId, (u64, Vec<(u32, usize)>)> = ChunkMap::new();
    for entry in index.intact {
        let at_us = entry.at_us;
        match &entry.event {
            &Event::TxnAsked { request, conn, id, pid, epoch, ref ask } => {
                let (current_conn, before) = sent.entry(entry.client).or_default();
                if *current_conn != conn && conn != 0 {
                    *current_conn = conn;
                    for (id, position) in core::mem::take(before) {
                        if let Some(id_history) = histories.get_mut(&id) {
                            id_history.requests[position].abandoned_us = at_us;
                        }
                    }
                }
                let id_history = histories.entry(id).or_default();
                let position = id_history.requests.len();
                positions.insert(request, (id, position));
                before.push((id, position));
                let params = RequestParams { kind: ask.clone(), pid, epoch };
                id_history.requests.push(TrackedRequest {
                    number: request,
                    params,
                    client: entry.client,
                    sent_us: at_us,
                    response: None,
                    stale_reply: None,
                    abandoned_us: u64::MAX,
                    lost: false,
                    is_exempt: false,
                });
                id_history.steps.push((at_us, IdEvent::RequestSent(position)));
            }
            &Event::TxnAnswered { request, code, pid, epoch, of_old } => {
                let Some(&(id, position)) = positions.get(&request) else { continue };
                let Some(id_history) = histories.get_mut(&id) else { continue };
                let request = &mut id_history.requests[position];
                let reply = TxnReply { code, pid, epoch };
                let is_stale = index
                    .exempts(Exemption::StaleLeader, of_old && !was_written(&request.params, code));
                let is_marked = may_be_invalidated_by_marker(request, code, at_us, &mut marked);
                let is_definite = !is_stale && !index.exempts(Exemption::OperatorMarker, is_marked);
                request.is_exempt = !is_definite;
                request.stale_reply = (is_stale && code == 0).then_some(reply);
                request.response = Some((at_us, if is_definite { reply } else { UNKNOWN_OUTCOME }));
                id_history.steps.push((at_us, IdEvent::ResponseReceived(position)));
            }
            &Event::TxnSettled { request, arrived } => {
                let Some(&(id, position)) = positions.get(&request) else { continue };
                let Some(id_history) = histories.get_mut(&id) else { continue };
                id_history.requests[position].lost = !arrived;
                id_history.steps.push((at_us, IdEvent::Settled(position)));
            }
            &Event::MarkerAsked { part, pid } => marked.entry((pid, part)).or_default().unused += 1,
            Event::Crashed => push_to_all(&mut histories, at_us, IdEvent::Crashed),
            Event::Served => push_to_all(&mut histories, at_us, IdEvent::Served),
            Event::ClockJumped => push_to_all(&mut histories, at_us, IdEvent::ClockJumped),
            &Event::EpochMoved { id, pid, epoch } => {
                let id_history = histories.entry(id).or_default();
                id_history.steps.push((at_us, IdEvent::EpochChanged(pid, epoch)));
            }
            _ => {}
        }
    }
    if !index.history.is_clustered() {
        histories.values_mut().for_each(|it| exempt_behind_failed_end(index, &mut it.requests));
    }
    histories
}

/// Discards the rejections that the marker of an unsuccessful EndTxn may have caused. That needs
/// shared syncs, which only a standalone broker has.
fn exempt_behind_failed_end(index: &HistoryIndex<'_>, requests: &mut [TrackedRequest]) {
    for position in 0..requests.len() {
        let batch = &requests[position];
        let Some((at_us, reply)) = batch.response else { continue };
        if reply.code != INVALID_PRODUCER_EPOCH || !batch.is_data() {
            continue;
        }
        let ends = requests.iter().filter(|end| {
            matches!(end.params.kind, TxnRequestKind::End { bumps: true, .. })
                && (end.params.pid, end.params.epoch) == (batch.params.pid, batch.params.epoch)
                && (batch.sent_us..=at_us).contains(&end.sent_us)
        });
        let has_failed = |end: &TrackedRequest| end.effect() == RequestEffect::Unknown;
        let is_exempt = ends.clone().next().is_some() && ends.into_iter().all(has_failed);
        if index.exempts(Exemption::PendingEnd, is_exempt) {
            requests[position].is_exempt = true;
            requests[position].response = Some((at_us, UNKNOWN_OUTCOME));
        }
    }
}

/// Adds a broker-wide event to the history of every id.
fn push_to_all(histories: &mut ChunkMap<u32, IdHistory>, at_us: u64, step: IdEvent) {
    histories.values_mut().for_each(|id_history| id_history.steps.push((at_us, step)));
}

/// Returns whether the response implies a successful log write. Such a response is valid even from
/// a replaced coordinator.
const fn was_written(params: &RequestParams, code: i16) -> bool {
    code == 0 && matches!(params.kind, TxnRequestKind::Init { .. })
}

/// Returns whether a batch may have been rejected because a marker arrived while it awaited
/// verification.
fn may_be_invalidated_by_marker(
    request: &TrackedRequest,
    code: i16,
    at_us: u64,
    marked: &mut ChunkMap<(i64, PartitionNumber), OperatorMarkers>,
) -> bool {
    let params = &request.params;
    let TxnRequestKind::Produce { part: Some(part), adds: false } = params.kind else {
        return false;
    };
    let Some(markers) = marked.get_mut(&(params.pid, part)) else { return false };
    if code != INVALID_TXN_STATE {
        return false;
    }
    if request.sent_us >= markers.used_us && markers.unused > 0 {
        markers.unused -= 1;
        markers.used_us = at_us;
    }
    request.sent_us < markers.used_us
}
