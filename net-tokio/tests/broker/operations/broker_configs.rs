//! Tests `verdict config`.

use serde_json::json;

use super::{Broker, assert_contains};
use crate::support::wait_until;

const JAAS: &str = "listener.name.other.plain.sasl.jaas.config";

impl Broker {
    /// Returns the rows of a list without `min.insync.replicas`, which always has a cluster-wide default.
    fn configs(&self, line: &str) -> Vec<String> {
        let mut rows = self.rows(line);
        rows.retain(|row| !row.starts_with("min.insync.replicas "));
        rows
    }
}

#[test]
fn cluster_default_takes_effect_until_it_is_deleted() {
    let broker = Broker::start(&[("KAFKA_CREATE_TOPICS", "orders")]);
    let record = "x".repeat(2_000);
    broker.run("config set --cluster message.max.bytes=1000");
    assert_contains(
        &broker.try_run("topic produce orders", &record).stderr,
        &["max.message.bytes"],
    );
    broker.run("config delete --cluster message.max.bytes");
    broker.pipe(&record, "topic produce orders");
}

fn with_configs() -> Broker {
    let broker = Broker::start(&[("KAFKA_LOG_RETENTION_HOURS", "5")]);
    broker.run("config set --cluster message.max.bytes=1000 log.cleanup.policy=compact,delete");
    broker.run("config set --broker 1 message.max.bytes=2000 log.retention.ms=60000");
    broker
}

#[test]
fn list_shows_where_each_dynamic_config_is_set() {
    let expected = [
        "log.cleanup.policy compact,delete cluster - false",
        "log.retention.ms 60000 broker 1 false",
        "message.max.bytes 1000 cluster - false",
        "message.max.bytes 2000 broker 1 false",
    ];
    assert_eq!(with_configs().configs("config list"), expected);
}

#[test]
fn list_of_a_broker_shows_the_dynamic_configs_that_apply_to_it() {
    let expected = [
        "log.cleanup.policy compact,delete cluster 1 false",
        "log.retention.ms 60000 broker 1 false",
        "message.max.bytes 2000 broker 1 false",
    ];
    assert_eq!(with_configs().configs("config list --broker 1"), expected);
}

#[test]
fn list_of_all_configs_includes_static_values_and_defaults() {
    let rows = with_configs().configs("config list --broker 1 --all").join("\n");
    assert_contains(&rows, &["log.retention.hours 5 static", "num.partitions 1 default"]);
}

#[test]
fn names_that_list_prints_are_input_of_delete() {
    let broker = with_configs();
    broker.pipe(&broker.run("config list --cluster --output names"), "config delete --cluster -");
    let kept = ["log.retention.ms 60000 broker 1 false", "message.max.bytes 2000 broker 1 false"];
    assert_eq!(broker.configs("config list"), kept);
}

#[test]
fn deleting_a_config_in_the_wrong_scope_fails() {
    let error = with_configs().error_of("config delete --broker 1 log.cleanup.policy");
    assert_contains(&error, &["broker 1 reports no dynamic config log.cleanup.policy"]);
}

#[test]
fn rejected_config_prevents_the_others() {
    let broker = Broker::start(&[]);
    let error = broker.error_of("config set --cluster message.max.bytes=1000 node.id=7");
    assert_contains(&error, &["Cannot update these configs dynamically", "node.id"]);
    assert_eq!(broker.configs("config list"), [""; 0]);
}

#[test]
fn secret_from_stdin_is_set_but_never_printed() {
    let broker = Broker::start(&[]);
    let input = format!("{JAAS}={} user_a=\"hidden\";\n", super::PLAIN_MODULE);
    let printed = broker.pipe(&input, "config set --broker 1 -");
    assert!(!printed.contains("hidden"), "{printed}");
    let listed: serde_json::Value = broker.run("config list --output json").parse().unwrap();
    let config =
        json!({"config": JAAS, "value": null, "source": "broker", "broker": 1, "sensitive": true});
    assert_eq!(listed[0], config);
}

