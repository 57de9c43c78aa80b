//! Tests the start of a broker without an authorizer on data that has ACLs.

use std::process::{Command, Stdio};

use verdict_torture::serve_process::ServeProcess;

use super::{Broker, VERDICT, assert_contains};

const AUTHORIZER: &str = "KAFKA_AUTHORIZER_CLASS_NAME";

/// Creates an ACL with these storage settings, and starts a broker with only those.
fn check_start(storage: &[(&str, &str)]) {
    let secured = [
        (AUTHORIZER, "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("KAFKA_SUPER_USERS", "User:ANONYMOUS"),
    ];
    let mut broker = Broker::start(&[storage, &secured].concat());
    broker.run("topic create orders");
    broker.run("acl create --principal bob --operation read --topic orders");
    broker.child.crash().unwrap();

    let mut command = Command::new(VERDICT);
    command.args(["serve", "--config-from-env"]).env_clear().envs(storage.iter().copied());
    let log = tempfile::NamedTempFile::new().unwrap();
    command.env("KAFKA_LISTENERS", "PLAINTEXT://localhost:0");
    command.stdout(Stdio::piped()).stderr(log.reopen().unwrap());
    let mut process = ServeProcess::spawn(&mut command).unwrap();
    assert!(process.read_address().is_err(), "the broker has started");
    let code = process.wait().unwrap().code();
    let stderr = std::fs::read_to_string(log.path()).unwrap();
    assert_eq!(code, Some(2), "{stderr}");
    assert_contains(&stderr, &["authorizer.class.name", "empty value"]);

    let open = Broker::start(&[storage, &[(AUTHORIZER, "")]].concat());
    assert_contains(&open.run("topic list"), &["orders"]);
}

#[test]
fn standalone_broker_needs_an_authorizer_or_an_empty_value() {
    let data = tempfile::tempdir().unwrap();
    check_start(&[("KAFKA_LOG_DIRS", data.path().to_str().unwrap())]);
}

#[test]
fn clustered_broker_needs_an_authorizer_or_an_empty_value() {
    let [data, bucket] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    check_start(&[
        ("KAFKA_LOG_DIRS", data.path().to_str().unwrap()),
        ("KAFKA_VERDICT_BUCKET", bucket.path().to_str().unwrap()),
        ("KAFKA_NODE_ID", "1"),
    ]);
}
