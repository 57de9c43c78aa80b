//! Tests `verdict topic`, `group`, `txn`, `acl` and `user`.

use std::collections::BTreeSet;
use std::io::Write;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use verdict_testkit::fault_injection::{Event, Fault, FaultyBroker};

use super::{Broker, assert_contains};

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn consume_shows_aborted_and_pending_records_only_on_request() {
    let broker = Broker::start(&[]);
    broker.write_transactions();
    assert_eq!(broker.run("topic consume orders --until-end"), "first\n");
    let all = broker.run("topic consume orders --until-end --all --output json");
    let statuses: Vec<Value> = all.lines().map(|line| json(line)["status"].clone()).collect();
    assert_eq!(statuses, ["committed", "commit-marker", "aborted", "abort-marker", "pending"]);
}

#[test]
fn json_output_of_consume_is_input_of_produce() {
    let broker = Broker::start(&[]);
    broker.run("topic create from to --partitions 3");
    broker.pipe("a:1\nb:\tü\nc:\n", "topic produce from --key-separator : -H trace=7");
    let read = |topic: &str| {
        let text = broker.run(&format!("topic consume {topic} --until-end --output json"));
        let fields =
            |it: Value| ["partition", "key", "value", "headers"].map(|name| it[name].to_string());
        let mut records: Vec<_> = text.lines().map(json).map(fields).collect();
        records.sort();
        (text, records)
    };
    let (text, records) = read("from");
    broker.pipe(&text, "topic produce to --json");
    assert_eq!(records.len(), 3);
    assert_eq!(read("to").1, records);
}

#[test]
fn topic_is_altered_and_deleted_through_a_pipe() {
    let broker = Broker::start(&[]);
    broker.run("topic create a b --config retention.ms=123456");
    broker.run(
        "topic alter a --partitions 2 --config cleanup.policy=compact --delete-config retention.ms",
    );
    let described = broker.run("topic describe a");
    assert!(described.contains("compact") && !described.contains("123456"), "{described}");
    broker.pipe("x\n", "topic produce a --partition 1 --key k");
    broker.pipe(&broker.run("topic list --output names"), "topic delete -");
    assert_eq!(broker.run("topic list --output names"), "");
}

#[test]
fn failure_for_one_name_fails_the_command_but_not_the_other_names() {
    let broker = Broker::start(&[]);
    assert_contains(&broker.error_of("topic create bad! good"), &["bad!"]);
    assert_eq!(broker.run("topic list --output names"), "good\n");
    for line in
        ["topic consume nope", "topic describe nope", "group describe nope", "txn describe nope"]
    {
        assert_contains(&broker.error_of(line), &["nope"]);
    }
}

#[test]
fn group_resumes_at_its_offset_until_it_is_reset() {
    let broker = Broker::start(&[]);
    broker.run("topic create orders");
    broker.pipe("a\nb\nc\n", "topic produce orders");
    assert_eq!(broker.run("topic consume orders --group g -n 1"), "a\n");
    assert_contains(&broker.run("group describe g --output json"), &["\"lag\": 2"]);
    assert_eq!(broker.run("topic consume orders --group g --until-end"), "b\nc\n");
    broker.run("group reset g --to beginning");
    assert_eq!(broker.run("topic consume orders --group g --until-end"), "a\nb\nc\n");
    broker.run("group delete g");
    assert_eq!(broker.run("group list --output names"), "");
}

#[test]
fn aborting_a_transaction_unblocks_consumers() {
    let broker = Broker::start(&[]);
    broker.write_transactions();
    broker.pipe("after\n", "topic produce orders");
    assert_contains(&broker.run("txn describe open"), &["Ongoing", "orders"]);
    assert_eq!(broker.run("topic consume orders --until-end"), "first\n");
    broker.run("txn abort open");
    assert_eq!(broker.run("topic consume orders -n 2"), "first\nafter\n");
}