#[test]
fn error_does_not_repeat_the_rest_of_an_unquoted_secret() {
    let line = "config set --broker 1 listener.name.a.ssl.key.password=my hidden";
    let error = Broker::start(&[]).usage_error_of(line);
    assert!(error.contains("config number 2") && !error.contains("hidden"), "{error}");
}

#[test]
fn invalid_arguments_are_usage_errors_that_name_the_cause() {
    let broker = Broker::start(&[]);
    for (line, cause) in [
        ("set message.max.bytes=1", "--broker <ID>|--cluster"),
        ("delete message.max.bytes", "--broker <ID>|--cluster"),
        ("set --cluster --broker 1 message.max.bytes=1", "cannot be used with"),
        ("set --cluster --loggers root=DEBUG", "cannot be used with"),
        ("set --cluster =1", "KEY=VALUE"),
        ("set --cluster -", "stdin is empty"),
        ("list --all", "--broker"),
        ("list --loggers", "--broker"),
    ] {
        assert_contains(&broker.usage_error_of(&format!("config {line}")), &[cause]);
    }
}

#[test]
fn listener_config_is_deleted_while_the_broker_ignores_dynamic_configs() {
    let data = tempfile::tempdir().unwrap();
    let start = |applies| {
        let log_dirs = ("KAFKA_LOG_DIRS", data.path().to_str().unwrap());
        Broker::start(&[log_dirs, ("KAFKA_VERDICT_DYNAMIC_SETTINGS", applies)])
    };
    start("true").run("config set --broker 1 listener.name.plaintext.max.connections=50");
    start("false").run("config delete --broker 1 listener.name.plaintext.max.connections");
    assert_eq!(start("true").configs("config list"), [""; 0]);
}

#[test]
fn unknown_broker_is_named() {
    let broker = Broker::start(&[]);
    for line in ["list --broker 7", "set --broker 7 a=1", "delete --broker 7 a"] {
        assert_contains(&broker.error_of(&format!("config {line}")), &["broker 7 is not running"]);
    }
}

#[test]
fn log_level_is_changed() {
    let broker = Broker::start(&[]);
    broker.run("config set --broker 1 --loggers root=WARN");
    assert_contains(&broker.configs("config list --broker 1 --loggers").join("\n"), &["root WARN"]);
}

#[test]
fn user_without_permission_can_neither_list_nor_set_configs() {
    let mut broker = Broker::with_acls(&[]);
    broker.log_in("PLAIN", "alice", "alice-secret");
    for line in ["config list", "config set --cluster message.max.bytes=1000"] {
        assert_contains(&broker.error_of(line), &["CLUSTER_AUTHORIZATION_FAILED"]);
    }
}

#[test]
fn config_of_one_broker_is_managed_through_the_others() {
    let bucket = tempfile::tempdir().unwrap();
    let [first, second, _third] = &Broker::three_in(&bucket);
    first.run("config set --broker 3 message.max.bytes=3000");
    assert_eq!(second.configs("config list"), ["message.max.bytes 3000 broker 3 false"]);
    second.run("config delete --broker 3 message.max.bytes");
    assert_eq!(first.configs("config list"), [""; 0]);
}

#[test]
fn cluster_default_reaches_every_broker() {
    let bucket = tempfile::tempdir().unwrap();
    let [_first, second, _third] = &Broker::three_in(&bucket);
    second.run("config set --cluster message.max.bytes=1000");
    for id in 1..=3 {
        wait_until("the broker has the default", || {
            second.configs(&format!("config list --broker {id}"))
                == [format!("message.max.bytes 1000 cluster {id} false")]
        });
    }
}

#[test]
fn list_fails_for_a_killed_broker_but_shows_the_others() {
    let bucket = tempfile::tempdir().unwrap();
    let [first, killed, _third] = Broker::three_in(&bucket);
    first.run("config set --broker 3 message.max.bytes=3000");
    drop(killed);
    let outcome = first.try_run("config list --timeout 1s", "");
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    assert_contains(&outcome.stderr, &["broker 2"]);
    assert_contains(&outcome.stdout, &["3000"]);
}
