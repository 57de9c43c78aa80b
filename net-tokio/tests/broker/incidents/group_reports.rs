//! Tests that the console, the metrics and `group describe` agree about a group, and are right.

use super::{Broker, Value, assert_contains};
use crate::support::http;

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