#[test]
fn signal_aborts_the_transaction_of_produce() {
    // Under `nohup`, SIGHUP stays ignored.
    let hangup = (!verdict_server::platform::platform().ignores_hangup()).then_some(Signal::HUP);
    let broker = Broker::start(&[("KAFKA_CREATE_TOPICS", "orders")]);
    for (round, signal) in [Signal::TERM].into_iter().chain(hangup).enumerate() {
        let mut producer =
            broker.command("topic produce orders --transaction commit").spawn().unwrap();
        let mut input = producer.stdin.take().unwrap();
        input.write_all(b"x\n").unwrap();
        broker.run(&format!("topic consume orders --all -n {}", 2 * round + 1));
        kill_process(Pid::from_child(&producer), signal).unwrap();
        let output = producer.wait_with_output().unwrap();
        assert_contains(&String::from_utf8_lossy(&output.stderr), &["the transaction was aborted"]);
    }
}

#[test]
fn declared_topics_exist_when_a_broker_with_acls_is_ready() {
    let broker = Broker::with_acls(&[("KAFKA_CREATE_TOPICS", "orders:6:3,users:1:1:compact")]);
    assert_eq!(broker.run("topic list --output names"), "orders\nusers\n");
    assert_contains(&broker.run("topic describe users"), &["compact"]);
    broker.pipe("x\n", "topic produce orders --partition 5");
}

#[test]
fn placeholder_does_not_become_a_password() {
    let broker = Broker::start(&[]);
    assert_eq!(broker.try_run("user create bob", "${PASSWORD}\n").code, Some(2));
    assert!(!broker.run("user list").contains("bob"));
}

#[test]
fn new_user_can_read_once_an_acl_allows_it() {
    let mut broker = Broker::with_acls(&[]);
    broker.write_transactions();
    broker.pipe("bob-secret\n", "user create bob");
    assert_contains(&broker.run("user list"), &["bob", "SCRAM-SHA-512"]);
    broker.log_in("SCRAM-SHA-512", "bob", "bob-secret");
    assert_contains(
        &broker.error_of("topic consume orders --until-end"),
        &["TOPIC_AUTHORIZATION_FAILED"],
    );
    broker.log_in("SCRAM-SHA-256", "admin", "admin-secret");
    broker.run("acl create --principal bob --operation read --topic orders");
    assert_contains(&broker.run("acl list"), &["User:bob"]);
    broker.log_in("SCRAM-SHA-512", "bob", "bob-secret");
    assert_eq!(broker.run("topic consume orders --until-end"), "first\n");
}

fn with_orders(input: &str, options: &str) -> Broker {
    let broker = Broker::start(&[]);
    broker.run("topic create orders");
    broker.pipe(input, format!("topic produce orders {options}").trim());
    broker
}

#[test]
fn json_value_is_stored_as_typed() {
    let value = r#"{"z": 19.90, "a": 123456789012345678901234567890}"#;
    let broker = with_orders(&format!("{{\"value\": {value}}}\n"), "--json");
    assert_eq!(broker.run("topic consume orders -e").trim(), value);
}

#[test]
fn template_shows_delimited_compressed_records_and_tombstones() {
    let broker = with_orders("a:1\n2;b:;", "-D ; -K : -Z -z zstd");
    assert_eq!(broker.run("topic consume orders -e -f %o/%k/%S/%s|"), "0/a/3/1\n2|1/b/-1/|");
}

#[test]
fn consume_stops_before_a_position() {
    assert_eq!(with_orders("a\nb\nc\n", "").run("topic consume orders -o 1 --until 2"), "b\n");
}

#[test]
fn group_behind_deleted_records_resumes_at_the_log_start() {
    let broker = with_orders("a\nb\nc\n", "");
    broker.run("topic consume orders -g g -n 1");
    broker.run("topic delete-records orders --before 2");
    assert_eq!(broker.run("topic consume orders -g g -e"), "c\n");
}

#[test]
fn group_without_its_offsets_starts_again() {
    let broker = with_orders("a\n", "");
    broker.run("topic consume orders -g g -e");
    broker.run("group delete-offsets g --topic orders");
    assert_eq!(broker.run("topic consume orders -g g -e"), "a\n");
}

#[test]
fn epoch_milliseconds_are_not_taken_for_an_offset() {
    let broker = with_orders("a\n", "");
    broker.run("topic consume orders -g g -e");
    let outcome = broker.try_run("group reset g --to 1700000000000", "");
    assert_eq!(outcome.code, Some(2));
    assert_contains(&outcome.stderr, &["@1700000000000"]);
}

