use alloc::vec::Vec;

use proptest::prelude::*;

use super::RequestClass::{Application, Broker, Fetch, Markers, Produce, Tool};
use super::*;
use crate::config::BrokerConfig;

/// Produce has 1,200 bytes of input, and every other class 200. The reserves of clients are 300 bytes,
/// and 5,400 are shared.
fn memory() -> RequestMemory {
    let config = BrokerConfig { verdict_inflight_bytes: 1_200, ..BrokerConfig::default() };
    RequestMemory::new(Budgets::new(&config))
}

const fn id(conn: u64, class: RequestClass) -> ChargeId {
    ChargeId { conn: ConnId(conn), number: 1, class }
}

const fn work(work_bytes: usize) -> Demand {
    Demand { work_bytes, needs_room: false, waits_for_clients: false }
}

const ROOM: Demand = Demand { needs_room: true, ..work(0) };

/// Returns the connections of the requests that are admitted now.
fn admit(memory: &mut RequestMemory, node: NodeMemory) -> Vec<u64> {
    core::iter::from_fn(|| memory.admit(node)).map(|it| it.id.conn.0).collect()
}

fn submit(memory: &mut RequestMemory, id: ChargeId, demand: Demand) -> bool {
    memory.enqueue(id, demand);
    admit(memory, NodeMemory::default()) == [id.conn.0]
}

#[test]
fn only_the_largest_frame_exceeds_the_input() {
    let mut memory = memory();
    assert!(memory.request_input(id(1, Produce), 5_000));
    assert!(memory.request_input(id(2, Produce), 1_200));
    assert!(!memory.request_input(id(3, Produce), 1));
    assert!(memory.request_input(id(1, Produce), 9_000), "the largest can finish");
    memory.release(id(1, Produce));
    assert_eq!(memory.grant_input(Produce), Some(id(3, Produce)));
}

#[test]
fn partial_frame_grows_before_a_new_one_starts() {
    let mut memory = memory();
    for (conn, bytes) in [(1, 5_000), (2, 600), (3, 600)] {
        assert!(memory.request_input(id(conn, Produce), bytes));
    }
    assert!(!memory.request_input(id(4, Produce), 600));
    assert!(!memory.request_input(id(3, Produce), 1_200));
    memory.release(id(2, Produce));
    assert_eq!([(); 2].map(|()| memory.grant_input(Produce)), [Some(id(3, Produce)), None]);
}

#[test]
fn queued_request_holds_no_work() {
    let mut memory = memory();
    memory.on_response(id(1, Fetch), 1_200);
    assert!(!submit(&mut memory, id(2, Fetch), Demand { work_bytes: 5_000, ..ROOM }));
    assert!(submit(&mut memory, id(3, Produce), work(5_000)));
}

#[test]
fn request_returns_its_input_when_the_node_takes_it() {
    let mut memory = memory();
    assert!(memory.request_input(id(1, Markers), 900) && memory.request_input(id(2, Markers), 200));
    assert!(!memory.request_input(id(3, Markers), 200));
    assert!(submit(&mut memory, id(1, Markers), work(2_000)));
    assert_eq!(memory.grant_input(Markers), Some(id(3, Markers)));
}

#[test]
fn every_class_has_its_reserve_while_the_shared_work_is_full() {
    let mut memory = memory();
    assert!(submit(&mut memory, id(1, Produce), work(5_700)));
    for (conn, class) in (2..).zip([Fetch, Application, Tool, Markers, Broker]) {
        assert!(submit(&mut memory, id(conn, class), work(300)), "{class:?}");
    }
    assert!(!submit(&mut memory, id(9, Tool), work(1)));
}

#[test]
fn class_takes_no_more_work_once_it_has_half_of_the_shared() {
    let mut memory = memory();
    assert!(submit(&mut memory, id(1, Produce), work(3_100)));
    assert!(!submit(&mut memory, id(2, Produce), work(100)));
    assert!(submit(&mut memory, id(3, Tool), work(2_000)));
}

