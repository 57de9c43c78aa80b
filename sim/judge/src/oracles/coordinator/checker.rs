//! Replays the history of one transactional id while tracking all of its possible states.

use verdict_collections::{ChunkMap, ChunkSet};

use super::id_history::{IdEvent, IdHistory};
use super::report::UnexplainedResponse;
use super::request::{RequestEffect, TrackedRequest};
use super::state::{CoordinatorState, EXHAUSTED_EPOCH, TxnPhase, TxnReply, TxnVersionLevels};
use crate::history::{Exemption, TxnRequestKind};
use crate::oracles::{HistoryIndex, Report, Subject};

/// The maximum number of possible states to track.
const MAX_STATES: usize = 300;

/// The possible states of an id, each with the earliest possible start time of its transaction,
/// or of its last change if none is open. `None` while the states are unknown.
type PossibleStates = Option<ChunkMap<CoordinatorState, u64>>;

/// The linearizability checker for one transactional id.
pub(super) struct LinearizabilityChecker<'c> {
    index: &'c HistoryIndex<'c>,
    levels: TxnVersionLevels,
    /// Whether the coordinator runs in a cluster.
    is_clustered: bool,
    history: &'c IdHistory,
    states: PossibleStates,
    /// Requests that may still be applied.
    live: ChunkSet<usize>,
    /// Failed requests whose writes may reappear when the node restarts.
    dormant: ChunkSet<usize>,
    jumped_us: Option<u64>,
    /// The last clock jump before the node started serving. Transaction ages are derived from the
    /// wall clock only at startup.
    effective_jump_us: Option<u64>,
    /// The most recently sent request.
    newest: usize,
    /// When the states last became unknown.
    unknown_since_us: u64,
    timeout_us: u64,
}

impl<'c> LinearizabilityChecker<'c> {
    pub(super) fn new(
        index: &'c HistoryIndex<'c>,
        history: &'c IdHistory,
        levels: TxnVersionLevels,
        is_clustered: bool,
    ) -> Self {
        let timeout = |request: &TrackedRequest| match request.params.kind {
            TxnRequestKind::Init { timeout_ms } => u64::try_from(timeout_ms).ok(),
            _ => None,
        };
        let timeout_ms = history.requests.iter().filter_map(timeout).min();
        let unused = CoordinatorState::unknown().expired(index.first_epoch);
        Self {
            index,
            levels,
            is_clustered,
            history,
            states: Some(ChunkMap::from([(unused, 0)])),
            live: ChunkSet::new(),
            dormant: ChunkSet::new(),
            jumped_us: None,
            effective_jump_us: None,
            newest: 0,
            unknown_since_us: 0,
            // The broker's clock has millisecond resolution.
            timeout_us: timeout_ms.map_or(u64::MAX, |ms| (ms * 1_000).saturating_sub(1_000)),
        }
    }

    /// Returns a description of the first response that no possible state explains.
    pub(super) fn first_violation(mut self) -> Option<Report> {
        for &(at_us, step) in &self.history.steps {
            match step {
                IdEvent::RequestSent(position) => {
                    self.newest = position;
                    let request = &self.history.requests[position];
                    if request.effect() != RequestEffect::NoEffect
                        && (!request.is_data()
                            || request.adds_implicitly()
                            || request.effect() == RequestEffect::Decided)
                    {
                        self.live.insert(position);
                    }
                }
                IdEvent::ClockJumped => {
                    self.jumped_us = Some(at_us);
                    if self.is_clustered {
                        // Another broker may take over as coordinator and read its own clock.
                        self.effective_jump_us = self.jumped_us;
                    }
                }
                IdEvent::Served => self.effective_jump_us = self.jumped_us,
                IdEvent::EpochChanged(pid, epoch) => self.on_epoch_change(at_us, pid, epoch),
                IdEvent::Crashed => self.on_crash(at_us),
                IdEvent::Settled(position) => self.on_settled(at_us, position),
                IdEvent::ResponseReceived(position) => {
                    if let Some(what) = self.on_response(at_us, position) {
                        return Some(what);
                    }
                }
            }
        }
        None
    }

