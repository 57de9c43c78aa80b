//! Compares the map and the set with those of the standard library.

extern crate std;

use std::collections::{BTreeMap, BTreeSet};
use std::format;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Bound;
use std::vec::Vec;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use crate::chunks::Chunks;
use crate::{ChunkMap, ChunkSet, IndexedMap, IndirectSort};

/// Large, so that a few keys fill several chunks.
type Value = [u64; 20];

#[derive(Clone, Debug)]
enum Op {
    Insert(Vec<u8>),
    Increment(Vec<u8>),
    Remove(Vec<u8>),
    RetainAllBut(Vec<u8>),
    ExtractEvenFrom(u8),
    Pop { count: u8, is_first: bool },
    Split { at: u8, keeps_lower: bool },
}

fn keys() -> impl Strategy<Value = Vec<u8>> {
    let run = || (any::<u8>(), 0..100_usize).prop_map(|(from, count)| (from..=255).take(count));
    prop_oneof![
        prop::collection::vec(any::<u8>(), 0..100),
        run().prop_map(Iterator::collect),
        run().prop_map(|keys| keys.rev().collect()),
    ]
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        2 => keys().prop_map(Op::Insert),
        2 => keys().prop_map(Op::Increment),
        2 => keys().prop_map(Op::Remove),
        1 => any::<u8>().prop_map(Op::ExtractEvenFrom),
        1 => keys().prop_map(Op::RetainAllBut),
        1 => (0..40_u8, any::<bool>()).prop_map(|(count, is_first)| Op::Pop { count, is_first }),
        1 => any::<(u8, bool)>().prop_map(|(at, keeps_lower)| Op::Split { at, keeps_lower }),
    ]
}

/// Applies an operation to either kind of map, and returns the values that it yields.
macro_rules! apply {
    ($map:ident, $op:expr) => {{
        let mut results: Vec<Option<Value>> = Vec::new();
        match $op.clone() {
            Op::Insert(keys) => {
                results.extend(keys.iter().map(|&key| $map.insert(key, [key.into(); 20])))
            }
            Op::Increment(keys) => {
                keys.iter().for_each(|&key| $map.entry(key).or_default()[0] += 1)
            }
            Op::Remove(keys) => results.extend(keys.iter().map(|key| $map.remove(key))),
            Op::RetainAllBut(keys) => $map.retain(|key, value| {
                results.push(Some(*value));
                !keys.contains(key)
            }),
            Op::ExtractEvenFrom(from) => {
                let extracted = $map.extract_if(from.., |key, _| key % 2 == 0);
                results.extend(extracted.map(|(_, value)| Some(value)));
            }
            Op::Pop { count, is_first } => {
                for _ in 0..count {
                    let entry = if is_first { $map.pop_first() } else { $map.pop_last() };
                    results.push(entry.map(|(_, value)| value));
                }
            }
            Op::Split { at, keeps_lower } => {
                let mut other = $map.split_off(&at);
                if !keeps_lower {
                    core::mem::swap(&mut $map, &mut other);
                }
                results.extend(other.into_values().map(Some));
            }
        }
        results
    }};
}

/// Takes the items from the two ends in the order that the bits of `pattern` give.
fn from_both_ends<T>(mut items: impl DoubleEndedIterator<Item = T>, mut pattern: u8) -> Vec<T> {
    let next = || {
        pattern = pattern.rotate_left(1);
        if pattern & 1 == 0 { items.next() } else { items.next_back() }
    };
    core::iter::from_fn(next).collect()
}