#[test]
fn later_requests_leave_the_shared_work_to_a_large_one() {
    let mut memory = memory();
    assert!(submit(&mut memory, id(1, Produce), work(2_000)));
    assert!(!submit(&mut memory, id(2, Tool), work(5_000)));
    assert!(!submit(&mut memory, id(3, Application), work(1_000)));
    assert!(submit(&mut memory, id(4, Broker), work(1_000)), "a Produce may wait for it");
    memory.release(id(4, Broker));
    memory.on_response(id(1, Produce), 0);
    assert_eq!(admit(&mut memory, NodeMemory::default()), [2, 3]);
}

#[test]
fn fetch_state_gives_way_only_to_shared_work() {
    let mut memory = memory();
    let node = NodeMemory { fetch_state: 5_000, ..NodeMemory::default() };
    let excess = [(1, 300), (2, 1_000)].map(|(conn, bytes)| {
        memory.enqueue(id(conn, Produce), work(bytes));
        memory.admit(node).unwrap().fetch_state_excess
    });
    assert_eq!(excess, [0, 600]);
}

#[test]
fn requests_wait_in_order_until_a_response_is_sent() {
    let mut memory = memory();
    memory.on_response(id(9, Tool), 600);
    (1..=3).for_each(|conn| assert!(!submit(&mut memory, id(conn, Tool), ROOM)));
    assert!(submit(&mut memory, id(4, Application), ROOM));
    memory.release(id(1, Tool));
    memory.release(id(9, Tool));
    assert_eq!(admit(&mut memory, NodeMemory::default()), [2, 3]);
}

#[test]
fn replaying_consumers_leave_room_to_a_live_one() {
    let mut memory = memory();
    memory.on_waiting(id(1, Fetch), true);
    (1..=2).for_each(|conn| memory.enqueue(id(conn, Fetch), ROOM));
    assert_eq!(admit(&mut memory, NodeMemory { reads: 900, ..NodeMemory::default() }), [2]);
    assert_eq!(admit(&mut memory, NodeMemory { reads: 899, ..NodeMemory::default() }), [1]);
}

#[test]
fn only_produce_waits_for_storage_that_is_behind() {
    let mut memory = memory();
    let behind = NodeMemory { is_storage_behind: true, ..NodeMemory::default() };
    [id(1, Produce), id(2, Markers)].into_iter().for_each(|id| memory.enqueue(id, work(100)));
    assert_eq!(admit(&mut memory, behind), [2]);
    assert_eq!(admit(&mut memory, NodeMemory::default()), [1]);
}

#[test]
fn produce_does_not_wait_for_a_long_outage() {
    let mut memory = memory();
    memory.enqueue(id(1, Produce), work(100));
    let at = |ms| NodeMemory {
        is_storage_behind: true,
        now: Timestamp(0).after_ms(ms),
        ..NodeMemory::default()
    };
    assert_eq!([5, 10_004, 10_005].map(|ms| admit(&mut memory, at(ms)).len()), [0, 0, 1]);
}

#[test]
fn slow_upload_blocks_no_request_that_waits_for_work() {
    let mut memory = memory();
    assert!(memory.request_input(id(1, Produce), 1_000));
    memory.set_slow(ConnId(1), true);
    assert!(submit(&mut memory, id(2, Produce), work(5_000)));
    assert!(!submit(&mut memory, id(3, Produce), work(5_000)));
    assert!(!memory.is_blocking(ConnId(1)));
}

#[test]
fn slow_uploads_block_only_if_they_hold_most_of_the_input() {
    let mut memory = memory();
    (1..=4).for_each(|conn| assert!(memory.request_input(id(conn, Produce), 400)));
    assert!(!memory.request_input(id(5, Produce), 400));
    let is_blocking = [1, 2, 3].map(|conn| {
        memory.set_slow(ConnId(conn), true);
        memory.is_blocking(ConnId(conn))
    });
    assert_eq!(is_blocking, [false, false, true]);
}

