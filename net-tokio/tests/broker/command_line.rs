//! Tests the `verdict` process: its output, its shutdown, and its startup errors.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::ChildStdout;
use std::process::Command;
use std::process::Output;
use std::process::Stdio;
use std::time::Duration;

use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_request::FetchTopic;
use verdict_core::wire::{Request, client};
use verdict_torture::serve_process::ServeProcess;

use crate::support::TIMEOUT;

struct Broker {
    child: ServeProcess,
    stdout: BufReader<ChildStdout>,
    /// The line that the broker prints when it is ready.
    line: String,
}

fn verdict(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(args).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn start_broker(args: &[&str]) -> Broker {
    spawn_broker(&mut verdict(args))
}

fn spawn_broker(command: &mut Command) -> Broker {
    let mut child = ServeProcess::spawn(command).expect("the broker runs");
    let line = child.read_line().expect("a line");
    let stdout = BufReader::new(child.stdout.take().expect("piped"));
    Broker { child, stdout, line }
}

fn startup_error(args: &[&str], code: i32) -> String {
    let Output { status, stderr, stdout } = verdict(args).output().expect("it runs");
    let stderr = String::from_utf8_lossy(&stderr).into_owned();
    assert_eq!(status.code(), Some(code), "{stderr}");
    assert!(stdout.is_empty());
    stderr
}

/// An ApiVersions v0 request.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];

fn signal(broker: &Broker, name: &str) {
    let script = format!("kill -s {name} {}", broker.child.id());
    assert!(Command::new("sh").args(["-c", &script]).status().expect("a shell").success());
}

#[test]
fn broker_prints_its_address_and_stops_cleanly_on_a_signal() {
    for name in ["INT", "TERM"] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let data = dir.path().join("data");
        let data = data.to_str().expect("UTF-8");
        let mut broker = start_broker(&["--listen", "127.0.0.1:0", "--data", data]);
        assert!(broker.line.starts_with("verdict listens on 127.0.0.1:"), "{}", broker.line);
        assert!(broker.line.contains(data), "{}", broker.line);
        assert!(!broker.line.contains(":0 "), "the real port: {}", broker.line);
        assert!(broker.line.ends_with("(persistent, durability fsync)\n"), "{}", broker.line);
        signal(&broker, name);
        let mut rest = String::new();
        broker.stdout.read_to_string(&mut rest).expect("readable");
        assert_eq!(rest, "", "stdout has only one line");
        assert_eq!(broker.child.wait().expect("ended").code(), Some(0), "SIG{name}");
    }
}

/// A KafkaJS consumer crashes if its other connections are closed long before that of its Fetch.
#[test]
fn shutdown_does_not_wait_for_a_fetch_without_records() {
    let topic = "verdict.create.topics=t";
    let mut broker = start_broker(&["--listen", "127.0.0.1:0", "--ephemeral", "-o", topic]);
    let address = broker.line.split_whitespace().nth(3).expect("an address").to_owned();
    let topic = FetchTopic::default()
        .with_topic("t".to_owned().into())
        .with_partitions(vec![Default::default()]);
    let fetch = FetchRequestData::default()
        .with_min_bytes(1)
        .with_max_wait_ms(600_000)
        .with_topics(vec![topic]);
    let fetch = client::encode_request(&Request::Fetch(fetch), 12, 0, None).expect("encodable");
    let mut peer = TcpStream::connect(address).expect("connected");
    peer.write_all(&[&API_VERSIONS[..], &fetch].concat()).expect("written");
    peer.read_exact(&mut [0; 4]).expect("the broker has read the bytes");
    signal(&broker, "TERM");
    let mut log = String::new();
    broker.child.stderr.take().expect("piped").read_to_string(&mut log).expect("readable");
    assert!(log.contains("stopped") && !log.contains("grace period expired"), "{log}");
}

#[test]
fn second_signal_stops_the_broker_immediately() {
    let mut broker = start_broker(&["--listen", "127.0.0.1:0", "--ephemeral"]);
    let address = broker.line.split_whitespace().nth(3).expect("an address").to_owned();
    // A clean shutdown waits two seconds for a client that has sent part of a request.
    let mut peer = TcpStream::connect(address).expect("connected");
    peer.write_all(&[&API_VERSIONS[..], &[0, 0, 0, 9, 1]].concat()).expect("written");
    peer.read_exact(&mut [0; 4]).expect("the broker has read the bytes");
    // Both signals arrive together, however long it takes to send them.
    for name in ["STOP", "INT", "TERM", "CONT"] {
        signal(&broker, name);
    }
    assert_eq!(broker.child.wait().expect("ended").code(), Some(130));
}

