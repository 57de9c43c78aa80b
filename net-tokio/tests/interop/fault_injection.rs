//! Tests how librdkafka handles faults that are injected at exact points.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use verdict_testkit::fault_injection::{Event, Fault, FaultyBroker};

use crate::consumer;
use crate::support::TIMEOUT;

/// Returns a producer with an open transaction that contains one record.
fn producer_in_transaction(broker: &FaultyBroker, value: &str) -> BaseProducer {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", broker.bootstrap())
        .set("client.id", "payments")
        .set("transactional.id", "payments")
        .set("transaction.timeout.ms", "60000")
        .create()
        .expect("a producer");
    producer.init_transactions(TIMEOUT).expect("InitProducerId");
    write(&producer, value);
    producer
}

fn write(producer: &BaseProducer, value: &str) {
    producer.begin_transaction().expect("begun");
    producer.send(BaseRecord::<(), str>::to("t").payload(value)).expect("queued");
    producer.flush(TIMEOUT).expect("delivered");
}

#[test]
fn commit_takes_effect_once_when_its_response_is_lost() {
    let broker = FaultyBroker::start();
    let producer = producer_in_transaction(&broker, "a");
    let lost = broker.fault(&Fault::at_response("EndTxn", "lose-response").of_client("payments"));
    producer.commit_transaction(TIMEOUT).expect("the client retries");
    assert!(broker.wait_for(lost, TIMEOUT).struck);
    assert_eq!(consumer::committed(&broker.bootstrap(), "t"), ["a"]);
}

#[test]
fn held_abort_tears_the_next_transaction_unless_the_protections_are_on() {
    for (protections, expected) in [("false", &["c"][..]), ("true", &["b", "c"])] {
        let broker = FaultyBroker::start_with(&[("verdict.protections.enable", protections)]);
        broker.fault(&Fault::at_request("EndTxn", "hold-request"));
        broker.fault(&Fault::at_response("Produce", "release-request").nth(2));
        let producer = producer_in_transaction(&broker, "a");
        producer.abort_transaction(TIMEOUT).expect("the client retries");
        write(&producer, "b");
        producer.send(BaseRecord::<(), str>::to("u").payload("c")).expect("queued");
        producer.commit_transaction(TIMEOUT).expect("the client sees no error");
        consumer::until_committed(&broker.bootstrap(), "u", &["c"]);
        let values = ["t", "u"].map(|topic| consumer::committed(&broker.bootstrap(), topic));
        assert_eq!(values.concat(), expected, "protections: {protections}");
    }
}

#[test]
fn producer_is_fenced_after_the_transaction_timeout() {
    let broker = FaultyBroker::start();
    let producer = producer_in_transaction(&broker, "late");
    broker.advance(Duration::from_secs(900));
    let rejected = producer.commit_transaction(TIMEOUT).expect_err("the transaction has timed out");
    let code = rejected.rdkafka_error_code();
    let fences = [RDKafkaErrorCode::Fenced, RDKafkaErrorCode::InvalidProducerEpoch];
    assert!(code.is_some_and(|code| fences.contains(&code)), "{rejected}");
    assert_eq!(consumer::committed(&broker.bootstrap(), "t"), [""; 0]);
}

#[test]
fn commit_is_acknowledged_before_consumers_see_it() {
    let broker = FaultyBroker::start();
    let producer = producer_in_transaction(&broker, "a");
    let held = broker.fault(&Fault::at_mark("txn.prepare.persisted", "block"));
    producer.commit_transaction(TIMEOUT).expect("the commit is acknowledged");
    assert!(broker.wait_for(held, TIMEOUT).struck);
    assert_eq!(broker.held_at(), Some("txn.prepare.persisted"));
    assert_eq!(consumer::committed(&broker.bootstrap(), "t"), [""; 0]);
    broker.resume();
    consumer::until_committed(&broker.bootstrap(), "t", &["a"]);
}

#[test]
fn commit_shares_its_sync_as_in_the_server() {
    let broker = FaultyBroker::start();
    let producer = producer_in_transaction(&broker, "a");
    let shared = broker.fault(&Fault::at_mark("txn.complete.shared_sync", "jump-clock 0"));
    producer.commit_transaction(TIMEOUT).unwrap();
    assert!(broker.wait_for(shared, Duration::ZERO).struck);
}

#[test]
fn fault_at_the_decision_skips_a_commit_that_already_shares_its_sync() {
    let broker = FaultyBroker::start();
    let producer = producer_in_transaction(&broker, "a");
    let mut stall = Fault::now("block");
    (stall.at.disk, stall.at.path) = (Some("*".to_owned()), Some("journal".to_owned()));
    let stalled = broker.fault(&stall);
    let held = std::thread::scope(|scope| {
        scope.spawn(|| producer.commit_transaction(TIMEOUT).unwrap());
        assert!(broker.wait_for(stalled, TIMEOUT).struck);
        let held = broker.fault(&Fault::at_mark("txn.prepare.persisted", "block"));
        broker.resume();
        held
    });
    assert!(!broker.wait_for(held, Duration::ZERO).struck);
    write(&producer, "b");
    producer.commit_transaction(TIMEOUT).unwrap();
    assert!(broker.wait_for(held, TIMEOUT).struck);
    assert_eq!(consumer::committed(&broker.bootstrap(), "t"), ["a"]);
}