    fn on_response(&mut self, at_us: u64, position: usize) -> Option<Report> {
        let request = &self.history.requests[position];
        let (_, reply) = request.response?;
        self.expand_states(at_us);
        let succeeded = reply.code == 0;
        if let Some(known) = core::mem::take(&mut self.states) {
            self.index.count_judged(Subject::CoordinatorResponses, usize::from(!request.is_exempt));
            let before: Vec<CoordinatorState> = known.keys().take(3).cloned().collect();
            let fits = |(mut state, since): (CoordinatorState, u64)| match request.effect() {
                RequestEffect::Decided => state.applied.remove(&position).then_some((state, since)),
                RequestEffect::Unknown if succeeded && request.adds_implicitly() => {
                    state.after_accepting(&request.params).map(|state| (state, since))
                }
                RequestEffect::Unknown | RequestEffect::NoEffect => Some((state, since)),
            };
            let after = earliest(known.into_iter().filter_map(fits));
            if after.is_empty() {
                let states = before;
                let history = self.history;
                let levels = self.levels;
                return Some(
                    UnexplainedResponse { history, request, at_us, reply, states, levels }.report(),
                );
            }
            self.states = Some(after);
        } else if succeeded && matches!(request.params.kind, TxnRequestKind::Init { .. }) {
            self.resume_tracking(position, reply);
        }
        if succeeded || request.effect() != RequestEffect::Unknown {
            self.live.remove(&position);
        } else if !request.is_data() {
            self.forget(&ChunkSet::from([position]));
            self.dormant.insert(position);
        }
        if succeeded && !request.is_data() {
            self.retire_abandoned(request.sent_us);
        }
        None
    }

    /// Resumes tracking from a successful InitProducerId while the states are unknown.
    fn resume_tracking(&mut self, position: usize, reply: TxnReply) {
        // The response does not say whether a transaction was kept.
        if position != self.newest
            || self.history.requests[position].params.keeps_transaction()
            || self.history.requests[position].sent_us < self.unknown_since_us
        {
            return;
        }
        let mut others = self.live.iter().filter(|&&other| other != position);
        if others.any(|&other| self.history.requests[other].effect() == RequestEffect::Decided) {
            return;
        }
        // A concurrent request may have been applied later, although its response arrived first.
        let sent_us = self.history.requests[position].sent_us;
        let is_concurrent = |other: &TrackedRequest| {
            other.effect() == RequestEffect::Decided
                && other.response.is_some_and(|(at_us, _)| at_us > sent_us)
        };
        if self.history.requests[..position].iter().any(is_concurrent) {
            return;
        }
        let params = &self.history.requests[position].params;
        // A request without a producer id does not show which exhausted one a new id has replaced.
        let may_be_rotation = params.pid < 0 && reply.epoch == 0;
        let exhausted = self.history.requests.iter().map(|it| &it.params);
        let exhausted = exhausted.filter(|it| may_be_rotation && it.epoch == EXHAUSTED_EPOCH);
        let states = exhausted.map(|it| it.pid).chain([params.pid]).map(|previous_pid| {
            (
                CoordinatorState::initialized(reply.pid, reply.epoch, previous_pid, params.epoch),
                sent_us,
            )
        });
        self.states = Some(states.collect());
    }

    /// Extends the states with every transition that may have happened by `at_us`.
    fn expand_states(&mut self, at_us: u64) {
        if let Some(known) = core::mem::take(&mut self.states) {
            self.states = self.reachable_states(at_us, known);
            if self.index.exempts(Exemption::TooManyStates, self.states.is_none()) {
                self.unknown_since_us = at_us;
            }
        }
    }

    /// Applies an epoch change that the harness made while no transaction was open.
    fn on_epoch_change(&mut self, at_us: u64, pid: i64, epoch: i16) {
        self.expand_states(at_us);
        let Some(known) = core::mem::take(&mut self.states) else { return };
        let moved = known.into_iter().filter_map(|(state, since)| {
            let state = state.with_epoch(pid, epoch)?;
            Some((state, since))
        });
        let moved = earliest(moved);
        // The tracked states may be incomplete, so a mismatch makes them unknown instead of being a
        // violation.
        if self.index.exempts(Exemption::EditedEpoch, moved.is_empty()) {
            self.unknown_since_us = at_us;
        } else {
            self.states = Some(moved);
        }
    }

