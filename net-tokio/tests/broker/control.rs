//! Tests the control API as the language kits use it: over HTTP, against a separate broker process.

use std::process::Command;
use std::process::Stdio;

use fastrand::Rng;
use serde_json::{Value, json};
use tokio::sync::watch;
use verdict_client::history_recorder::HistoryRecorder;
use verdict_client::workload::{self, WorkloadTarget};
use verdict_torture::serve_process::ServeProcess;

/// A broker process with the control API, which is killed on drop.
struct ControlledBroker {
    _process: ServeProcess,
    bootstrap: String,
    control: String,
}

impl ControlledBroker {
    fn start() -> Self {
        Self::start_with(&[])
    }

    fn start_with(options: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
        command
            .args(["serve", "--ephemeral", "--listen", "127.0.0.1:0", "--log", "off"])
            .args(["--control", "127.0.0.1:0", "--until-stdin-closes"])
            .args(options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = ServeProcess::spawn(&mut command).unwrap();
        let bootstrap = process.read_address().unwrap();
        let control = process.read_line().unwrap().split(' ').nth(2).unwrap().trim().to_owned();
        Self { _process: process, bootstrap, control }
    }

    /// Sends a request. Returns the status and the response body, which is null if it is not JSON.
    fn call(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        let request = ureq::http::Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.control))
            .body(body.to_owned())
            .expect("a request");
        let agent: ureq::Agent =
            ureq::Agent::config_builder().http_status_as_error(false).build().into();
        let mut response = agent.run(request).expect("the broker responds");
        let text = response.body_mut().read_to_string().unwrap_or_default();
        (response.status().as_u16(), serde_json::from_str(&text).unwrap_or_default())
    }
}

#[test]
fn every_endpoint_in_the_openapi_document_exists() {
    let broker = ControlledBroker::start();
    let (_, described) = broker.call("GET", "/openapi.json", "");
    let paths = described["paths"].as_object().expect("paths");
    assert!(paths.len() > 10, "{paths:?}");
    for (path, commands) in paths {
        let path = path.replace("{fault}", "1").replace("{group}", "g");
        // Without `until_now`, the event stream would never end.
        let path = if path == "/events" { "/events?until_now=true".to_owned() } else { path };
        for command in commands.as_object().expect("verbs").keys() {
            let (status, response) = broker.call(&command.to_uppercase(), &path, "");
            let is_unknown_path =
                response["error"].as_str().is_some_and(|reason| reason.contains("openapi"));
            assert!(status != 405 && !is_unknown_path, "{command} {path}: {status} {response}");
        }
    }
}

