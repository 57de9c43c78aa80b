//! Tests of leader assignment as brokers join and leave.

use alloc::vec::Vec;

use proptest::prelude::*;

use super::balance::{Weights, load_to_tell, moves, shifted};
use super::conflicts::touched;
use super::entry::Entry;
use super::state::{News, State, Stretch};
use crate::cluster::{Contact, Life, NodeId};
use crate::meta::records::MetaRecord;
use crate::meta::topic_records;
use crate::types::{TopicId, TopicName};

fn topic(id: u128, partitions: i32) -> Entry {
    let name = TopicName::from(alloc::format!("t{id}").as_str());
    let records = topic_records(&name, TopicId(id), partitions, &[]);
    Entry::Records { proposal: 0, records }
}

fn member(id: NodeId) -> Entry {
    Entry::Join { member: Contact { id, host: "h".into(), port: 1, listeners: "".into() } }
}

fn apply(state: &mut State, writer: u64, entry: Entry) -> Vec<News> {
    state.apply(Life(writer), alloc::vec![entry]).unwrap()
}

fn leaders(state: &State) -> Vec<(NodeId, i32)> {
    let placed = state.partitions().values();
    placed.map(|placed| (placed.leader.unwrap_or(-1), placed.epoch)).collect()
}

#[test]
fn partitions_of_ended_broker_move_at_higher_epochs() {
    let mut state = State::default();
    for node in 1..=3 {
        apply(&mut state, 0, member(node));
    }
    apply(&mut state, 0, topic(7, 4));
    assert_eq!(leaders(&state), [(1, 0), (2, 0), (3, 0), (1, 0)]);
    let news = apply(&mut state, 2, Entry::End { life: Life(0), end: 5 });
    assert_eq!(leaders(&state), [(2, 1), (2, 0), (3, 0), (3, 1)]);
    assert_eq!(news.len(), 2);
    assert_eq!(apply(&mut state, 2, Entry::End { life: Life(0), end: 9 }), [], "once");
    let first = state.partitions().values().next().unwrap();
    assert_eq!(first.before, [Stretch { life: Life(0), epoch: 0, end: 5 }]);
}

#[test]
fn leaderless_partitions_go_to_the_next_broker_that_joins() {
    let mut state = State::default();
    apply(&mut state, 0, topic(7, 2));
    assert_eq!(leaders(&state), [(-1, -1); 2]);
    apply(&mut state, 0, member(4));
    assert_eq!(leaders(&state), [(4, 0); 2]);
    apply(&mut state, 1, Entry::End { life: Life(1), end: 3 });
    assert_eq!(leaders(&state), [(-1, 0); 2]);
    apply(&mut state, 0, member(4));
    assert_eq!(leaders(&state), [(4, 1); 2]);
}

#[test]
fn join_is_ignored_while_previous_incarnation_is_live() {
    let mut state = State::default();
    apply(&mut state, 0, member(1));
    apply(&mut state, 0, member(1));
    assert!(state.lives(Life(0)) && !state.lives(Life(1)));
}

#[test]
fn checkpoint_releases_journals_of_earlier_assigned_partitions() {
    let mut state = State::default();
    apply(&mut state, 0, member(1));
    apply(&mut state, 0, member(2));
    apply(&mut state, 0, topic(7, 2));
    apply(&mut state, 1, Entry::End { life: Life(0), end: 5 });
    let given = state.partitions().values().next().unwrap().since;
    for (through, needed) in [(given, true), (given + 1, false)] {
        assert!(state.unneeded().is_empty());
        apply(&mut state, 1, Entry::Rooted { through });
        let id = *state.partitions().keys().next().unwrap();
        assert_eq!(state.needs(Life(0), (id, 0)), needed);
    }
    assert_eq!(state.unneeded(), [(Life(0), 5)].into());
    apply(&mut state, 1, Entry::Swept { life: Life(0) });
    assert!(state.unneeded().is_empty());
}

#[test]
fn changes_conflict_only_within_the_same_topic() {
    let mut state = State::default();
    apply(&mut state, 0, topic(7, 2));
    let Entry::Records { records: one, .. } = topic(7, 1) else { unreachable!() };
    let Entry::Records { records: other, .. } = topic(8, 1) else { unreachable!() };
    let removal = [MetaRecord::RemoveTopic { id: TopicId(7) }.encode()];
    let [one, other, removal] = [&one[..], &other, &removal].map(|all| touched(&state, all));
    assert!(one.is_disjoint(&other) && !one.is_disjoint(&removal));
}

/// Runs handovers until no broker has any to make. Returns the load and the partition count of each
/// broker.
fn balanced(members: NodeId, rates: &[u64]) -> Vec<(u64, u64)> {
    let mut state = State::default();
    apply(&mut state, 0, member(1));
    apply(&mut state, 0, topic(7, i32::try_from(rates.len()).unwrap()));
    (2..=members).for_each(|node| drop(apply(&mut state, 0, member(node))));
    let weights = |state: &State, own| {
        let led =
            state.partitions().iter().zip(rates).filter(|((_, it), _)| it.leader == Some(own));
        Weights { rates: led.map(|((id, _), rate)| (*id, *rate)).collect(), load_min: 1_024 }
    };
    for _ in 0..20 {
        let before = state.next();
        for own in 1..=members {
            let (life, weights) = (state.members()[&own].life.0, weights(&state, own));
            if let Some(change) = load_to_tell(&state, own, &weights) {
                apply(&mut state, life, Entry::Load { node: own, change });
            }
            let to = moves(&state, own, &weights, true);
            for (node, change) in shifted(&state, own, &weights, &to) {
                apply(&mut state, life, Entry::Load { node, change });
            }
            if !to.is_empty() {
                apply(&mut state, life, Entry::Move { to, end: 1 });
            }
        }
        if state.next() == before {
            let of = |own| (weights(&state, own).rates.values().sum(), state.members()[&own].leads);
            return (1..=members).map(of).collect();
        }
    }
    panic!("balancing did not converge");
}

#[test]
fn idle_brokers_converge_to_equal_partition_counts() {
    for partitions in 0..12 {
        let leads = balanced(3, &[0; 12][..partitions]).into_iter().map(|(_, leads)| leads);
        assert!(leads.clone().max().unwrap() - leads.min().unwrap() <= 1, "{partitions}");
    }
}

#[test]
fn busy_partitions_balance_load_and_idle_partitions_balance_count() {
    let rates = [4_000, 1_000, 1_000, 1_000, 1_000, 0, 0, 0];
    assert_eq!(balanced(2, &rates), [(4_000, 4); 2]);
}

proptest! {
    #[test]
    fn balancing_converges_for_any_load(
        members in 1..6,
        rates in prop::collection::vec(prop_oneof![0..2_u64, 0..300_u64, 0..50_000_u64], 0..40),
    ) {
        let leads: u64 = balanced(members, &rates).iter().map(|(_, leads)| leads).sum();
        prop_assert_eq!(leads, rates.len() as u64);
    }
}

#[test]
fn at_least_one_broker_is_never_isolated() {
    let mut state = State::default();
    for node in [1, 2] {
        apply(&mut state, 0, member(node));
    }
    for life in [0, 1] {
        apply(&mut state, life, Entry::Aside { is_so: true });
    }
    assert_eq!([1, 2].map(|node| state.takes_partitions(node)), [false, true]);
    apply(&mut state, 0, Entry::End { life: Life(1), end: 0 });
    assert!(state.takes_partitions(1));
}
