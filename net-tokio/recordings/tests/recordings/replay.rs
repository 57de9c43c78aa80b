//! Replays every recording against an in-process node in virtual time and against a server over
//! TCP.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use verdict_recordings::run::differences;

use verdict_core::in_memory;
use verdict_core::wire::Request;
use verdict_recordings::format::RecordingLine;
use verdict_recordings::peer::{
    NodePeer, Peer, PeerError, PeerOutcome, RestartKind, SnapshotDamage, SocketPeer,
};
use verdict_recordings::{Recording, run};
use verdict_testkit::manual_clock::ManualClock;
use verdict_testkit::test_broker::TestBroker;

/// Number of brokers that run concurrently. They are mostly idle.
const BROKERS: usize = 6;
/// A recording that repeats a step more often than this is replayed only by `.ci/run sim`, against
/// an optimized in-process node.
const TIMES_MAX: u32 = 10_000;

fn files() -> Vec<(String, String)> {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../scenarios/recordings");
    let entries = std::fs::read_dir(dir).expect("the recordings directory exists");
    let paths = entries.map(|entry| entry.expect("the directory is readable").path());
    let mut files: Vec<(String, String)> = paths
        .map(|path| {
            assert_eq!(path.extension().and_then(|e| e.to_str()), Some("txt"), "{path:?}");
            let name =
                path.file_stem().expect("the file has a name").to_string_lossy().into_owned();
            (name, std::fs::read_to_string(&path).expect("the file is readable"))
        })
        .collect();
    files.sort();
    files
}

fn recordings() -> Vec<Recording> {
    let read = |(name, text): &(String, String)| Recording::parse(name, text);
    files().iter().map(|file| read(file).unwrap_or_else(|error| panic!("{error}"))).collect()
}

fn assert_none(differences: &[String]) {
    assert!(differences.is_empty(), "\n{}\n", differences.join("\n"));
}

#[test]
fn recordings_are_formatted_and_start_with_a_comment() {
    for (name, text) in files() {
        let recording = Recording::parse(&name, &text).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(recording.to_string(), text, "{name}.txt");
        assert!(
            text.starts_with("# "),
            "{name}.txt: the first line must be a comment that describes the recording"
        );
        for line in &recording.lines {
            let RecordingLine::Ask(ask) = line else { continue };
            let is_later = ask.words.iter().any(|word| word == "later");
            assert_eq!(ask.kafka.is_empty(), is_later, "{name}.txt: {}", line.question());
        }
    }
}

#[test]
fn in_process_node_matches_the_recordings_in_both_orders() {
    let mut all = Vec::new();
    for config in [in_memory::small().with_server_defaults(), in_memory::small()] {
        for recording in recordings().iter().filter(|recording| !takes_too_long(recording)) {
            let peer = NodePeer::start_from(config.clone(), recording.settings());
            all.extend(differences(recording, &mut peer.expect("the config is valid"), ""));
        }
    }
    assert_none(&all);
}

#[test]
fn in_process_node_replay_is_deterministic() {
    for recording in recordings().iter().filter(|recording| !takes_too_long(recording)) {
        let replay = || {
            let mut peer = NodePeer::start(recording.settings()).expect("the config is valid");
            run(recording, &mut peer, "")
        };
        assert_eq!(replay(), replay(), "{}", recording.name);
    }
}

/// Applies `snapshots` to every producer snapshot under a directory.
fn damage_snapshots(dir: &Path, snapshots: SnapshotDamage) {
    for entry in std::fs::read_dir(dir).expect("the directory is readable") {
        let path = entry.expect("the directory is readable").path();
        if path.is_dir() {
            damage_snapshots(&path, snapshots);
        } else if path.extension().is_some_and(|extension| extension == "snapshot") {
            let file = std::fs::OpenOptions::new()
                .write(true)
                .open(&path)
                .expect("failed to open the snapshot");
            let length = file.metadata().expect("failed to stat the snapshot").len() as usize;
            match snapshots.length(length) {
                Some(length) => {
                    file.set_len(length as u64).expect("failed to truncate the snapshot");
                }
                None => std::fs::remove_file(&path).expect("failed to delete the snapshot"),
            }
        }
    }
}

/// A server on which time passes only when the recording waits.
struct ManualClockPeer<'a> {
    socket: SocketPeer<'a>,
    clock: Arc<ManualClock>,
    /// The number of requests that the server will have handled once the last one arrives.
    expected_requests: u64,
}

impl ManualClockPeer<'_> {
    fn advance(&self, ms: u64) {
        self.clock.wait_for_requests(self.expected_requests);
        self.clock.advance(Duration::from_millis(ms));
    }
}

impl Peer for ManualClockPeer<'_> {
    fn send(&mut self, conn: &str, version: i16, request: &Request) -> Result<(), PeerError> {
        self.advance(0);
        self.expected_requests = self.clock.handled_requests() + 1;
        self.socket.send(conn, version, request)
    }

    fn receive(&mut self, conn: &str) -> Result<PeerOutcome, PeerError> {
        let outcome = self.socket.receive(conn)?;
        // A malformed request does not reach the node.
        if matches!(outcome, PeerOutcome::Closed) {
            self.expected_requests = 0;
        }
        Ok(outcome)
    }

    fn wait_ms(&mut self, ms: u64) {
        self.advance(ms);
    }

    fn wall_ms(&self) -> i64 {
        self.clock.wall_ms()
    }

    fn restart(&mut self, how: RestartKind, snapshots: SnapshotDamage) -> Result<(), PeerError> {
        self.socket.restart(how, snapshots)
    }
}

fn over_a_socket(recording: &Recording) -> Vec<String> {
    let settings: Vec<(&str, &str)> = recording.settings().collect();
    let clock = Arc::default();
    let mut broker = TestBroker::start_with_clock(&settings, &clock);
    let address = broker.bootstrap();
    let restart = |how, snapshots| {
        let down = |data: &Path| damage_snapshots(data, snapshots);
        match how {
            RestartKind::Clean => broker.restart_after(down),
            RestartKind::Crash => broker.crash_after(down),
        }
        Ok(())
    };
    let socket = SocketPeer::new(address, Some(Box::new(restart)));
    differences(recording, &mut ManualClockPeer { socket, clock, expected_requests: 0 }, "")
}

/// Returns whether a step is repeated so often that it needs optimization, and no real disk.
fn takes_too_long(recording: &Recording) -> bool {
    let times = |word: &String| word.strip_prefix("times=").and_then(|times| times.parse().ok());
    recording.lines.iter().any(|line| match line {
        RecordingLine::Ask(ask) => {
            ask.words.iter().filter_map(times).any(|times: u32| times > TIMES_MAX)
        }
        _ => false,
    })
}

#[test]
fn server_over_tcp_matches_the_recordings() {
    let waiting: Vec<Recording> =
        recordings().into_iter().filter(|recording| !takes_too_long(recording)).collect();
    let waiting = Mutex::new(waiting);
    let next = || waiting.lock().expect("the mutex is not poisoned").pop();
    let found = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..BROKERS {
            scope.spawn(|| {
                while let Some(recording) = next() {
                    let differences = over_a_socket(&recording);
                    found.lock().expect("the mutex is not poisoned").extend(differences);
                }
            });
        }
    });
    assert_none(&found.into_inner().expect("the mutex is not poisoned"));
}