#[test]
fn invalid_requests_are_rejected_with_a_reason() {
    let broker = ControlledBroker::start();
    for (path, body, part) in [
        ("/faults", r#"{"at":{"response":"EndTx"},"do":"drop"}"#, "`EndTx`"),
        ("/faults", "{", "EOF"),
        ("/faults", "", "missing field `do`"),
        ("/faults", r#"{"do":"crash","when":"now"}"#, "`when`"),
        ("/advance", r#"{"minutes":1}"#, "`minutes`"),
        ("/advance", r#"{"ms":-1}"#, "-1"),
        ("/advance", r#"{"ms":18446744073709551615}"#, "ten years"),
    ] {
        let (status, response) = broker.call("POST", path, body);
        assert_eq!(status, 400, "{path} {body}");
        let reason = response["error"].as_str().expect("a reason");
        assert!(reason.contains(part), "{path} {body}: {reason}");
    }
    for (command, path, expected) in [
        ("GET", "/faults/7", 404),
        ("GET", "/faults/x", 400),
        ("PUT", "/faults", 405),
        ("GET", "/x", 404),
    ] {
        let (status, response) = broker.call(command, path, "");
        assert_eq!(status, expected, "{command} {path}");
        assert!(response["error"].is_string(), "{command} {path}: {response}");
    }
}

#[test]
fn start_that_a_disk_fault_fails_is_reported_and_can_be_repeated() {
    let broker = ControlledBroker::start();
    for path in ["/crash", "/restart"] {
        broker.call("POST", "/faults", r#"{"at":{"disk":"List"},"do":"io"}"#);
        let (status, response) = broker.call("POST", "/crash", "");
        assert_eq!(status, 503);
        assert!(response["error"].as_str().unwrap().contains("during recovery"), "{response}");
        assert_eq!(broker.call("POST", path, "").0, 200, "{path}");
    }
}

#[test]
fn failed_journal_write_fails_both_health_checks_and_names_the_cause() {
    let address = crate::support::reserved_address();
    let broker = ControlledBroker::start_with(&["-o", &format!("verdict.http.listen={address}")]);
    let get = |path| crate::support::http::get(&address, path);
    assert_eq!(get("/live").status, 200);
    broker.call("POST", "/faults", r#"{"at":{"disk":"WriteSync","path":"journal"},"do":"io"}"#);
    let create = ["topic", "create", "orders", "--bootstrap", &broker.bootstrap];
    let mut client = Command::new(env!("CARGO_BIN_EXE_verdict"));
    let mut client = client.args(create).stderr(Stdio::null()).spawn().expect("it starts");
    crate::support::wait_until("the broker is not live", || get("/live").status == 503);
    client.kill().and_then(|()| client.wait()).expect("the client ends");
    assert_eq!(get("/ready").status, 503);
    for path in ["/live", "/ready", "/"] {
        assert!(get(path).body.contains("storage_failed"), "{path}");
    }
    assert!(get("/metrics").body.contains("verdict_health_problem{cause=\"storage_failed\"} 1"));
}

/// Returns a random control request. Most are valid.
fn random_request(random: &mut Rng) -> (&'static str, Value) {
    let places = [
        json!({"response": "*"}),
        json!({"request": "*"}),
        json!({"response": "EndTxn"}),
        json!({"request": "Produce"}),
        json!({"mark": "txn.prepare.persisted"}),
        json!({"mark": "store.checkpoint.done"}),
        json!({"disk": "WriteSync"}),
        json!({"disk": "*", "after": "txn.prepare.persisted"}),
        json!({"ready": true}),
        json!({}),
    ];
    let acts = [
        "drop",
        "delay 100",
        "refuse NOT_COORDINATOR",
        "hold",
        "crash 5",
        "io",
        "no-space",
        "crash",
        "pause producer-1 200",
        "jump 5000",
        "jump -5000",
        "silence",
        "advance 2000",
        "nonsense",
    ];
    let at = random.choice(&places).cloned();
    let act = random.choice(acts);
    match random.u8(0..10) {
        0 => ("/crash", json!({"down_ms": random.u8(0..50)})),
        1 => ("/restart", json!({})),
        2 => ("/continue", json!({})),
        3 => ("/advance", json!({"ms": random.u64(0..5_000)})),
        _ => ("/faults", json!({"at": at, "nth": random.u8(0..4), "do": act})),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_survive_random_control_requests() {
    for seed in 1..=3 {
        let broker = ControlledBroker::start();
        let target = WorkloadTarget {
            address: broker.bootstrap.clone(),
            topic: "t".to_owned(),
            partitions: 2,
        };
        workload::prepare(&target).await.expect("the broker is ready");
        let recorder = HistoryRecorder::default();
        let (stop, stopped) = watch::channel(false);
        let clients: Vec<_> = (1..=3)
            .map(|client| {
                let load =
                    workload::produce(target.clone(), recorder.clone(), client, stopped.clone());
                tokio::spawn(load)
            })
            .collect();
        let broker = tokio::task::spawn_blocking(move || {
            let mut random = Rng::with_seed(seed);
            for _ in 0..40 {
                let (path, body) = random_request(&mut random);
                let (status, response) = broker.call("POST", path, &body.to_string());
                // A disk fault during startup keeps the broker from becoming ready.
                let is_acceptable =
                    status < 500 || (status == 503 && response["error"].is_string());
                assert!(is_acceptable, "seed {seed}: {path} {body}: {status} {response}");
            }
            broker.call("DELETE", "/faults", "");
            broker.call("POST", "/continue", "");
            // The broker only recovers from a failed fsync by restarting.
            broker.call("POST", "/crash", "");
            broker
        })
        .await
        .expect("no control request causes a server error");
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        recorder.wait_for_commit().await;
        stop.send_replace(true);
        for client in clients {
            client.await.expect("a client does not panic");
        }
        let summary = workload::judge(&target, &recorder, 3).await;
        let summary = summary.unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
        assert!(summary.committed > 0, "seed {seed}: no transaction was committed: {summary}");
        let (status, verdict) = broker.call("GET", "/verdict", "");
        assert_eq!((status, &verdict["holds"]), (200, &json!(true)), "seed {seed}: {verdict}");
    }
}

#[test]
fn records_are_read_back_as_they_were_produced() {
    let broker = ControlledBroker::start();
    assert_eq!(broker.call("POST", "/topics", r#"{"name": "t", "partitions": 2}"#).0, 204);
    let record = json!({
        "key": "k", "value_base64": "AP8=", "headers": [{"key": "h", "value": null}], "partition": 1, "offset": 0, "timestamp": 5
    });
    let records = json!({ "records": [record] });
    assert_eq!(broker.call("POST", "/topics/t/records", &records.to_string()).0, 204);
    assert_eq!(broker.call("GET", "/topics/t/records", ""), (200, records));
    assert_eq!(broker.call("POST", "/groups/g/wait", r#"{"topic": "t", "wait_ms": 0}"#).0, 409);
    assert_eq!(broker.call("GET", "/topics/other/records", "").0, 404);
}

#[test]
fn check_without_any_write_does_not_hold() {
    let (status, body) = ControlledBroker::start().call("GET", "/verdict", "");
    assert_eq!((status, &body["holds"]), (200, &json!(false)), "{body}");
}

#[test]
fn check_of_unknown_topics_does_not_hold() {
    let (status, body) =
        ControlledBroker::start().call("GET", "/verdict?from=ordrs&to=reciepts", "");
    assert_eq!((status, &body["holds"]), (200, &json!(false)), "{body}");
}

#[test]
fn control_api_accepts_and_sends_the_names_that_copied_kits_use() {
    let broker = ControlledBroker::start();
    let actions = ["reject", "refuse"];
    for action in actions {
        let fault = json!({"at": {"request": "EndTxn"}, "do": format!("{action} NOT_COORDINATOR")});
        let (status, response) = broker.call("POST", "/faults", &fault.to_string());
        assert!((200..300).contains(&status), "{action}: {response}");
    }
    let fields = ["fired", "struck"];
    let faults = broker.call("GET", "/faults", "").1.to_string();
    assert!(fields.iter().all(|field| faults.contains(&format!("\"{field}\":"))), "{faults}");
}