fn bounds(key: u8) -> [Bound<u8>; 3] {
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded]
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

    #[test]
    fn map_behaves_like_a_btree_map(steps in prop::collection::vec((op(), any::<[u8; 3]>()), 1..20)) {
        let mut map = ChunkMap::<u8, Value>::new();
        let mut model = BTreeMap::<u8, Value>::new();
        for (op, [low, high, pattern]) in steps {
            assert_eq!(apply!(map, op), apply!(model, op));
            assert_eq!(map.len(), model.len());
            assert_eq!(map.get(&low), model.get(&low));
            assert_eq!(map.get_mut(&high), model.get_mut(&high));
            assert_eq!(map.first_key_value(), model.first_key_value());
            assert_eq!(map.last_key_value(), model.last_key_value());
            assert_eq!(from_both_ends(map.iter_mut(), pattern), from_both_ends(model.iter_mut(), pattern));
            assert!(map.clone().iter().eq(&model));
            if low < high {
                for range in bounds(low).map(|start| bounds(high).map(|end| (start, end))).concat() {
                    let expected = from_both_ends(model.range(range), pattern);
                    assert_eq!(from_both_ends(map.range(range), pattern), expected);
                }
            }
            let sizes = 1..=Chunks::<u8, Value>::CAPACITY;
            assert!(map.0.leading.iter().all(|chunk| sizes.contains(&chunk.len())));
        }
    }

    #[test]
    fn indirect_sort_is_stable(mut items in keys()) {
        let mut expected = items.clone();
        expected.sort_by_key(|item| item % 10);
        items.order_by_key(|item| item % 10);
        assert_eq!(items, expected);
    }

    #[test]
    fn set_operations_match_those_of_a_btree_set(one in keys(), other in keys()) {
        let [a, b] = [&one, &other].map(|keys| keys.iter().copied().collect::<ChunkSet<_>>());
        let [model_a, model_b] = [one, other].map(BTreeSet::from_iter);
        assert!(a.difference(&b).eq(model_a.difference(&model_b)));
        assert!(a.intersection(&b).eq(model_a.intersection(&model_b)));
        assert_eq!(a.is_subset(&b), model_a.is_subset(&model_b));
        assert_eq!(a.is_disjoint(&b), model_a.is_disjoint(&model_b));
        assert_eq!(a.cmp(&b), model_a.cmp(&model_b));
        assert_eq!(format!("{a:?}"), format!("{model_a:?}"));
    }
}

#[test]
fn equality_and_hash_do_not_depend_on_the_order_of_insertion() {
    let ascending: ChunkSet<u32> = (0..500).collect();
    let descending: ChunkSet<u32> = (0..500).rev().collect();
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    assert_eq!(ascending, descending);
    assert_eq!(hasher.hash_one(ascending), hasher.hash_one(descending));
}

#[test]
fn removals_in_either_direction_free_sparse_chunks() {
    let removed = || (0..10_000_u32).filter(|key| key % 50 != 0);
    for keys in [removed().collect::<Vec<_>>(), removed().rev().collect()] {
        let mut map: ChunkMap<u32, ()> = (0..10_000).map(|key| (key, ())).collect();
        for key in keys {
            map.remove(&key);
        }
        assert!(map.0.leading.len() <= map.len() / 16, "{} chunks", map.0.leading.len());
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), cases: 12, ..Config::default() })]

    #[test]
    fn cached_positions_never_change_a_lookup(keys in prop::collection::vec(0..100_u32, 0..200)) {
        let mut map = IndexedMap::<u32, Value>::default();
        let mut model = BTreeMap::new();
        // Multiples of 16 collide, and the second pass empties the map again.
        for key in keys.iter().chain(&keys).map(|key| key * 16) {
            let removed = model.remove(&key);
            prop_assert_eq!(map.remove(&key), removed);
            if removed.is_none() {
                model.insert(key, [key.into(); 20]);
                map.insert(key, [key.into(); 20]);
            }
            for key in (0..100).map(|key| key * 16) {
                prop_assert_eq!(map.get(&key), model.get(&key));
                prop_assert_eq!(map.get_mut(&key), model.get_mut(&key));
            }
        }
    }
}

#[test]
fn retain_some_visits_only_its_range() {
    for (from, count, kept_one_in) in
        [(0, 300, 999), (5, 100, 7), (190, 50, 999), (16, 32, 999), (250, 9, 2)]
    {
        let mut map: ChunkMap<usize, Value> = (0..200).map(|key| (key, [0; 20])).collect();
        map.retain_some(&from, count, |key, _| (key + 1) % kept_one_in == 0);
        let is_kept = |key: &usize| {
            !(from..from + count).contains(key) || (key + 1).is_multiple_of(kept_one_in)
        };
        assert!(map.keys().copied().eq((0..200).filter(is_kept)), "{from} {count}");
        assert!((0..200).all(|key| map.contains_key(&key) == is_kept(&key)), "{from} {count}");
        assert_eq!(map.last_key_value().map(|it| *it.0), (0..200).rfind(is_kept));
        assert_eq!(map.len(), (0..200).filter(is_kept).count());
    }
}
