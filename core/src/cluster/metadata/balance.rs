//! Chooses the partitions that a broker hands over. All brokers compute the same target shares from
//! the metadata, and each gives away its own surplus.
//!
//! 1. A partition that an operator has assigned moves to the first of its brokers that is live, and
//!    stays there.
//! 2. Busy partitions move until the brokers have about the same load.
//! 3. Idle partitions move until the brokers lead the same number of partitions. Rules 2 and 3 move
//!    different partitions, so neither undoes the other. If the cluster's load is negligible, all
//!    partitions count as idle.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use super::state::{Joined, State};
use crate::cluster::NodeId;
use crate::mark;
use crate::types::PartitionId;

/// A difference of at most the value divided by this is tolerated, because every move delays
/// clients.
const TOLERATED_PART: u64 = 4;
/// The additional tolerated difference in partition count between two brokers.
const TOLERATED_PARTITIONS: u64 = 4;
/// A partition is idle if its load is at most [`Weights::load_min`] divided by this value.
const IDLE_PART: u64 = 1_024;

/// The load measurements that are local to a broker, in bytes per second.
#[derive(Clone, Debug)]
pub(crate) struct Weights {
    /// The load of each partition that the broker has led long enough to measure.
    pub(crate) rates: BTreeMap<PartitionId, u64>,
    /// The total cluster load below which load is considered negligible.
    pub(crate) load_min: u64,
}

type Moves = Vec<(PartitionId, NodeId)>;

/// Returns the difference between a broker's measured load and its load in the metadata, if it is
/// significant.
pub(crate) fn load_to_tell(state: &State, own: NodeId, weights: &Weights) -> Option<i64> {
    let (told, load) = (state.members().get(&own)?.load, weights.rates.values().sum::<u64>());
    let matters = told.abs_diff(load) > told.max(weights.load_min) / TOLERATED_PART;
    (matters && state.members().len() > 1).then(|| load.cast_signed() - told.cast_signed())
}

/// Returns the change in each broker's load that `moves` cause.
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

/// Returns the partitions that a broker should hand over, with their new leaders. With `is_exact`,
/// no surplus in partition count is tolerated.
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
            // Moving a partition that is somewhat too large still reduces the imbalance.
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
    // Interleave the recipients, so that each gets a share of every topic.
    let in_turn = |(to, count): (NodeId, u64)| (0..count).map(move |at| ((at << 32) / count, to));
    let mut takers: Vec<_> = gifts.into_iter().flat_map(in_turn).collect();
    takers.sort_unstable();
    takers.truncate(free.len());
    let chosen = (1..=takers.len()).map(|at| free[at * free.len() / takers.len() - 1]);
    chosen.zip(takers.iter().map(|(_, to)| *to)).collect()
}

/// Returns the amount that `own` should transfer to each other broker so that all amounts differ by
/// at most one.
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
    // The brokers with the largest amounts keep the remainder.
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
