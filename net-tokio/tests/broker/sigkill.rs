//! Kills a broker process with SIGKILL under a transactional workload. Every acknowledged commit
//! must survive in full, with no duplicates and no aborted records visible.

use std::process::Command;

use verdict_client::history_recorder::HistoryRecorder;
use verdict_torture::{ExternalBroker, KillCommands, Torture};

async fn survives(rounds: u32, life_ms: u64) {
    let torture = Torture {
        program: env!("CARGO_BIN_EXE_verdict").into(),
        rounds,
        producers: 4,
        life_ms,
        settings: Vec::new(),
    };
    let summary = verdict_torture::run(&torture).await.expect("no violation");
    assert!(summary.committed > 0, "no transaction was committed: {summary}");
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_commits_survive_a_few_kills() {
    survives(5, 1_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes 30 s; `.ci/run nightly` runs it"]
async fn acknowledged_commits_survive_fifty_kills() {
    survives(50, 800).await;
}

/// Runs a shell command and asserts that it succeeds.
fn shell(command: &str) {
    let status = Command::new("sh").args(["-c", command]).status().expect("there is a shell");
    assert!(status.success(), "{command}");
}

#[tokio::test(flavor = "multi_thread")]
async fn external_broker_is_killed_by_command_and_checked() {
    let dir = tempfile::tempdir().expect("the temporary directory is writable");
    let address = crate::support::reserved_address();
    let (program, dir) = (env!("CARGO_BIN_EXE_verdict"), dir.path().display());
    let start = format!(
        "{program} serve --log error --listen {address} --data {dir}/data > {dir}/log 2>&1 & \
         echo $! > {dir}/pid"
    );
    let kill = format!("kill -9 $(cat {dir}/pid)");
    shell(&start);
    let torture = Torture {
        program: "/no/program/of/its/own".into(),
        rounds: 3,
        producers: 4,
        life_ms: 600,
        settings: Vec::new(),
    };
    let there =
        ExternalBroker { address, deaths: Some(KillCommands { kill: kill.clone(), start }) };
    let recorder = HistoryRecorder::default();
    let checked = verdict_torture::run_recorded(&torture, Some(&there), &recorder).await;
    shell(&kill);
    let summary = checked.expect("no violation");
    assert!(summary.committed > 0, "no transaction was committed: {summary}");
    let mut history = Vec::new();
    recorder.write(&mut history).expect("a buffer takes everything");
    let text = String::from_utf8(history).expect("JSON is text");
    assert!(
        text.lines().count() > 100 && text.starts_with("{\"at_us\":"),
        "the history is written as JSON lines"
    );
}