    /// Handles a crash: writes that were reported as failed may reappear after the restart.
    fn on_crash(&mut self, at_us: u64) {
        let dormant = core::mem::take(&mut self.dormant);
        if dormant.is_empty() {
            return;
        }
        self.expand_states(at_us);
        let Some(known) = &mut self.states else { return };
        for position in dormant {
            let request = &self.history.requests[position];
            let reappeared = known.iter().flat_map(|(state, &since)| {
                let outcomes = state.outcomes(&request.params, false, self.levels).into_iter();
                let since = since.min(request.sent_us);
                outcomes.map(move |(after, _)| (after.unwrap_or_else(|| state.clone()), since))
            });
            for (state, since) in reappeared.collect::<Vec<_>>() {
                let earliest = known.entry(state).or_insert(since);
                *earliest = since.min(*earliest);
            }
        }
    }

    /// Handles a request that can no longer take effect.
    fn on_settled(&mut self, at_us: u64, position: usize) {
        let request = &self.history.requests[position];
        if request.effect() == RequestEffect::Unknown && self.live.contains(&position) {
            self.expand_states(at_us);
            self.forget(&ChunkSet::from([position]));
        }
    }

    /// Removes these requests from the live set.
    fn forget(&mut self, over: &ChunkSet<usize>) {
        self.live.retain(|position| !over.contains(position));
        let inits =
            over.iter().filter(|&&position| self.history.requests[position].is_bare_init()).count();
        if let Some(known) = &mut self.states
            && inits > 0
        {
            let less = |(mut state, since): (CoordinatorState, u64)| {
                state.inits_applied = state.inits_applied.saturating_sub(inits);
                (state, since)
            };
            *known = earliest(core::mem::take(known).into_iter().map(less));
        }
    }

    /// Handles the success of a request sent at the given time. Requests that were abandoned by
    /// then and cannot arrive late were either applied earlier or never will be.
    fn retire_abandoned(&mut self, sent_us: u64) {
        let requests = &self.history.requests;
        let known = self.states.iter().flat_map(ChunkMap::keys);
        let oldest = known.map(|state| (state.pid, state.epoch)).min();
        let newest_pid = self.states.iter().flat_map(ChunkMap::keys).map(|state| state.pid).max();
        let is_over = |request: &TrackedRequest| {
            // The request's epoch has been fenced.
            let fenced = oldest.is_some_and(|(pid, epoch)| {
                request.params.pid == pid && newest_pid == Some(pid) && request.params.epoch < epoch
            });
            match request.response {
                Some((at_us, _)) => request.effect() == RequestEffect::Unknown && at_us <= sent_us,
                None if fenced && request.is_data() => true,
                None => !request.is_protected() && request.abandoned_us <= sent_us,
            }
        };
        let over =
            self.live.iter().copied().filter(|&position| is_over(&requests[position])).collect();
        self.forget(&over);
    }

    /// Returns all states that are reachable by `now_us`, or `None` if there are too many.
    fn reachable_states(
        &self,
        now_us: u64,
        known: ChunkMap<CoordinatorState, u64>,
    ) -> PossibleStates {
        let mut all = known.clone();
        let mut todo: Vec<(CoordinatorState, u64)> = known.into_iter().collect();
        while let Some((state, since)) = todo.pop() {
            for (next, since) in self.successors(now_us, &state, since) {
                let better = all.get(&next).is_none_or(|&known| since < known);
                if better {
                    all.insert(next.clone(), since);
                    todo.push((next, since));
                }
            }
            if all.len() > MAX_STATES {
                return None;
            }
        }
        Some(all)
    }

