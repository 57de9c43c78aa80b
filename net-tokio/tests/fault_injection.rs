//! Tests how librdkafka handles faults that are injected at exact points.
#![cfg(not(madsim))]

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use verdict_testkit::fault_injection::{Event, Fault, RigBroker};

#[path = "support/consumer.rs"]
mod consumer;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns a producer with an open transaction that contains one record.
fn begun(broker: &RigBroker, value: &str) -> BaseProducer {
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
    let broker = RigBroker::start();
    let producer = begun(&broker, "a");
    let lost = broker.fault(&Fault::at_answer("EndTxn", "drop").of_client("payments"));
    producer.commit_transaction(TIMEOUT).expect("the client retries");
    assert!(broker.wait_for(lost, TIMEOUT).struck);
    assert_eq!(consumer::committed(&broker.bootstrap(), "t"), ["a"]);
}

#[test]
fn producer_is_fenced_after_the_transaction_timeout() {
    let broker = RigBroker::start();
    let producer = begun(&broker, "late");
    broker.advance(Duration::from_secs(900));
    let refused = producer.commit_transaction(TIMEOUT).expect_err("the transaction has timed out");
    let code = refused.rdkafka_error_code();
    let fences = [RDKafkaErrorCode::Fenced, RDKafkaErrorCode::InvalidProducerEpoch];
    assert!(code.is_some_and(|code| fences.contains(&code)), "{refused}");
    assert_eq!(consumer::committed(&broker.bootstrap(), "t"), [""; 0]);
}

#[test]
fn commit_is_acknowledged_before_consumers_see_it() {
    let broker = RigBroker::start();
    let producer = begun(&broker, "a");
    let held = broker.fault(&Fault::at_mark("txn.prepare.persisted", "hold"));
    producer.commit_transaction(TIMEOUT).expect("the commit is acknowledged");
    assert!(broker.wait_for(held, TIMEOUT).struck);
    assert_eq!(broker.held_at(), Some("txn.prepare.persisted"));
    assert_eq!(consumer::committed(&broker.bootstrap(), "t"), [""; 0]);
    broker.go_on();
    consumer::until_committed(&broker.bootstrap(), "t", &["a"]);
}

#[test]
fn prepared_commit_survives_a_crash_and_restart_on_the_same_port() {
    let broker = RigBroker::start();
    let producer = begun(&broker, "a");
    let died = broker.fault(&Fault::at_mark("txn.prepare.persisted", "crash 20"));
    producer.commit_transaction(TIMEOUT).expect("the client retries");
    assert!(broker.wait_for(died, TIMEOUT).struck);
    consumer::until_committed(&broker.bootstrap(), "t", &["a"]);
    write(&producer, "b");
    broker.crash();
    producer.commit_transaction(TIMEOUT).expect("the transaction is still open");
    consumer::until_committed(&broker.bootstrap(), "t", &["a", "b"]);
}

#[test]
fn events_record_the_error_that_the_client_received() {
    let broker = RigBroker::start();
    let producer = begun(&broker, "a");
    broker.fault(&Fault::at_request("EndTxn", "refuse COORDINATOR_NOT_AVAILABLE"));
    producer.commit_transaction(TIMEOUT).expect("the client retries");
    let (events, _) = broker.events(0);
    let ends = events.into_iter().filter_map(|happened| match happened.event {
        Event::Response { request, error, lost, .. } if request.api == "EndTxn" => {
            Some((request.nth, error, lost))
        }
        _ => None,
    });
    let refused = Some("COORDINATOR_NOT_AVAILABLE".to_owned());
    assert_eq!(ends.collect::<Vec<_>>(), [(1, refused, false), (2, None, false)]);
}

#[test]
fn delayed_zombie_produce_is_rejected_after_fencing() {
    let broker = RigBroker::start();
    let zombie = begun(&broker, "a");
    let late = broker.fault(&Fault::at_request("Produce", "hold").of_id("payments"));
    zombie.send(BaseRecord::<(), str>::to("t").payload("zombie")).expect("queued");
    assert!(broker.wait_for(late, TIMEOUT).struck);
    drop(zombie);
    let heir = begun(&broker, "heir");
    // This fault has no effect. It only shows that the broker reached the mark.
    let refused = broker.fault(&Fault::at_mark("partition.producer.epoch_below", "jump 0"));
    broker.go_on();
    heir.commit_transaction(TIMEOUT).expect("committed");
    consumer::until_committed(&broker.bootstrap(), "t", &["heir"]);
    assert!(
        broker.wait_for(refused, TIMEOUT).struck,
        "the delayed request arrived and was rejected"
    );
}

#[test]
fn crashed_or_held_broker_stops_on_drop() {
    let broker = RigBroker::start();
    broker.fault(&Fault::now("crash 3600000"));
    drop(broker);
    let broker = RigBroker::start();
    let mut held = Fault::now("hold");
    held.at.disk = Some("*".to_owned());
    broker.fault(&held);
    drop(broker);
}

#[test]
fn broker_restarts_after_a_crash_during_shutdown() {
    let broker = RigBroker::start();
    let producer = begun(&broker, "a");
    producer.commit_transaction(TIMEOUT).expect("committed");
    let died = broker.fault(&Fault::at_mark("store.checkpoint.done", "crash"));
    broker.restart();
    assert!(broker.wait_for(died, TIMEOUT).struck, "a clean stop ends with a checkpoint");
    consumer::until_committed(&broker.bootstrap(), "t", &["a"]);
}