#[test]
fn slow_upload_blocks_if_every_other_frame_waits_for_it() {
    let mut memory = memory();
    for (conn, bytes) in [(1, 700), (2, 600), (3, 600)] {
        assert!(memory.request_input(id(conn, Produce), bytes));
    }
    (2..=3).for_each(|conn| assert!(!memory.request_input(id(conn, Produce), 650)));
    memory.set_slow(ConnId(1), true);
    assert!(memory.is_blocking(ConnId(1)));
}

#[test]
fn slow_reader_blocks_only_the_requests_of_its_class() {
    let mut memory = memory();
    memory.on_response(id(1, Tool), 5_000);
    memory.on_response(id(2, Fetch), 5_000);
    (1..=2).for_each(|conn| memory.set_slow(ConnId(conn), true));
    assert!(!submit(&mut memory, id(3, Fetch), ROOM));
    assert_eq!([1, 2].map(|conn| memory.is_blocking(ConnId(conn))), [false, true]);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Arriving { bytes: usize, is_waiting: bool },
    Queued,
    InNode,
    Sending,
    Done,
}

/// The class, input, work and response of a request.
type Model = (RequestClass, usize, usize, usize);

/// Advances one request, unless it waits for memory.
fn advance(memory: &mut RequestMemory, id: ChargeId, model: Model, stage: Stage) -> Stage {
    let (_, input, work_bytes, response) = model;
    match stage {
        Stage::Arriving { is_waiting: true, .. } | Stage::Queued | Stage::Done => stage,
        Stage::Arriving { bytes, .. } if bytes < input => {
            let bytes = (bytes + 150).min(input);
            Stage::Arriving { bytes, is_waiting: !memory.request_input(id, bytes) }
        }
        Stage::Arriving { .. } => {
            memory.enqueue(id, Demand { needs_room: response > 0, ..work(work_bytes) });
            Stage::Queued
        }
        Stage::InNode => {
            memory.on_response(id, response);
            memory.on_encoded(id, response);
            Stage::Sending
        }
        Stage::Sending => {
            memory.release(id);
            Stage::Done
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_request_finishes_within_the_budgets(
        requests in prop::collection::vec(
            (prop::sample::select(&RequestClass::ALL[..6]), 0..1_500_usize, 0..4_800_usize, 0..2_usize)
                .prop_map(|(class, input, work, response)| (class, input, work, response * 900)),
            1..40,
        ),
        schedule in prop::collection::vec(any::<prop::sample::Index>(), 0..400),
    ) {
        let mut memory = memory();
        let mut stages = alloc::vec![Stage::Arriving { bytes: 0, is_waiting: false }; requests.len()];
        let rounds = (0..requests.len()).cycle().take(15 * requests.len() * requests.len());
        for at in schedule.iter().map(|it| it.index(requests.len())).chain(rounds) {
            let class = requests[at].0;
            stages[at] = advance(&mut memory, id(at as u64, class), requests[at], stages[at]);
            while let Some(admitted) = memory.admit(NodeMemory::default()) {
                stages[admitted.id.conn.0 as usize] = Stage::InNode;
            }
            for class in RequestClass::ALL {
                while let Some(granted) = memory.grant_input(class) {
                    let Stage::Arriving { is_waiting, .. } = &mut stages[granted.conn.0 as usize] else {
                        panic!("only a waiting request gets input")
                    };
                    *is_waiting = false;
                }
            }
            let inputs = memory.charges.iter().filter(|(id, _)| id.class == class).map(|(_, it)| it.input);
            prop_assert!(inputs.clone().sum::<usize>() - inputs.max().unwrap_or(0) <= memory.budgets.input(class));
            prop_assert!(memory.shared_work_in_use() <= memory.budgets.shared_work());
        }
        prop_assert!(stages.iter().all(|stage| *stage == Stage::Done), "{:?}", stages);
        prop_assert!(memory.charges.is_empty() && memory.work == [0; CLASSES] && memory.responses == [0; CLASSES]);
    }
}