#[test]
fn input_is_split_to_fit_the_batch_limit() {
    let broker = Broker::start(&[]);
    broker.run("topic create orders --config max.message.bytes=300");
    let input = "0123456789\n".repeat(200);
    broker.pipe(&input, "topic produce orders");
    assert_eq!(broker.run("topic consume orders -e"), input);
}

#[test]
fn list_of_topics_creates_an_acl_for_each() {
    let broker = Broker::with_acls(&[]);
    broker.run("acl create --principal bob --operation read --topic one,two");
    let acls = broker.run("acl list");
    assert!(acls.contains("two") && !acls.contains("one,two"), "{acls}");
}

#[test]
fn readme_commands_print_what_it_shows() {
    let broker = Broker::start(&[]);
    let readme = include_str!("../../../../README.md");
    let block = readme.split("```").find(|it| it.contains("$ verdict topic")).unwrap();
    for example in block.split("$ ").skip(1) {
        let (line, shown) = example.split_once('\n').unwrap();
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &line.replace("verdict ", "\"$0\" "), super::VERDICT]).env_clear();
        let output = shell.env("VERDICT_BOOTSTRAP", &broker.address).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        assert!(shown == "…\n" || output.stdout == shown.as_bytes(), "{line}: {output:?}");
    }
}

#[test]
fn options_that_would_silently_do_something_else_are_rejected() {
    let broker = with_orders("a\n", "");
    for (line, hint) in [
        ("topic consume orders -e -f json", "--output json"),
        ("topic consume orders -e -f %v{hex}", "modifiers"),
        ("topic delete-records orders --before 2962-01-01", "future"),
        ("topic list -X sasl.mechanism=PLAIN", "security.protocol"),
        ("topic list -X ssl.ca.locaton=x", "ssl.ca.location"),
    ] {
        let outcome = broker.try_run(line, "");
        assert!(outcome.code == Some(2) && outcome.stderr.contains(hint), "{line}: {outcome:?}");
    }
}

#[test]
fn error_for_a_wrong_password_points_to_the_credentials() {
    let mut broker = Broker::with_acls(&[]);
    broker.log_in("PLAIN", "alice", "wrong");
    let error = broker.error_of("topic list");
    assert!(error.contains("sasl.mechanism and the credentials"), "{error}");
}

#[test]
fn name_cannot_start_a_line_in_an_error() {
    let broker = Broker::with_acls(&[]);
    for command in ["group describe", "group delete", "txn describe", "topic create"] {
        let error = broker.error_of(&format!("{command} a\nforged"));
        assert!(error.contains("a\\nforged") && !error.contains("\nforged"), "{error}");
    }
}

#[test]
fn consume_continues_after_a_passing_storage_error() {
    let faulty = FaultyBroker::start();
    let mut broker = Broker::start(&[]);
    broker.address = faulty.bootstrap();
    broker.run("topic create t");
    assert_eq!(broker.try_run("topic produce t", "a\n").code, Some(0));
    faulty.fault(&Fault::at_request("Fetch", "reject KAFKA_STORAGE_ERROR"));
    assert_eq!(broker.run("topic consume t --until-end"), "a\n");
}

#[test]
fn produce_combines_partitions_and_repeats_no_record_after_a_loss_and_a_move() {
    let cluster = FaultyBroker::start_cluster(3, &[]);
    let mut broker = Broker::start(&[]);
    broker.address = cluster.bootstrap();
    cluster.create_topic("t", 200);
    cluster.fault(&Fault::at_response("Produce", "lose-response").of_partition("t-0"));
    cluster.fault(&Fault::at_request("Produce", "move-leader t-7").of_partition("t-7"));
    let input = (0..4_000).map(|number| format!("{number}:v\n")).collect::<Vec<_>>().concat();
    broker.pipe(&input, "topic produce t -K : --transaction commit");
    let keys: Vec<_> = cluster.read("t").into_iter().map(|record| record.key).collect();
    assert_eq!((keys.len(), BTreeSet::from_iter(keys).len()), (4_000, 4_000));
    let events = cluster.events(0).0;
    let requests = events.iter().filter(|it| matches!(it.event, Event::Request(_))).count();
    assert!(requests < 200, "{requests} requests");
}
