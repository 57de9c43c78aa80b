//! Which partitions a member hands to others. All members work out the same shares from the metadata, and
//! each gives what it has too much of.
//!
//! 1. A partition that an operator has assigned goes to the first of its nodes that is there, and stays.
//! 2. Busy partitions move until members have about the same load.
//! 3. Idle ones move until they lead as many. So neither rule undoes what the other did. Where there is
//!    no load to speak of, all are idle.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::state::{Joined, State};
use crate::cluster::NodeId;
use crate::mark;
use crate::types::PartitionId;

/// What differs by no more than this part is left as it is: each move makes clients wait.
const TOLERATED_PART: u64 = 4;
/// Partitions that a member may lead more than another, besides that.
const TOLERATED_PARTITIONS: u64 = 4;
/// A partition with less than this part of [`Weights::load_min`] is idle.
const IDLE_PART: u64 = 1_024;

/// What only a member itself knows. Loads are in bytes a second.
#[derive(Clone, Debug)]
pub(crate) struct Weights {
    /// Of the partitions that it has led long enough to tell.
    pub(crate) rates: BTreeMap<PartitionId, u64>,
    /// Less is no load to speak of, for a whole cluster.
    pub(crate) load_min: u64,
}

type Moves = Vec<(PartitionId, NodeId)>;

/// By how much a member's load is another than the metadata say, if that matters.
pub(crate) fn load_to_tell(state: &State, own: NodeId, weights: &Weights) -> Option<i64> {
    let (told, load) = (state.members().get(&own)?.load, weights.rates.values().sum::<u64>());
    let matters = told.abs_diff(load) > told.max(weights.load_min) / TOLERATED_PART;
    (matters && state.members().len() > 1).then(|| load.cast_signed() - told.cast_signed())
}

/// How moves change the load of each member.
pub(crate) fn shifted(
    state: &State,
    own: NodeId,
    weights: &Weights,
    moves: &Moves,
) -> BTreeMap<NodeId, i64> {
    let mut changes = BTreeMap::new();
    if has_load(state, weights) {
        for (id, to) in moves {
            let rate = weights.rates.get(id).map_or(0, |rate| rate.cast_signed());
            *changes.entry(own).or_default() -= rate;
            *changes.entry(*to).or_default() += rate;
        }
    }
    changes
}

fn has_load(state: &State, weights: &Weights) -> bool {
    state.members().values().map(|joined| joined.load).sum::<u64>() >= weights.load_min
}

/// What a member is to hand over, and to whom. With `is_exact` no partition too many is tolerated.
pub(crate) fn moves(state: &State, own: NodeId, weights: &Weights, is_exact: bool) -> Moves {
    let (mut moves, mut free) = (Vec::new(), Vec::new());
    for (id, placed) in state.partitions().iter().filter(|(_, it)| it.leader == Some(own)) {
        match state.home(placed) {
            Some(home) => moves.extend((home != own).then_some((*id, home))),
            None => free.push(*id),
        }
    }
    if !state.takes_partitions(own) {
        let takers = state.members().keys().copied().filter(|node| state.takes_partitions(*node));
        moves.extend(free.drain(..).zip(takers.cycle()));
    }
    if moves.is_empty() && has_load(state, weights) {
        let weighed = free.iter().filter_map(|id| Some((*weights.rates.get(id)?, *id)));
        let (busy, idle): (Vec<_>, Vec<_>) =
            weighed.partition(|(rate, _)| *rate > weights.load_min / IDLE_PART);
        moves = by_load(state, own, busy);
        free = idle.into_iter().map(|(_, id)| id).collect();
    }
    if moves.is_empty() { by_count(state, own, &free, is_exact) } else { moves }
}

fn by_load(state: &State, own: NodeId, mut busy: Vec<(u64, PartitionId)>) -> Moves {
    busy.sort_unstable_by_key(|one| Reverse(*one));
    let mut moves = Vec::new();
    for (to, mut left) in gifts(state, own, |joined| joined.load, |load| load / TOLERATED_PART) {
        busy.retain(|(rate, id)| {
            // One that is somewhat too large still leaves both nearer to each other.
            let goes = *rate <= left + left / 2;
            if goes {
                mark!(MovedByLoad);
                left = left.saturating_sub(*rate);
                moves.push((*id, to));
            }
            !goes
        });
    }
    moves
}

fn by_count(state: &State, own: NodeId, free: &[PartitionId], is_exact: bool) -> Moves {
    let tolerated =
        |leads| if is_exact { 0 } else { leads / TOLERATED_PART + TOLERATED_PARTITIONS };
    let gifts = gifts(state, own, |joined| joined.leads, tolerated);
    // Each taker gets some of every topic.
    let in_turn = |(to, count): (NodeId, u64)| (0..count).map(move |at| ((at << 32) / count, to));
    let mut takers: Vec<_> = gifts.into_iter().flat_map(in_turn).collect();
    takers.sort_unstable();
    takers.truncate(free.len());
    let chosen = (1..=takers.len()).map(|at| free[at * free.len() / takers.len() - 1]);
    chosen.zip(takers.iter().map(|(_, to)| *to)).collect()
}

/// How much a member gives to whom, so that all have the same, give or take one.
fn gifts(
    state: &State,
    own: NodeId,
    amount: impl Fn(&Joined) -> u64,
    tolerated: impl Fn(u64) -> u64,
) -> Vec<(NodeId, u64)> {
    let members = state.members().iter().filter(|(_, joined)| !joined.is_aside);
    let mut all: Vec<(u64, NodeId)> = members.map(|(node, it)| (amount(it), *node)).collect();
    all.sort_unstable_by_key(|(has, node)| (Reverse(*has), *node));
    let (total, count) = (all.iter().map(|(has, _)| has).sum::<u64>(), all.len() as u64);
    // Who has most keeps the odd ones.
    let share = |rank: u64| total / count + u64::from(rank < total % count);
    let lacks = |(rank, &(has, node))| (node, has, share(rank).saturating_sub(has));
    let mut takers: Vec<(NodeId, u64, u64)> = (0..).zip(&all).map(lacks).collect();
    let mut gifts = Vec::new();
    for (rank, &(has, node)) in (0..).zip(&all) {
        let mut surplus = has.saturating_sub(share(rank));
        for (to, of_taker, lack) in takers.iter_mut().rev() {
            let gift = surplus.min(*lack);
            (surplus, *lack) = (surplus - gift, *lack - gift);
            if node == own && gift > 0 && has - *of_taker > tolerated(has) {
                gifts.push((*to, gift));
            }
        }
    }
    gifts
}
