//! Tests that the console, the metrics and `group describe` agree about a group, and are right.

use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchTopic};
use rustix::process::Signal;
use verdict_core::wire::Request;

use super::{Broker, Value, assert_contains, call};
use crate::support::{http, wait_until};

const MODES: [&str; 2] = ["", "--bucket bucket --node-id 1"];

#[test]
fn one_deleted_unread_record_raises_the_alert() {
    for options in MODES {
        let broker = Broker::start(options).with_orders();
        broker.run("topic delete-records orders --before 3");
        let series = r#"verdict_unread_deleted_offsets{consumergroup="g",topic="orders"} 1"#;
        broker.wait_for_page("/metrics", series);
        broker.wait_for_page("/", "Records were deleted before group");
        assert_contains(&broker.run("group describe g"), &["before the group read them\n"]);
    }
}

#[test]
fn deleted_markers_and_aborted_records_raise_no_alert() {
    for options in MODES {
        let broker = Broker::start(options);
        broker.run("topic create orders");
        broker.produce("orders --transaction commit", "a:1 b:2");
        broker.produce("orders --transaction abort", "c:3 d:4");
        for (group, offset) in [("done", 2), ("behind", 1)] {
            broker.run(&format!("group reset {group} --offsets orders:0={offset}"));
        }
        broker.run("topic delete-records orders --before 5");
        broker.wait_for_page("/metrics", r#"deleted_offsets{consumergroup="behind""#);
        let metrics = http::get(&broker.console, "/metrics").body;
        assert!(!metrics.contains(r#"deleted_offsets{consumergroup="done""#), "{metrics}");
        broker.wait_for_page("/group?name=behind", "records were deleted");
        assert!(!http::get(&broker.console, "/group?name=done").body.contains("were deleted"));
        assert!(!broker.run("group describe done").contains("were deleted"));
    }
}

#[test]
fn lag_is_unknown_in_a_partition_that_nobody_reads() {
    for options in MODES {
        let broker = Broker::start(options);
        broker.run("topic create orders --partitions 2");
        broker.produce("orders --partition 1", "a:1");
        broker.run("group reset g --offsets orders:0=0");
        broker.wait_for_page("/group?name=g", "Total lag: unknown");
        assert!(!http::get(&broker.console, "/").body.contains("No lag"));
        assert_eq!(broker.run("group describe g").matches("unknown").count(), 2);
        let json: Value =
            serde_json::from_str(&broker.run("group describe g --output json")).unwrap();
        assert_eq!(json["lag"], 0);
        assert_eq!(json["partitions_with_unknown_lag"], 1);
        assert_eq!(json["offsets"].as_array().unwrap().len(), 1);
    }
}

#[test]
fn lag_of_an_offset_beyond_the_end_is_unknown() {
    for options in MODES {
        let broker = Broker::start(options).with_orders();
        broker.run("group reset g --offsets orders:0=900");
        broker.wait_for_page("/group?name=g", "Total lag: unknown");
        broker.wait_for_page("/topic?name=orders", ": lag unknown");
        assert!(!http::get(&broker.console, "/").body.contains("No lag"));
        let text = broker.run("group describe g");
        assert_eq!(text.matches("unknown").count(), 2, "{text}");
        assert_contains(&text, &["offset 900 of orders-0 is beyond the end"]);
        let json = broker.run("group describe g --output json");
        let json: Value =
            serde_json::Deserializer::from_str(&json).into_iter().next().unwrap().unwrap();
        assert_eq!([&json["lag"], &json["offsets"][0]["lag"]], [0, 0]);
    }
}

#[test]
fn lag_of_a_group_without_partitions_is_unknown() {
    for options in MODES {
        let broker = Broker::start(options).with_orders();
        broker.run("group reset idle --offsets orders:0=0");
        broker.run("group delete-offsets idle --topic orders");
        broker.wait_for_page("/group?name=idle", "Total lag: unknown");
        assert_contains(&broker.run("group describe idle"), &["unknown"]);
    }
}

#[test]
fn lag_is_unknown_while_another_broker_does_not_respond() {
    let bucket = tempfile::tempdir().unwrap();
    let start = |id| {
        let bucket = bucket.path().display();
        Broker::start(&format!("--bucket {bucket} --node-id {id} -o verdict.lease.ms=600000"))
    };
    let one = start(1);
    let mut other = start(2);
    wait_until("both brokers are listed", || one.run("broker list").lines().count() == 3);
    one.run("topic create orders --partitions 2");
    one.run("topic create other");
    // Their names fall into both partitions of the offsets topic.
    for group in ["a", "b"] {
        one.run(&format!("group reset {group} --offsets orders:0=0,orders:1=0"));
    }
    one.wait_for_page("/", "No lag");
    other.process.signal(Signal::STOP).unwrap();
    wait_until("the page names the silent broker", || {
        let page = http::get(&one.console, "/groups").body;
        page.contains("broker 2 did not respond") && page.contains("groups may be missing")
    });
    let topic = http::get(&one.console, "/topic?name=other").body;
    assert!(topic.contains("Consumer groups") && !topic.contains("No group has"), "{topic}");
    for group in ["a", "b"] {
        let page = http::get(&one.console, &format!("/group?name={group}")).body;
        assert!(!page.contains("does not exist") && !page.contains("has no assigned"), "{page}");
    }
}

#[test]
fn consumer_that_asks_for_deleted_offsets_is_reported_only_for_a_record() {
    let broker = Broker::start("").with_orders();
    broker.run("topic create aborted");
    broker.produce("aborted", "a:1");
    broker.produce("aborted --transaction abort", "b:2 c:3");
    for (topic, offset, start) in [("aborted", 1, 3), ("orders", 2, 3)] {
        broker.run(&format!("topic delete-records {topic} --before {start}"));
        let partition = FetchPartition::default().with_fetch_offset(offset);
        let topic = FetchTopic::default().with_topic(topic.to_owned().into());
        let topics = vec![topic.with_partitions(vec![partition])];
        call(&broker, 11, &Request::Fetch(FetchRequestData::default().with_topics(topics)));
    }
    broker.wait_for_page("/metrics", r#"deleted_offsets{consumergroup="",topic="orders"} 1"#);
    let metrics = http::get(&broker.console, "/metrics").body;
    assert!(!metrics.contains(r#"consumergroup="",topic="aborted""#), "{metrics}");
}

#[test]
fn reset_beyond_the_end_of_the_log_warns() {
    let broker = Broker::start("").with_orders();
    let output = broker.run("group reset g --offsets orders:0=900");
    assert_contains(&output, &["offset 900 of orders-0 is beyond the end of the log, which is 5"]);
    assert_contains(&broker.run("group describe g"), &["900"]);
}

#[test]
fn dry_run_of_a_reset_fails_for_an_unknown_topic_or_partition() {
    let broker = Broker::start("").with_orders();
    for (offset, name) in [("nope:0=1", "nope"), ("orders:7=1", "orders-7")] {
        let error =
            broker.try_run(&format!("group reset g --dry-run --offsets {offset}")).unwrap_err();
        assert_contains(&error, &[name]);
    }
}
