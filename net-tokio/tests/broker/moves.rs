//! Tests what the commands that move data carry to the destination, and which losses they reject.
//!
//! `kafka-dirs/two-nodes.tgz` has the log directories of two nodes of Apache Kafka 4.4.0. The topic
//! `ledger` has a replica on each, and got 100 more records after node 2 had stopped.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use rustix::process::Signal;
use verdict_torture::serve_process::ServeProcess;

const VERDICT: &str = env!("CARGO_BIN_EXE_verdict");
const UNLIMITED: &str = "log.retention.ms=-1";

/// A working directory with Kafka's directories and properties files.
struct Workspace(tempfile::TempDir);

impl Workspace {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka-dirs/two-nodes.tgz");
        let unpacked = Command::new("tar").args(["-xzf", archive, "-C"]).arg(dir.path()).status();
        assert!(unpacked.unwrap().success());
        fs::write(dir.path().join("unlimited"), "log.retention.hours=-1\n").unwrap();
        fs::write(dir.path().join("empty"), "").unwrap();
        Self(dir)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(VERDICT);
        command.current_dir(self.0.path()).args(line.split_whitespace());
        command
    }

    /// Runs a command that must exit with `code`, and returns its output.
    #[track_caller]
    fn run(&self, code: i32, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    /// Starts and stops a broker, and returns its log line about inherited values, or "".
    #[track_caller]
    fn serve(&self, arguments: &str) -> String {
        self.serve_during(arguments, |_| {})
    }

    #[track_caller]
    fn serve_during(&self, arguments: &str, client: impl FnOnce(&str)) -> String {
        let path = self.0.path().join("log");
        let log = || fs::read_to_string(&path).unwrap();
        let mut command = self.command(&format!("serve --listen 127.0.0.1:0 {arguments}"));
        command.stdout(Stdio::piped()).stderr(File::create(&path).unwrap());
        let mut broker = ServeProcess::spawn(&mut command).unwrap();
        client(&broker.read_address().unwrap_or_else(|_| panic!("{}", log())));
        broker.signal(Signal::TERM).unwrap();
        assert!(broker.wait().unwrap().success(), "{}", log());
        log().lines().filter(|line| line.contains("defaults inherited")).collect()
    }

    #[track_caller]
    fn assert_unlimited(&self, arguments: &str) {
        let line = self.serve(arguments);
        assert!(line.contains(UNLIMITED), "{line:?}");
    }
}

#[test]
fn import_requires_kafkas_properties_before_it_writes() {
    let work = Workspace::new();
    assert!(work.run(2, "import node-1 node-2 --data data").contains("retention"));
    assert!(!work.0.path().join("data").exists());
}

#[test]
fn comparison_of_a_complete_import_needs_no_properties() {
    let work = Workspace::new();
    work.run(0, "import node-1 --data data --config empty");
    work.run(0, "import node-1 --data data --check");
}

#[test]
fn out_of_sync_replica_is_imported_only_if_the_loss_is_accepted() {
    let work = Workspace::new();
    let import = "import node-2 --data data --config empty";
    assert!(
        work.run(1, import)
            .contains("\n  ledger: partitions 0 may have later records on nodes [1]\n")
    );
    assert!(!work.0.path().join("data").exists());
    work.run(0, &format!("{import} --allow-out-of-sync"));
}

#[test]
fn imported_retention_survives_further_moves() {
    let work = Workspace::new();
    work.run(0, "import node-1 node-2 --data data --config unlimited");
    work.assert_unlimited("--data data");
    work.assert_unlimited("--data data --bucket bucket --node-id 2");
    work.run(0, "import --bucket bucket --data back");
    work.assert_unlimited("--data back");
}

#[test]
fn conversion_to_a_cluster_carries_the_retention() {
    let work = Workspace::new();
    work.serve("unlimited --data data");
    work.assert_unlimited("--data data --bucket bucket --node-id 2");
}

#[test]
fn conversion_to_a_directory_carries_the_retention() {
    let work = Workspace::new();
    work.serve("unlimited --data cache --bucket bucket --node-id 2");
    work.run(0, "import --bucket bucket --data data");
    work.assert_unlimited("--data data");
}

