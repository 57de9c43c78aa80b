//! Tests the audit log, the protection of topics and the problems that the console shows.

use kacrab_protocol::generated::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kacrab_protocol::generated::{
    AlterConfigsRequestData, EndTxnRequestData, ErrorCode, IncrementalAlterConfigsRequestData,
    alter_configs_request,
};
use verdict_client::Client;
use verdict_core::wire::{Request, Response};

use super::{Broker, PROMPT, Value, assert_contains, call, wait_until};

const CLUSTERED: &str = "--bucket bucket --node-id 1";

#[test]
fn each_destructive_request_is_logged_with_its_client_and_the_former_value() {
    for options in ["", CLUSTERED] {
        let broker = Broker::start(options).with_orders();
        broker.run("topic consume orders --group other -n 1");
        for (command, event, field, value) in [
            ("group reset g --to end", "offsets_set", "former", "orders:0=2"),
            ("group reset g --offsets orders:0=2", "offsets_set", "former", "orders:0=5"),
            ("group delete-offsets g -t orders", "offsets_deleted", "former", "orders:0=2"),
            ("group delete other", "group_deleted", "former", "orders:0=1"),
            ("topic delete-records orders --before 3", "records_deleted", "offsets", "0:0-2"),
            (
                "topic alter orders --config retention.ms=-1",
                "config_changed",
                "former",
                "(default)",
            ),
            ("topic alter orders --config retention.ms=9000000", "config_changed", "former", "-1"),
            ("topic delete orders", "topic_deleted", "former", "retention.ms=9000000"),
        ] {
            broker.run(command);
            let logged = broker.events(event).pop().expect(command);
            assert_eq!(
                [field, "by", "client_id", "peer"].map(|it| &logged[it]),
                [value, "User:ANONYMOUS", "verdict-cli", "127.0.0.1"]
            );
        }
    }
}

#[test]
fn rejected_config_change_is_logged_without_its_value() {
    let broker = Broker::start("").with_orders();
    broker.try_run("topic alter orders --config retention.ms=secret").unwrap_err();
    assert_contains(
        &broker.log(),
        &["rejected a request: config change of TOPIC", "INVALID_CONFIG"],
    );
    assert!(!broker.log().contains("secret"));
}

#[test]
fn rate_limit_drops_no_audit_event() {
    let broker = Broker::start("");
    let names = (0..120).map(|number| format!("t{number}")).collect::<Vec<_>>().join(" ");
    broker.run(&format!("topic create {names}"));
    assert_eq!(broker.events("topic_created").len(), 120);
}

#[test]
fn records_that_retention_deleted_unread_are_reported_everywhere() {
    let broker = Broker::start(PROMPT).with_orders();
    broker.run("topic alter orders --config retention.ms=1");
    broker.wait_for_page("/", "Records were deleted before group");
    broker.wait_for_page(
        "/metrics",
        r#"verdict_unread_deleted_offsets{consumergroup="g",topic="orders"} 3"#,
    );
    assert_contains(&broker.run("group describe g"), &["offsets 2 to 4 of orders-0 were deleted"]);
    assert_eq!(broker.events("records_deleted")[0]["cause"], "retention");
}

/// Leaves a transaction open, and returns the request that would commit it.
fn open_transaction(broker: &Broker, timeout: &str) -> Request {
    broker.produce(
        &format!("orders --transaction open --transactional-id t --transaction-timeout {timeout}"),
        "a:1",
    );
    let state: Value = serde_json::from_str(&broker.run("txn describe t --output json")).unwrap();
    assert_contains(state["client"].as_str().unwrap(), &["verdict-cli", "127.0.0.1"]);
    let end = EndTxnRequestData::default()
        .with_transactional_id("t".to_owned().into())
        .with_committed(true);
    Request::EndTxn(
        end.with_producer_id(state["producer_id"].as_i64().unwrap())
            .with_producer_epoch(state["producer_epoch"].as_i64().unwrap() as i16),
    )
}