#[test]
fn prepared_commit_survives_a_crash_and_restart_on_the_same_port() {
    let broker = FaultyBroker::start();
    let producer = producer_in_transaction(&broker, "a");
    let crashed = broker.fault(&Fault::at_mark("txn.prepare.persisted", "crash-broker 20"));
    producer.commit_transaction(TIMEOUT).expect("the client retries");
    assert!(broker.wait_for(crashed, TIMEOUT).struck);
    consumer::until_committed(&broker.bootstrap(), "t", &["a"]);
    write(&producer, "b");
    broker.crash();
    producer.commit_transaction(TIMEOUT).expect("the transaction is still open");
    consumer::until_committed(&broker.bootstrap(), "t", &["a", "b"]);
}

#[test]
fn events_record_the_error_that_the_client_received() {
    let broker = FaultyBroker::start();
    let producer = producer_in_transaction(&broker, "a");
    broker.fault(&Fault::at_request("EndTxn", "reject COORDINATOR_NOT_AVAILABLE"));
    producer.commit_transaction(TIMEOUT).expect("the client retries");
    let (events, _) = broker.events(0);
    let ends = events.into_iter().filter_map(|timed| match timed.event {
        Event::Response { request, error, lost, .. } if request.api == "EndTxn" => {
            Some((request.nth, error, lost))
        }
        _ => None,
    });
    let rejected = Some("COORDINATOR_NOT_AVAILABLE".to_owned());
    assert_eq!(ends.collect::<Vec<_>>(), [(1, rejected, false), (2, None, false)]);
}

#[test]
fn delayed_zombie_produce_is_rejected_after_fencing() {
    let broker = FaultyBroker::start();
    let zombie = producer_in_transaction(&broker, "a");
    let late = broker.fault(&Fault::at_request("Produce", "block").of_id("payments"));
    zombie.send(BaseRecord::<(), str>::to("t").payload("zombie")).expect("queued");
    assert!(broker.wait_for(late, TIMEOUT).struck);
    drop(zombie);
    let successor = producer_in_transaction(&broker, "heir");
    // This fault has no effect. It only shows that the broker reached the mark.
    let rejected = broker.fault(&Fault::at_mark("partition.producer.epoch_below", "jump-clock 0"));
    broker.resume();
    successor.commit_transaction(TIMEOUT).expect("committed");
    consumer::until_committed(&broker.bootstrap(), "t", &["heir"]);
    assert!(
        broker.wait_for(rejected, TIMEOUT).struck,
        "the delayed request arrived and was rejected"
    );
}

#[test]
fn crashed_or_held_broker_stops_on_drop() {
    let broker = FaultyBroker::start();
    broker.fault(&Fault::now("crash-broker 3600000"));
    drop(broker);
    let broker = FaultyBroker::start();
    let mut held = Fault::now("block");
    held.at.disk = Some("*".to_owned());
    broker.make_optional(broker.fault(&held));
    drop(broker);
}

#[test]
fn broker_restarts_after_a_crash_during_shutdown() {
    let broker = FaultyBroker::start();
    let producer = producer_in_transaction(&broker, "a");
    producer.commit_transaction(TIMEOUT).expect("committed");
    let crashed = broker.fault(&Fault::at_mark("store.checkpoint.done", "crash-broker"));
    broker.restart();
    assert!(broker.wait_for(crashed, TIMEOUT).struck, "a clean stop ends with a checkpoint");
    consumer::until_committed(&broker.bootstrap(), "t", &["a"]);
}

#[test]
fn test_fills_and_reads_a_topic_without_a_client() {
    let broker = FaultyBroker::start();
    broker.create_topic("t", 1);
    broker.produce("t", &[verdict_testkit::topics::TestRecord::new("key", "value")]);
    broker.crash();
    let values: Vec<_> = broker.read("t").into_iter().map(|record| record.value).collect();
    assert_eq!(values, [Some("value".into())]);
}

#[test]
#[should_panic(expected = "paymnets")]
fn fault_that_never_fired_fails_its_test() {
    let broker = FaultyBroker::start();
    broker.fault(&Fault::at_response("EndTxn", "lose-response").of_client("paymnets"));
}

#[test]
fn optional_fault_need_not_fire() {
    let broker = FaultyBroker::start();
    let fault = broker.fault(&Fault::at_response("EndTxn", "lose-response"));
    broker.make_optional(fault);
    assert!(!broker.wait_for(fault, Duration::ZERO).struck);
}