#[test]
fn restore_of_a_directory_carries_the_retention() {
    let work = Workspace::new();
    work.serve("unlimited --data data");
    work.run(0, "backup backups --data data");
    work.run(0, "restore backups --data restored");
    work.assert_unlimited("--data restored");
}

#[test]
fn restore_of_a_bucket_carries_the_retention() {
    let work = Workspace::new();
    work.serve("unlimited --data cache --bucket bucket --node-id 1");
    work.run(0, "backup backups --bucket bucket");
    work.run(0, "restore backups --bucket restored");
    work.assert_unlimited("--data other-cache --bucket restored --node-id 1");
}

#[test]
fn deleted_property_is_not_inherited() {
    let work = Workspace::new();
    work.serve("unlimited --data data");
    assert_eq!(work.serve("--data data"), "");
    assert_eq!(work.serve("--data data --bucket bucket --node-id 1"), "");
}

#[test]
fn export_writes_nothing_if_kafka_would_expire_offsets_earlier() {
    let work = Workspace::new();
    work.serve("--data data -o offsets.retention.minutes=50000");
    assert!(work.run(2, "export kafka --data data").contains("offsets.retention.minutes=50000"));
    assert!(!work.0.path().join("kafka").exists());
}

#[test]
fn export_to_a_shorter_retention_needs_the_loss_to_be_accepted() {
    let work = Workspace::new();
    work.serve("unlimited --data data");
    fs::write(work.0.path().join("week"), "log.retention.hours=168").unwrap();
    assert!(work.run(2, "export kafka --data data --config week").contains(UNLIMITED));
    work.run(0, "export kafka --data data --config week --allow-shorter-retention");
}

#[test]
fn exported_time_index_ends_with_the_largest_timestamp() {
    let work = Workspace::new();
    work.serve_during("--data data", |address| {
        work.run(0, &format!("topic create t --bootstrap {address}"));
        work.run(0, &format!("topic produce t unlimited --bootstrap {address}"));
    });
    work.run(0, "export kafka --data data");
    let read = |kind| fs::read(work.0.path().join(format!("kafka/t-0/{:020}.{kind}", 0))).unwrap();
    let max_timestamp = &read("log")[35..43];
    assert_eq!(read("timeindex"), [max_timestamp, &[0; 4]].concat());
}

#[test]
fn export_carries_the_retention_unless_kafka_has_its_own() {
    let work = Workspace::new();
    work.serve("unlimited --data data");
    for (target, option, is_carried) in
        [("a", "", true), ("b", "--config empty", true), ("c", "--config unlimited", false)]
    {
        let output = work.run(0, &format!("export {target} --data data {option}"));
        assert_eq!(output.contains(UNLIMITED), is_carried, "{output}");
        let log = format!("{target}/__cluster_metadata-0/{:020}.log", 0);
        let log = fs::read(work.0.path().join(log)).unwrap();
        assert_eq!(String::from_utf8_lossy(&log).contains("log.retention.ms"), is_carried);
    }
}

#[test]
fn each_restore_of_a_backup_continues_from_a_higher_leader_epoch() {
    let work = Workspace::new();
    work.run(0, "import node-1 --data data --config unlimited");
    work.run(0, "backup backups --data data");
    let epoch_after_a_restart = |name: &str| -> i32 {
        work.serve(&format!("--data {name}"));
        work.serve_during(&format!("--data {name}"), |address| {
            work.run(0, &format!("topic produce ledger unlimited --bootstrap {address}"));
        });
        let path = work.0.path().join(name).join("ledger-0/leader-epoch-checkpoint");
        let epochs = fs::read_to_string(path).unwrap();
        epochs.lines().last().unwrap().split(' ').next().unwrap().parse().unwrap()
    };
    let mut seen = epoch_after_a_restart("data");
    for name in ["first", "second"] {
        work.run(0, &format!("restore backups --data {name}"));
        let epoch = epoch_after_a_restart(name);
        assert!(epoch - 1 > seen, "the first start of {name} repeats an epoch up to {seen}");
        seen = epoch;
    }
}