#[test]
fn ephemeral_broker_deletes_its_data_on_exit() {
    let mut broker = start_broker(&["serve", "--listen", "127.0.0.1:0", "--ephemeral"]);
    assert!(broker.line.ends_with("(temporary, durability os)\n"), "{}", broker.line);
    let place = broker.line.split_whitespace().find(|word| word.starts_with('/'));
    let place = std::path::PathBuf::from(place.expect("a path"));
    assert!(place.is_dir());
    signal(&broker, "TERM");
    assert_eq!(broker.child.wait().expect("ended").code(), Some(0));
    assert!(!place.exists());
}

#[test]
fn second_broker_on_the_same_data_directory_is_rejected() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let data = dir.path().to_str().expect("UTF-8");
    let args = ["--listen", "127.0.0.1:0", "--data", data];
    let _first = start_broker(&args);
    assert!(startup_error(&args, 4).contains("in use by another broker"));
}

/// Starts a broker in `dir` and stops it cleanly. Returns its log.
fn serve_in(dir: &Path, args: &[&str]) -> String {
    let mut broker =
        spawn_broker(verdict(&["--listen", "127.0.0.1:0"]).args(args).current_dir(dir));
    signal(&broker, "TERM");
    let mut log = String::new();
    broker.child.stderr.take().expect("piped").read_to_string(&mut log).expect("UTF-8");
    log
}

#[test]
fn default_data_directory_inside_another_one_causes_a_warning() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let warning = "the current directory is a data directory";
    assert!(!serve_in(dir.path(), &["--data", "."]).contains(warning));
    assert!(serve_in(dir.path(), &[]).contains(warning));
}

#[test]
fn keep_names_the_damaged_manifest_without_the_advice_for_a_restore() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    serve_in(dir.path(), &["--data", "data"]);
    let back_up = || {
        let mut command = verdict(&["backup", "target", "--data", "data", "--keep", "3"]);
        command.current_dir(&dir).output().expect("it runs")
    };
    assert!(back_up().status.success());
    for manifest in dir.path().join("target/backups").read_dir().expect("listed") {
        std::fs::write(manifest.expect("listed").path(), "corrupt").expect("written");
    }
    let output = back_up();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(error.contains("is corrupt, so nothing was deleted"), "{error}");
}

#[test]
fn kafka_log_directory_is_rejected_unchanged_with_an_import_hint() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in [
        ("meta.properties", "version=1\n"),
        ("__cluster_metadata-0/00000000000000000042.log", "records since the snapshot"),
        ("orders-0/00000000000000000000.log", "records"),
    ] {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        std::fs::write(path, text).expect("written");
    }
    let names = |folder: &Path| {
        let entries = std::fs::read_dir(folder).expect("readable");
        let mut names: Vec<_> = entries.map(|entry| entry.expect("readable").file_name()).collect();
        names.sort();
        names
    };
    let before = names(dir.path());
    let data = dir.path().to_str().expect("UTF-8");
    let message = startup_error(&["--listen", "127.0.0.1:0", "--data", data], 4);
    assert!(message.contains(data) && message.contains("verdict import"), "{message}");
    assert_eq!(names(dir.path()), before, "not even a lock is left");
    assert_eq!(names(&dir.path().join("orders-0")).len(), 1);
}

#[test]
fn connection_limit_reserves_file_descriptors_for_data() {
    let script = "ulimit -n 300 && exec \"$0\" --listen 127.0.0.1:0 --ephemeral";
    let broker = spawn_broker(
        Command::new("sh")
            .args(["-c", script, env!("CARGO_BIN_EXE_verdict")])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null()),
    );
    let address = broker.line.split_whitespace().nth(3).expect("an address");
    let is_served = |stream: &mut TcpStream, timeout| {
        stream.set_read_timeout(Some(timeout)).expect("a timeout");
        stream.write_all(&API_VERSIONS).expect("written");
        stream.read_exact(&mut [0; 4]).is_ok()
    };
    let mut many: Vec<TcpStream> =
        (0..91).map(|_| TcpStream::connect(address).expect("connected")).collect();
    let mut last = many.pop().expect("the 91st");
    assert!(
        many.iter_mut().all(|it| is_served(it, TIMEOUT)),
        "90 of 300 files are for connections"
    );
    assert!(!is_served(&mut last, Duration::from_millis(500)), "the next one waits");
    drop(many);
    assert!(is_served(&mut last, TIMEOUT), "and is served when others leave");
}