    fn successors(
        &self,
        now_us: u64,
        state: &CoordinatorState,
        since: u64,
    ) -> Vec<(CoordinatorState, u64)> {
        let mut next: Vec<(CoordinatorState, u64)> = Vec::new();
        next.extend(state.completed().map(|state| (state, since)));
        let overdue = state.phase == TxnPhase::Ongoing && self.is_due(now_us, since);
        if overdue {
            next.extend(state.fenced(self.levels).into_iter().map(|state| (state, since)));
        }
        let is_idle = matches!(state.phase, TxnPhase::Empty | TxnPhase::Complete(_));
        let may_expire = is_idle && self.index.id_may_have_expired(since, now_us);
        if may_expire {
            next.push((state.expired(self.index.first_epoch), since));
        }
        for &position in &self.live {
            let request = &self.history.requests[position];
            let began = |after: &CoordinatorState| {
                let is_changed = after.phase != state.phase || after.epoch != state.epoch;
                if is_changed { request.sent_us } else { since }
            };
            if request.adds_implicitly() {
                next.extend(state.opened_for(&request.params).map(|after| {
                    let since = began(&after);
                    (after, since)
                }));
            }
            let after = match request.effect() {
                RequestEffect::Decided => self.decided(state, position, overdue || may_expire),
                RequestEffect::Unknown if !request.is_data() => self.maybe_applied(state, position),
                _ => Vec::new(),
            };
            next.extend(after.into_iter().map(|after| {
                let since = began(&after);
                (after, since)
            }));
        }
        next
    }

    fn is_due(&self, now_us: u64, since: u64) -> bool {
        if self.timeout_us == u64::MAX {
            return false;
        }
        now_us >= since + self.timeout_us
            || self.index.exempts(Exemption::ClockJump, self.effective_jump_us >= Some(since))
    }

    /// Returns the states after a request whose response is known.
    fn decided(
        &self,
        state: &CoordinatorState,
        position: usize,
        overdue: bool,
    ) -> Vec<CoordinatorState> {
        let request = &self.history.requests[position];
        let Some((_, observed)) = request.response.filter(|_| !state.applied.contains(&position))
        else {
            return Vec::new();
        };
        let others = || {
            self.live.iter().any(|&other| other != position && self.may_be_pending(state, other))
        };
        let pending = matches!(state.phase, TxnPhase::Prepared(_)) || overdue || others();
        let mut outcomes = state.outcomes(&request.params, pending, self.levels);
        if self.is_clustered && pending && request.is_data() {
            outcomes.push(CoordinatorState::unconfirmed());
        }
        let fits = outcomes
            .into_iter()
            .filter_map(|(after, reply)| state.match_response(after, reply, observed));
        fits.map(|mut after| {
            after.applied.insert(position);
            after
        })
        .collect()
    }

    /// Returns whether a request's transition may be in progress in a state.
    fn may_be_pending(&self, state: &CoordinatorState, position: usize) -> bool {
        let request = &self.history.requests[position];
        let counts = !request.is_data() || request.adds_implicitly();
        let init = matches!(request.params.kind, TxnRequestKind::Init { .. });
        counts && !state.applied.contains(&position) && (init || state.is_current(&request.params))
    }

    /// Returns the states after a request whose outcome is unknown.
    fn maybe_applied(&self, state: &CoordinatorState, position: usize) -> Vec<CoordinatorState> {
        let request = &self.history.requests[position];
        let bare = request.is_bare_init();
        let open = |&&other: &&usize| {
            let other = &self.history.requests[other];
            other.is_bare_init() && other.effect() == RequestEffect::Unknown
        };
        if bare && state.inits_applied >= self.live.iter().filter(open).count() {
            return Vec::new();
        }
        let outcomes = state.outcomes(&request.params, false, self.levels).into_iter();
        let matches_response =
            |(after, reply): (Option<CoordinatorState>, TxnReply)| match request.stale_reply {
                Some(observed) => state.match_response(after, reply, observed),
                None => after,
            };
        let changed = outcomes.filter_map(matches_response).filter(|after| after != state);
        changed
            .map(|mut after| {
                after.inits_applied += usize::from(bare);
                after
            })
            .collect()
    }
}

/// Merges equal states, keeping the earliest start time of each.
fn earliest(
    states: impl Iterator<Item = (CoordinatorState, u64)>,
) -> ChunkMap<CoordinatorState, u64> {
    let mut all = ChunkMap::new();
    for (state, since) in states {
        let known = all.entry(state).or_insert(since);
        *known = since.min(*known);
    }
    all
}