#[test]
fn producers_that_fence_each_other_are_named() {
    for options in ["", CLUSTERED] {
        let broker = Broker::start(options).with_orders();
        let mut commit = open_transaction(&broker, "10min");
        for _ in 0..3 {
            call(&broker, 3, &std::mem::replace(&mut commit, open_transaction(&broker, "10min")));
        }
        assert_contains(
            &broker.log(),
            &["a newer producer has its transactional id", r#""client":"old","peer":"127.0.0.1""#],
        );
        broker.wait_for_page("/", "Producers fence each other");
        broker.wait_for_page("/transactions", "verdict-cli");
    }
}

#[test]
fn console_says_which_clients_are_protected() {
    let broker = Broker::start("").with_orders();
    let commit = open_transaction(&broker, "10min");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _connections = ["sarama", "pooled"].map(|client_id| {
        let mut client = runtime.block_on(Client::connect(&broker.address, client_id)).unwrap();
        runtime.block_on(client.call(3, &commit)).unwrap();
        client
    });
    broker.wait_for_page("/", "sarama</bdi>): protected.");
    broker.wait_for_page("/", "pooled</bdi>): partly protected. A late request is dropped");
}

#[test]
fn protected_topic_keeps_its_records_until_the_protection_is_removed() {
    let broker = Broker::start("-o verdict.deletion.protection=true").with_orders();
    let destructive = [
        "topic delete-records orders --before 1 --dry-run",
        "topic delete-records orders --before 1",
        "topic alter orders --config retention.ms=9000000",
        "topic alter orders --config retention.bytes=9000000",
        "topic alter orders --config cleanup.policy=compact --config verdict.deletion.protection=false",
        "topic delete orders",
    ];
    for command in destructive {
        assert_contains(&broker.try_run(command).expect_err(command), &["POLICY_VIOLATION"]);
    }
    broker.run("topic alter orders --config retention.ms=-1");
    broker.run("topic alter orders --config verdict.deletion.protection=false");
    for command in destructive {
        broker.run(command);
    }
}

#[test]
fn dry_run_deletes_nothing() {
    let broker = Broker::start("").with_orders();
    broker.run("topic delete-records orders --before end --dry-run");
    assert_eq!(broker.run("topic consume orders --until-end").lines().count(), 5);
}

#[test]
fn protection_covers_the_compaction_settings_that_remove_records() {
    let broker = Broker::start("-o verdict.deletion.protection=true");
    broker.run(
        "topic create ledger --config cleanup.policy=compact --config min.compaction.lag.ms=9000",
    );
    for config in ["min.compaction.lag.ms=8000", "delete.retention.ms=1"] {
        let result = broker.try_run(&format!("topic alter ledger --config {config}"));
        assert_contains(&result.expect_err(config), &["POLICY_VIOLATION"]);
    }
    broker.run("topic alter ledger --config min.compaction.lag.ms=9001 --config segment.ms=1");
}

#[test]
fn alter_configs_that_omits_the_protection_keeps_it() {
    let broker = Broker::start("");
    broker.run("topic create orders --config verdict.deletion.protection=true");
    let topic = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("orders".to_owned().into());
    let request = AlterConfigsRequestData::default().with_resources(vec![topic]);
    assert_eq!(verdict_core::wire::code_of(&call(&broker, 2, &Request::AlterConfigs(request))), 0);
    assert_contains(&broker.try_run("topic delete orders").unwrap_err(), &["POLICY_VIOLATION"]);
}

#[test]
fn drained_broker_is_shown_as_such() {
    let first = Broker::start(CLUSTERED);
    let _second =
        Broker::start(&format!("--bucket {}/bucket --node-id 2", first.dir.path().display()));
    wait_until("both have joined", || first.run("broker list").lines().count() == 3);
    first.run("broker drain 1");
    let list: Value = serde_json::from_str(&first.run("broker list --output json")).unwrap();
    assert_contains(&list.to_string(), &[r#""drained":true"#, r#""drained":false"#]);
    first.wait_for_page("/ready", "drained: ");
    first.wait_for_page("/metrics", "verdict_cluster_drained 1");
    first.wait_for_page("/", "This broker is drained.");
}

#[test]
fn broker_config_cannot_shorten_the_retention_of_a_protected_topic() {
    let broker = Broker::start("");
    broker.run("topic create orders --config verdict.deletion.protection=true");
    let config = AlterableConfig::default()
        .with_name("log.retention.ms".to_owned().into())
        .with_value(Some("1000".to_owned().into()));
    let all_brokers =
        AlterConfigsResource::default().with_resource_type(4).with_configs(vec![config]);
    let request = Request::IncrementalAlterConfigs(
        IncrementalAlterConfigsRequestData::default().with_resources(vec![all_brokers]),
    );
    for expected in [ErrorCode::PolicyViolation, ErrorCode::None] {
        let Response::IncrementalAlterConfigs(data) = call(&broker, 1, &request) else { panic!() };
        assert_eq!(data.responses[0].error_code, expected.code());
        broker.run("topic alter orders --config retention.ms=-1");
    }
}

#[test]
fn compacted_value_leaves_the_cache_of_a_quiet_partition() {
    let broker = Broker::start(&format!("{CLUSTERED} {PROMPT}"));
    broker.run(
        "topic create users --config cleanup.policy=compact --config max.compaction.lag.ms=500",
    );
    broker.produce("users", "stays:1 erased:PERSONAL erased:");
    wait_until("the value is compacted", || {
        !broker.run("topic consume users --until-end").contains("PERSONAL")
    });
    let mut grep = std::process::Command::new("grep");
    grep.args(["-rq", "--include=*.log", "PERSONAL", "data"]).current_dir(&broker.dir);
    wait_until("no segment has the value", || grep.status().unwrap().code() == Some(1));
}
