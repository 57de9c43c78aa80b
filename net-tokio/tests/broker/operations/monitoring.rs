//! Tests the log, the metrics, `verdict health` and the record browser.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use super::{Broker, VERDICT, assert_contains};
use crate::client_security::path;

/// `alice:alice-secret` and `alice:wrong` in Base64.
pub(super) const ALICE: &str = "YWxpY2U6YWxpY2Utc2VjcmV0";
pub(super) const WRONG_PASSWORD: &str = "YWxpY2U6d3Jvbmc=";

impl Broker {
    /// Returns the whole response to a GET request.
    pub(super) fn get(&self, path: &str, credentials: Option<&str>) -> String {
        let mut stream = TcpStream::connect(&self.http).unwrap();
        let header =
            credentials.map(|it| format!("Authorization: Basic {it}\r\n")).unwrap_or_default();
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: {}\r\n{header}Connection: close\r\n\r\n",
            self.http
        )
        .unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    /// Waits for lines in the log, which another thread writes.
    #[expect(clippy::disallowed_methods, reason = "the test waits for a real process")]
    fn assert_logged(&self, parts: &[&str]) {
        for _ in 0..100 {
            if parts.iter().all(|part| self.log().contains(part)) {
                return;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        assert_contains(&self.log(), parts);
    }

    fn health(&self, options: &[&str]) -> std::process::Output {
        let mut command = Command::new(VERDICT);
        command
            .arg("health")
            .args(options)
            .env("KAFKA_VERDICT_HTTP_LISTEN", &self.http)
            .output()
            .unwrap()
    }
}

#[test]
fn denials_and_failed_authentications_are_logged_and_counted() {
    let mut broker = Broker::with_acls(&[]);
    broker.run("topic create orders");
    broker.log_in("PLAIN", "alice", "alice-secret");
    broker.error_of("topic delete orders");
    broker.log_in("PLAIN", "alice", "wrong");
    broker.error_of("topic list");
    broker.assert_logged(&["User:alice", "denied", "authentication failed"]);
    assert!(!broker.log().contains("-secret"), "{}", broker.log());
    assert_contains(
        &broker.get("/metrics", None),
        &[
            "verdict_failed_authentications_total{listener=\"SASL_PLAINTEXT\"} 1",
            "errors_total{request=\"DeleteTopics\",error=\"TOPIC_AUTHORIZATION_FAILED\"} 1",
        ],
    );
}

#[test]
fn metric_has_the_version_of_the_broker() {
    let sample = format!("\nverdict_build_info{{version=\"{}\"}} 1\n", env!("CARGO_PKG_VERSION"));
    await_page(&Broker::start(&[]), "/metrics", None, &[&sample]);
}

#[test]
fn newline_in_a_transactional_id_does_not_start_a_log_line() {
    let broker = Broker::start(&[]);
    broker.run("topic create orders");
    for _ in 0..2 {
        broker.pipe("x\n", "topic produce orders --transaction open --transactional-id a\nFORGED");
    }
    broker.assert_logged(&["fences the previous one", "FORGED"]);
    assert!(!broker.log().contains("\nFORGED"), "{}", broker.log());
}

#[test]
fn health_succeeds_only_while_the_broker_serves() {
    let mut broker = Broker::start(&[]);
    assert_eq!(broker.health(&[]).status.code(), Some(0));
    broker.child.kill().unwrap();
    broker.child.wait().unwrap();
    assert_eq!(broker.health(&[]).status.code(), Some(1));
}

#[test]
fn broker_without_its_signing_keys_is_live_but_not_ready() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/keys", silent.local_addr().unwrap());
    let package = "org.apache.kafka.common.security.oauthbearer";
    let broker = Broker::start(&[
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://localhost:0"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "OAUTHBEARER"),
        (
            "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_OAUTHBEARER_SASL_JAAS_CONFIG",
            &format!("{package}.OAuthBearerLoginModule required;"),
        ),
        (
            "KAFKA_LISTENER_NAME_SASL__PLAINTEXT_OAUTHBEARER_SASL_SERVER_CALLBACK_HANDLER_CLASS",
            &format!("{package}.OAuthBearerValidatorCallbackHandler"),
        ),
        ("KAFKA_SASL_OAUTHBEARER_JWKS_ENDPOINT_URL", &url),
        ("KAFKA_SASL_OAUTHBEARER_EXPECTED_AUDIENCE", "kafka"),
        ("KAFKA_SASL_OAUTHBEARER_EXPECTED_ISSUER", "issuer"),
    ]);
    assert_eq!(broker.health(&["--live"]).status.code(), Some(0));
    assert_contains(&String::from_utf8_lossy(&broker.health(&[]).stderr), &["503", "not ready"]);
}

#[test]
fn record_browser_is_disabled_by_default() {
    let broker = Broker::start(&[]);
    broker.write_transactions();
    let page = broker.get("/records?name=orders", None);
    assert!(page.starts_with("HTTP/1.1 403") && !page.contains("second"), "{page}");
}

#[test]
fn record_browser_shows_the_status_of_each_record() {
    let broker = Broker::start(&[("KAFKA_VERDICT_CONSOLE_RECORDS", "true")]);
    broker.write_transactions();
    let page = broker.get("/records?name=orders", None);
    let rows: Vec<&str> = page.split("<tr class=").skip(1).collect();
    assert_contains(rows[0], &[">committed<", "first"]);
    assert_contains(rows[2], &[">aborted<", "second"]);
    assert_contains(rows[4], &[">pending<", "&lt;third&gt;", "trace"]);
    let from_offset = broker.get("/records?name=orders&from=3", None);
    assert!(
        from_offset.contains("third") && !from_offset.contains("<code>second"),
        "{from_offset}"
    );
}

#[test]
fn record_browser_requires_a_user_with_read_permission() {
    let broker = Broker::with_acls(&[("KAFKA_VERDICT_CONSOLE_RECORDS", "true")]);
    broker.write_transactions();
    broker.run("acl create --principal alice --operation describe --topic orders");
    for (credentials, status) in
        [(None, "401"), (Some(WRONG_PASSWORD), "401"), (Some(ALICE), "403")]
    {
        let page = broker.get("/records?name=orders", credentials);
        assert!(page[9..].starts_with(status) && !page.contains("third"), "{page}");
    }
    broker.run("acl create --principal alice --operation read --topic orders");
    assert_contains(&broker.get("/records?name=orders", Some(ALICE)), &["third"]);
}

#[test]
fn record_browser_rejects_the_password_of_a_listener_that_requires_a_certificate() {
    for (client_auth, is_rejected) in [("required", true), ("none", false)] {
        let broker = Broker::with_acls(&[
            ("KAFKA_VERDICT_CONSOLE_RECORDS", "true"),
            ("KAFKA_LISTENERS", "SASL_SSL://localhost:0"),
            ("KAFKA_LISTENER_NAME_SASL__SSL_SSL_CLIENT_AUTH", client_auth),
            ("KAFKA_SSL_KEYSTORE_TYPE", "PEM"),
            ("KAFKA_SSL_KEYSTORE_LOCATION", &path("server.pem")),
            ("KAFKA_SSL_TRUSTSTORE_TYPE", "PEM"),
            ("KAFKA_SSL_TRUSTSTORE_LOCATION", &path("ca.pem")),
        ]);
        // A correct password gets no 401 while the listener still waits for its dynamic configuration.
        let first = broker.get("/", Some(ALICE));
        assert!(is_rejected || !first.starts_with("HTTP/1.1 401"), "{first}");
        await_page(&broker, "/ready", None, &["HTTP/1.1 200"]);
        let page = broker.get("/records?name=orders", Some(ALICE));
        assert_eq!(page.starts_with("HTTP/1.1 401"), is_rejected, "{page}");
    }
}

fn with_visible_transactions() -> Broker {
    let broker = Broker::start(&[("KAFKA_VERDICT_CONSOLE_RECORDS", "true")]);
    broker.write_transactions();
    broker.pipe("blocked\n", "topic produce orders");
    broker
}

#[test]
fn record_page_says_whether_a_consumer_can_see_the_record() {
    let broker = with_visible_transactions();
    let page = |offset| broker.get(&format!("/record?name=orders&partition=0&from={offset}"), None);
    assert_contains(&page(0), &["All consumers can receive", "Committed"]);
    assert_contains(&page(2), &["its transaction was aborted"]);
    assert_contains(&page(5), &["the open transaction at offset 4"]);
}

#[test]
fn record_search_shows_only_matches() {
    let page = with_visible_transactions().get("/records?name=orders&search=locke", None);
    assert!(page.contains("from=5") && !page.contains("from=2"), "{page}");
}

#[test]
fn whole_value_needs_the_same_permission_as_the_list_of_records() {
    let broker = Broker::with_acls(&[("KAFKA_VERDICT_CONSOLE_RECORDS", "true")]);
    broker.write_transactions();
    let get = |path, user| broker.get(&format!("{path}?name=orders&partition=0&from=0"), user);
    for path in ["/record", "/value"] {
        assert_contains(&get(path, None), &["HTTP/1.1 401"]);
        assert_contains(&get(path, Some(ALICE)), &["HTTP/1.1 403"]);
    }
    broker.run("acl create --principal alice --operation read --topic orders");
    assert!(get("/value", Some(ALICE)).ends_with("\r\n\r\nfirst"));
}

/// Starts two brokers, with the topic `wide` and a committed transaction in all its partitions.
pub(super) fn cluster(
    start: fn(&[(&str, &str)]) -> Broker,
    bucket: &tempfile::TempDir,
) -> [Broker; 2] {
    let jaas = format!(
        "{} username=\"admin\" password=\"admin-secret\" user_admin=\"admin-secret\" user_alice=\"alice-secret\";",
        super::PLAIN_MODULE
    );
    let brokers = ["1", "2"].map(|id| {
        start(&[
            ("KAFKA_NODE_ID", id),
            ("KAFKA_VERDICT_BUCKET", bucket.path().to_str().unwrap()),
            ("KAFKA_VERDICT_LEASE_MS", "60000"),
            ("KAFKA_VERDICT_CONSOLE_RECORDS", "true"),
            ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "2"),
            ("KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS", "2"),
            ("KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
            ("KAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG", &jaas),
        ])
    });
    brokers[1].run("topic create wide --partitions 2");
    let records: String = (0..8).map(|key| format!("{key}=value-{key}\n")).collect();
    brokers[1].pipe(&records, "topic produce wide --key-separator = --transaction commit");
    brokers
}

/// Waits until a page has all of these texts.
#[expect(clippy::disallowed_methods, reason = "polls a real process")]
pub(super) fn await_page(broker: &Broker, path: &str, credentials: Option<&str>, texts: &[&str]) {
    for _ in 0..600 {
        let page = broker.get(path, credentials);
        if texts.iter().all(|text| page.contains(text)) {
            return;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    assert_contains(&broker.get(path, credentials), texts);
}

#[test]
fn console_of_any_broker_shows_the_whole_cluster() {
    let bucket = tempfile::tempdir().unwrap();
    let brokers = cluster(Broker::start, &bucket);
    brokers[0].run("group reset readers --topic wide --to earliest");
    brokers[0].pipe("pending\n", "topic produce wide --transaction open --transactional-id stuck");
    for broker in &brokers {
        await_page(broker, "/transactions", None, &["stuck", "This transaction blocks"]);
        await_page(broker, "/group?name=readers", None, &["wide-0", "wide-1"]);
        await_page(
            broker,
            "/record?name=wide&partition=0&from=0",
            None,
            &["Committed", "wide-1", "Transactional id"],
        );
    }
}

#[test]
fn console_omits_aborted_records_from_the_lag_or_says_that_it_counts_them() {
    let broker = Broker::start(&[("KAFKA_CREATE_TOPICS", "orders")]);
    broker.run("group reset readers --topic orders --to earliest");
    broker.pipe("a\nb\n", "topic produce orders --transaction abort");
    broker.pipe("c\n", "topic produce orders");
    await_page(&broker, "/group?name=readers", None, &["Total lag: 1."]);
    broker.pipe(&"d\n".repeat(30), "topic produce orders --transaction abort");
    for page in ["/", "/groups", "/group?name=readers"] {
        await_page(
            &broker,
            page,
            None,
            &["above 20 in a partition can include transaction markers and aborted records"],
        );
    }
}

#[test]
fn lag_metrics_include_the_partitions_of_other_brokers() {
    let bucket = tempfile::tempdir().unwrap();
    let brokers = cluster(Broker::start, &bucket);
    // Each broker leads one partition of the topic, and coordinates one of these groups.
    brokers[0].run("group reset a --topic wide --to earliest");
    brokers[0].run("group reset b --topic wide --to earliest");
    for broker in &brokers {
        // The lag is eight records and two markers.
        let texts = ["topic=\"wide\"} 10\n", "\nverdict_group_offsets_omitted 0\n"];
        await_page(broker, "/metrics", None, &texts);
        let page = broker.get("/metrics", None);
        let lags = page.lines().filter(|line| line.starts_with("kafka_consumergroup_lag{"));
        assert_eq!(lags.count(), 2, "{page}");
    }
}

#[test]
fn lag_metrics_omit_only_the_partitions_of_a_hung_broker() {
    let bucket = tempfile::tempdir().unwrap();
    let [hung, _, broker] = &["1", "2", "3"].map(|id| {
        Broker::start(&[
            ("KAFKA_NODE_ID", id),
            ("KAFKA_VERDICT_BUCKET", bucket.path().to_str().unwrap()),
            ("KAFKA_VERDICT_LEASE_MS", "60000"),
            ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "3"),
        ])
    });
    // Each broker leads one partition of the topic, and coordinates one of the groups.
    broker.run("topic create wide --partitions 3");
    for group in ["a", "b", "c"] {
        broker.run(&format!("group reset {group} --topic wide --to earliest"));
    }
    let script = format!("kill -s STOP {}", hung.child.id());
    assert!(Command::new("sh").args(["-c", &script]).status().unwrap().success());
    await_page(broker, "/metrics", None, &["\nverdict_group_offsets_omitted 1\n"]);
}

#[test]
fn records_of_another_broker_need_the_permission_of_the_console_user() {
    let bucket = tempfile::tempdir().unwrap();
    let [broker, _other] = &cluster(Broker::with_acls, &bucket);
    let paths = [0, 1].map(|partition| format!("/value?name=wide&partition={partition}&from=0"));
    broker.run("acl create --principal alice --operation describe --topic wide");
    for path in &paths {
        await_page(broker, path, Some(ALICE), &["HTTP/1.1 403"]);
    }
    broker.run("acl create --principal alice --operation read --topic wide");
    for path in &paths {
        await_page(broker, path, Some(ALICE), &["value-"]);
    }
}