#[test]
fn bind_error_names_the_address() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address").to_string();
    assert!(startup_error(&["--listen", &address, "--ephemeral"], 3).contains(&address));
}

#[test]
fn invalid_config_is_rejected_with_file_line_and_key() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("server.properties");
    std::fs::write(&file, "# a comment\nmax.connections=lots\n").expect("written");
    let file = file.to_str().expect("UTF-8");
    let message = startup_error(&["--ephemeral", "--config", file], 2);
    assert!(message.contains("server.properties, line 2: max.connections"), "{message}");
    let message = startup_error(&["--ephemeral", "-o", "no.such.key=1"], 2);
    assert!(message.contains("no.such.key"), "{message}");
    startup_error(&["--ephemeral", "--config", "/no/such/file"], 2);
}

#[test]
fn all_config_errors_are_reported_at_once() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("server.properties");
    let text = "listeners=SASL_SSL://localhost:0\nsuper.users=User:admin\n\
        authorizer.class.name=org.example.Guard\n\
        num.partition=3\nlog.dirs=/disk1,/disk2\n";
    std::fs::write(&file, text).expect("written");
    let message = startup_error(&["serve", file.to_str().expect("UTF-8")], 2);
    let lines: Vec<&str> = message.lines().collect();
    assert_eq!(lines.len(), 5, "{message}");
    assert!(lines[0].contains("ssl.keystore.location: is not set"), "{message}");
    assert!(
        lines[1].contains("sasl.enabled.mechanisms: enables no supported mechanism"),
        "{message}"
    );
    for (line, expected) in lines[2..].iter().zip([
        "line 3: authorizer.class.name: ",
        "did you mean num.partitions?",
        "line 5: log.dirs: ",
    ]) {
        assert!(line.contains("server.properties, line ") && line.contains(expected), "{line}");
    }
}

/// Returns the host and port that the broker advertises in a Metadata v1 response.
fn advertised(address: &str) -> (String, i32) {
    let mut stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream
        .write_all(&[0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 7, 0xff, 0xff, 0, 0, 0, 0])
        .expect("written");
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("a length");
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("a frame");
    // The response starts with the correlation id, the number of brokers, and the first broker's
    // id, host and port.
    assert_eq!(frame[4..8], [0, 0, 0, 1], "one broker");
    let (host, rest) = frame[14..].split_at(usize::from(frame[13]));
    let port = rest.first_chunk().expect("a port");
    (String::from_utf8(host.to_vec()).expect("UTF-8"), i32::from_be_bytes(*port))
}

#[test]
fn kafka_server_properties_set_listeners_and_log_dirs() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("server.properties");
    let data = dir.path().join("kraft-combined-logs");
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\n\
         listeners=PLAINTEXT\\://localhost\\:0,CONTROLLER://localhost:0,OUTSIDE://127.0.0.1:0\n\
         advertised.listeners=PLAINTEXT://inside:1,OUTSIDE://outside:2\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT\n\
         controller.listener.names=CONTROLLER\nnum.io.threads=8\nlog.dirs={}\n",
        data.display()
    );
    std::fs::write(&file, text).expect("written");
    let file = file.to_str().expect("UTF-8");
    let mut broker = start_broker(&["serve", file, "--override", "num.partitions=3"]);
    assert!(broker.line.starts_with("verdict listens on 127.0.0.1:"), "{}", broker.line);
    assert!(broker.line.contains(data.to_str().expect("UTF-8")), "{}", broker.line);
    assert!(data.join("journal-0").exists());
    let mut log = BufReader::new(broker.child.stderr.take().expect("piped"));
    let mut reported = String::new();
    while !reported.contains("OUTSIDE listens on ") {
        assert!(log.read_line(&mut reported).expect("readable") > 0, "{reported}");
    }
    let outside =
        reported.split("OUTSIDE listens on ").nth(1).and_then(|rest| rest.split(';').next());
    let inside = broker.line.split_whitespace().nth(3).expect("an address");
    assert_eq!(advertised(inside), ("inside".to_owned(), 1));
    assert_eq!(advertised(outside.expect("an address")), ("outside".to_owned(), 2));
    signal(&broker, "TERM");
    assert_eq!(broker.child.wait().expect("ended").code(), Some(0));
    assert!(reported.contains("no effect in Verdict: num.io.threads"), "{reported}");
}

