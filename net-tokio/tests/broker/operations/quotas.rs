//! Tests `verdict quota`.

use serde_json::json;

use super::{Broker, assert_contains};
use crate::support::wait_until;

#[test]
fn list_shows_the_quotas_of_each_kind_of_entity() {
    let broker = Broker::start(&[]);
    broker.run("quota set --user alice producer_byte_rate=1000000 request_percentage=12.5");
    broker.run("quota set --default-user --client-id etl consumer_byte_rate=2000");
    broker.run("quota set --default-client-id controller_mutation_rate=5");
    broker.run("quota set --ip 192.0.2.1 connection_creation_rate=10");
    broker.run("quota set --default-ip connection_creation_rate=1000");
    let expected = [
        "- - 192.0.2.1 connection_creation_rate 10",
        "- - <default> connection_creation_rate 1000",
        "- <default> - controller_mutation_rate 5",
        "<default> etl - consumer_byte_rate 2000",
        "alice - - producer_byte_rate 1000000",
        "alice - - request_percentage 12.5",
    ];
    assert_eq!(broker.rows("quota list"), expected);
}

#[test]
fn json_has_numbers_and_nulls() {
    let broker = Broker::start(&[]);
    broker.run("quota set --user alice producer_byte_rate=1e6");
    let listed: serde_json::Value = broker.run("quota list --output json").parse().unwrap();
    let quota = json!({"user": "alice", "client_id": null, "ip": null, "quota": "producer_byte_rate", "value": 1_000_000});
    assert_eq!(listed, json!([quota]));
}

fn with_quotas() -> Broker {
    let broker = Broker::start(&[]);
    broker.run("quota set --user alice producer_byte_rate=1 consumer_byte_rate=2");
    broker.run("quota set --user alice --client-id etl producer_byte_rate=3");
    broker.run("quota set --default-user producer_byte_rate=4");
    broker
}

#[test]
fn list_shows_only_the_entities_that_match() {
    let broker = with_quotas();
    assert_eq!(broker.rows("quota list --client-id etl"), ["alice etl - producer_byte_rate 3"]);
    assert_eq!(broker.rows("quota list --default-user"), ["<default> - - producer_byte_rate 4"]);
}

#[test]
fn delete_keeps_the_quotas_that_it_does_not_name() {
    let broker = with_quotas();
    broker.run("quota delete --user alice producer_byte_rate");
    let expected = ["alice - - consumer_byte_rate 2", "alice etl - producer_byte_rate 3"];
    assert_eq!(broker.rows("quota list --user alice"), expected);
}

#[test]
fn delete_without_names_removes_all_quotas_of_exactly_that_entity() {
    let broker = with_quotas();
    let deleted =
        ["alice - - consumer_byte_rate 2 deleted", "alice - - producer_byte_rate 1 deleted"];
    assert_eq!(broker.rows("quota delete --user alice"), deleted);
    let kept = ["<default> - - producer_byte_rate 4", "alice etl - producer_byte_rate 3"];
    assert_eq!(broker.rows("quota list"), kept);
}

#[test]
fn deleting_a_quota_that_is_not_set_fails() {
    let broker = with_quotas();
    assert_contains(&broker.error_of("quota delete --user bob"), &["user bob has no quotas"]);
    let error = broker.error_of("quota delete --user alice request_percentage");
    assert_contains(&error, &["user alice has no quota request_percentage"]);
}

#[test]
fn invalid_arguments_are_usage_errors_that_name_the_cause() {
    let broker = Broker::start(&[]);
    for (line, cause) in [
        ("set producer_byte_rate=1", "--default-user"),
        ("delete", "--default-user"),
        ("set --user a producer_byte_rate", "QUOTA=VALUE"),
        ("set --user a producer_rate=1", "producer_byte_rate, consumer_byte_rate"),
        ("set --user a producer_byte_rate=1MB", "without a unit"),
        ("set --user a producer_byte_rate=0", "above 0"),
        ("set --user a producer_byte_rate=inf", "above 0"),
        ("set --user a producer_byte_rate=1 producer_byte_rate=2", "given twice"),
        ("set --user a connection_creation_rate=1", "needs --ip"),
        ("set --default-ip producer_byte_rate=1", "needs a user"),
        ("set --user a --ip 192.0.2.1 producer_byte_rate=1", "cannot be used with"),
        ("set --ip 192.0.2.1 --default-ip connection_creation_rate=1", "cannot be used with"),
        ("set --user a --default-user producer_byte_rate=1", "cannot be used with"),
        ("set --client-id <default> producer_byte_rate=1", "--default-client-id"),
        ("set --user * producer_byte_rate=1", "--default-user"),
    ] {
        assert_contains(&broker.usage_error_of(&format!("quota {line}")), &[cause]);
    }
}

#[test]
fn principal_instead_of_a_user_name_gets_a_warning() {
    let outcome = Broker::start(&[]).try_run("quota set --user User:a producer_byte_rate=1", "");
    assert_contains(&outcome.stderr, &["without the prefix User:"]);
}

#[test]
fn rejection_has_the_reason_of_the_broker() {
    let error = Broker::start(&[]).error_of("quota set --user alice producer_byte_rate=1.5");
    assert_contains(&error, &["user alice", "fractional", "INVALID_REQUEST"]);
}

#[test]
fn user_without_permission_can_neither_list_nor_set_quotas() {
    let mut broker = Broker::with_acls(&[]);
    broker.log_in("PLAIN", "alice", "alice-secret");
    for line in ["quota list", "quota set --user alice producer_byte_rate=1"] {
        assert_contains(&broker.error_of(line), &["CLUSTER_AUTHORIZATION_FAILED"]);
    }
}

#[test]
fn quota_is_managed_through_any_broker_of_a_cluster() {
    let bucket = tempfile::tempdir().unwrap();
    let [first, second, third] = &Broker::three_in(&bucket);
    second.run("quota set --user alice producer_byte_rate=1000");
    wait_until("the quota is listed", || {
        third.rows("quota list") == ["alice - - producer_byte_rate 1000"]
    });
    third.run("quota delete --user alice");
    wait_until("the quota is gone", || first.rows("quota list").is_empty());
}
