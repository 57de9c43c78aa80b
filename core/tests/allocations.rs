//! Counts the allocations that the node makes per request. Unlike timings, the counts are the same
//! on every machine and in every run. A failure means that a request became more expensive. Lower a
//! limit when the count drops.

mod support;

use support::{
    END_TXN, FETCH, PRODUCE, TestDriver, TestProducer, assert_produced, end_txn, fetch, produce,
};
use verdict_core::wire::{Request, Response};

/// Number of requests sent before counting starts, so that buffers and maps reach their
/// steady-state size.
const WARM_UP: i32 = 200;
/// Number of requests counted.
const COUNTED: i32 = 1_000;

/// Returns the average number of allocations that the node makes per call of `next`.
fn allocations_per_request(
    driver: &mut TestDriver,
    mut next: impl FnMut(&mut TestDriver, i32),
) -> f64 {
    (0..WARM_UP).for_each(|i| next(driver, i));
    driver.meter = Some(|work| allocation_counter::measure(work).count_total);
    driver.counted = 0;
    (WARM_UP..WARM_UP + COUNTED).for_each(|i| next(driver, i));
    driver.meter = None;
    driver.counted as f64 / f64::from(COUNTED)
}

fn call(driver: &mut TestDriver, version: i16, request: Request) -> Response {
    let id = driver.send(1, version, request);
    driver.take(id).expect("the response is immediate")
}

#[track_caller]
fn assert_at_most(what: &str, found: f64, bound: f64) {
    println!("{what}: {found:.2} allocations, bound {bound}");
    assert!(found <= bound, "{what}: {found:.2} allocations, the bound is {bound}");
}

fn produces(driver: &mut TestDriver, partitions: i32) -> f64 {
    driver.create_topic("t", partitions);
    let (producer_id, producer_epoch) = driver.init(None);
    allocations_per_request(driver, |driver, base_sequence| {
        let writer = TestProducer { producer_id, producer_epoch, base_sequence };
        let request = produce("t", 0..partitions, writer, None);
        assert_produced(&call(driver, PRODUCE, request));
    })
}

#[test]
fn single_batch_produce_is_within_the_allocation_limit() {
    assert_at_most("produce", produces(&mut TestDriver::start(), 1), 17.0);
}

#[test]
fn each_additional_produce_partition_is_within_the_allocation_limit() {
    let one = produces(&mut TestDriver::start(), 1);
    let eleven = produces(&mut TestDriver::start(), 11);
    assert_at_most("produce, each further partition", (eleven - one) / 10.0, 1.5);
}

#[test]
fn cached_batch_does_not_keep_the_memory_of_rejected_batches() {
    let mut driver = TestDriver::start();
    driver.create_topic("t", 200);
    let (producer_id, producer_epoch) = driver.init(None);
    let writer = TestProducer { producer_id, producer_epoch, base_sequence: 0 };
    assert_produced(&call(&mut driver, PRODUCE, produce("t", 0..200, writer, None)));
    let mut retained_bytes = |partitions, sequences: std::ops::Range<i32>| {
        let memory = allocation_counter::measure(|| {
            for base_sequence in sequences {
                let request =
                    produce("t", 0..partitions, TestProducer { base_sequence, ..writer }, None);
                let Response::Produce(response) = call(&mut driver, PRODUCE, request) else {
                    panic!("expected a Produce response")
                };
                let results = &response.responses[0].partition_responses;
                assert_eq!(results.iter().filter(|result| result.error_code == 0).count(), 1);
            }
        });
        memory.bytes_current
    };
    // From now on, only the first partition expects the producer's sequence.
    retained_bytes(1, 1..2);
    let per_request = retained_bytes(200, 2..202) / 200;
    assert!(per_request < 4_000, "{per_request} bytes per request");
}

#[test]
fn duplicate_produce_is_within_the_allocation_limit() {
    let mut driver = TestDriver::start();
    driver.create_topic("t", 1);
    let (producer_id, producer_epoch) = driver.init(None);
    let found = allocations_per_request(&mut driver, |driver, _| {
        let writer = TestProducer { producer_id, producer_epoch, base_sequence: 0 };
        assert_produced(&call(driver, PRODUCE, produce("t", 0..1, writer, None)));
    });
    assert_at_most("duplicate", found, 7.5);
}

#[test]
fn single_partition_transaction_is_within_the_allocation_limit() {
    let mut driver = TestDriver::start();
    driver.create_topic("t", 1);
    let (mut producer_id, mut producer_epoch) = driver.init(Some("tx"));
    let found = allocations_per_request(&mut driver, |driver, _| {
        let writer = TestProducer { producer_id, producer_epoch, base_sequence: 0 };
        assert_produced(&call(driver, PRODUCE, produce("t", 0..1, writer, Some("tx"))));
        let Response::EndTxn(ended) = call(driver, END_TXN, end_txn("tx", writer)) else {
            panic!("expected an EndTxn response")
        };
        assert_eq!(ended.error_code, 0);
        (producer_id, producer_epoch) = (ended.producer_id, ended.producer_epoch);
    });
    assert_at_most("transaction", found, 140.0);
}

#[test]
fn single_partition_fetch_is_within_the_allocation_limit() {
    let mut driver = TestDriver::start();
    produces(&mut driver, 1);
    let found = allocations_per_request(&mut driver, |driver, i| {
        let request = fetch("t", 0..1, i64::from(i), 0);
        let Response::Fetch(fetched) = call(driver, FETCH, request) else {
            panic!("expected a Fetch response")
        };
        assert!(!fetched.records[0][0].is_empty());
    });
    assert_at_most("fetch", found, 17.0);
}

/// A `read_committed` fetch waits on many partitions, and one of them gets a record that is not yet
/// stable. The cost must not depend on the number of partitions in the fetch.
#[test]
fn produce_cost_is_independent_of_the_size_of_a_delayed_fetch() {
    let cost = |partitions: i32| {
        let mut driver = TestDriver::start();
        driver.create_topic("t", partitions);
        let (producer_id, producer_epoch) = driver.init(Some("open"));
        let open = TestProducer { producer_id, producer_epoch, base_sequence: 0 };
        // The transaction stays open, so the fetch keeps waiting whatever is produced.
        assert_produced(&call(
            &mut driver,
            PRODUCE,
            produce("t", 0..partitions, open, Some("open")),
        ));
        let waiting = driver.send(2, FETCH, fetch("t", 0..partitions, 0, 1_000_000));
        let (producer_id, producer_epoch) = driver.init(None);
        let found = allocations_per_request(&mut driver, |driver, base_sequence| {
            let writer = TestProducer { producer_id, producer_epoch, base_sequence };
            assert_produced(&call(driver, PRODUCE, produce("t", 0..1, writer, None)));
        });
        assert!(driver.take(waiting).is_none(), "the fetch is still waiting");
        found
    };
    let (few, many) = (cost(1), cost(500));
    println!("waiting for 1: {few:.2}, for 500: {many:.2}");
    assert_at_most("waking a waiting fetch, beyond one partition", many - few, 0.5);
}