#[test]
fn options_follow_the_subcommand_except_the_log_level() {
    for args in [
        ["--log", "error", "serve", "--ephemeral", "--listen", "127.0.0.1:0"],
        ["serve", "--log", "error", "--ephemeral", "--listen", "127.0.0.1:0"],
    ] {
        assert!(start_broker(&args).line.starts_with("verdict listens"), "{args:?}");
    }
    startup_error(&["--ephemeral", "serve", "--listen", "127.0.0.1:0"], 2);
}

#[test]
fn systemd_is_notified_of_readiness_and_shutdown() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("notify");
    let systemd = UnixDatagram::bind(&file).expect("a socket");
    systemd.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let notification = || {
        let mut notification = [0; 200];
        let length = systemd.recv(&mut notification).expect("news");
        String::from_utf8_lossy(&notification[..length]).into_owned()
    };
    let mut command = verdict(&["--listen", "127.0.0.1:0", "--ephemeral"]);
    let mut broker = spawn_broker(command.env("NOTIFY_SOCKET", file));
    let address = broker.line.split_whitespace().nth(3).expect("an address");
    assert_eq!(notification(), format!("READY=1\nSTATUS=Serving clients on {address}\n"));
    signal(&broker, "TERM");
    assert!(notification().starts_with("STOPPING=1\n"));
    assert_eq!(broker.child.wait().expect("ended").code(), Some(0));
}

#[test]
fn man_pages_and_completions_cover_every_subcommand() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let prefix = dir.path().to_str().expect("UTF-8");
    assert!(verdict(&["manuals", prefix]).status().expect("it runs").success());
    let read = |name: &str| std::fs::read_to_string(dir.path().join("share").join(name));
    let help = verdict(&["help"]).output().expect("it runs").stdout;
    let help = String::from_utf8(help).expect("UTF-8");
    let commands = help.split("Commands:").nth(1).and_then(|rest| rest.split("\n\n").next());
    let commands =
        commands.expect("a list").lines().filter_map(|line| line.split_whitespace().next());
    let commands: Vec<&str> = commands.filter(|command| *command != "help").collect();
    assert!(commands.contains(&"serve"), "{help}");
    for command in commands {
        let page = read(&format!("man/man1/verdict-{command}.1")).expect(command);
        assert!(page.contains(".SH OPTIONS"), "{page}");
        for shell in [
            "bash-completion/completions/verdict",
            "zsh/site-functions/_verdict",
            "fish/vendor_completions.d/verdict.fish",
        ] {
            assert!(read(shell).expect(shell).contains(command), "{shell} lacks {command}");
        }
    }
    assert!(read("man/man1/verdict.1").expect("a page").contains("Exit codes"));
}

#[test]
fn broker_rejects_requests_from_a_copy_of_its_bucket() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let log = |bucket: &str| dir.path().join(format!("{bucket}.log"));
    let start = |node: u8, bucket: &str| {
        let address = crate::support::reserved_address();
        let line = format!(
            "serve --node-id {node} --listen {address} --bucket {bucket} --data cache-{node}"
        );
        let mut command = verdict(&line.split(' ').collect::<Vec<_>>());
        let log = std::fs::File::create(log(bucket)).expect("a log file");
        spawn_broker(command.current_dir(&dir).stderr(log))
    };
    let original = start(1, "original");
    signal(&original, "STOP");
    let copied = Command::new("cp").args(["-R", "original", "copy"]).current_dir(&dir).status();
    assert!(copied.expect("it runs").success());
    signal(&original, "CONT");
    let _copy = start(2, "copy");
    crate::support::wait_until("the original rejects the copy's ping", || {
        std::fs::read_to_string(log("original")).expect("readable").contains("a copy of the bucket")
    });
}

#[test]
fn clustered_broker_logs_that_it_empties_its_cache() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let log = dir.path().join("log");
    for is_restart in [false, true] {
        let address = crate::support::reserved_address();
        let line = format!("serve --node-id 1 --listen {address} --bucket bucket --data cache");
        let mut command = verdict(&line.split(' ').collect::<Vec<_>>());
        let file = std::fs::File::create(&log).expect("a log file");
        let mut broker = spawn_broker(command.current_dir(&dir).stderr(file));
        signal(&broker, "TERM");
        broker.child.wait().expect("ended");
        let text = std::fs::read_to_string(&log).expect("readable");
        assert_eq!(text.contains("emptying the cache directory"), is_restart, "{text}");
    }
}

#[test]
fn version_names_the_commit() {
    let output = verdict(&["--version"]).output().expect("it runs");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    let form = regex::Regex::new(r"^verdict [0-9.]+ \(([0-9a-f]{7,}(-dirty)?|unknown)\)\n$");
    assert!(form.expect("a valid pattern").is_match(&text), "{text}");
}
