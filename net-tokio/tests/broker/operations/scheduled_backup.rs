//! Runs the commands of the manual's systemd service for backups.

use std::process::Command;

use super::{Broker, VERDICT};

const SERVICE: &str = include_str!("../../../../docs/manual/examples/verdict-backup.service");
const ALERTS: &str = include_str!("../../../../docs/manual/examples/backup-alerts.yaml");

#[test]
fn service_takes_a_backup_and_writes_the_metric_that_the_alerts_use() {
    let broker = Broker::start(&[("KAFKA_CREATE_TOPICS", "orders")]);
    let dir = broker.dir.path();
    for key in ["ExecStart=", "ExecStartPost="] {
        let line = SERVICE.lines().find_map(|line| line.strip_prefix(key)).unwrap();
        let script = line
            .replace("%%", "%")
            .replace("/usr/bin/verdict", "\"$0\"")
            .replace("/var/backups/verdict", "backups")
            .replace("/var/lib/verdict", "data");
        let output =
            Command::new("sh").args(["-c", &script, VERDICT]).current_dir(dir).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    }
    let sample = std::fs::read_to_string(dir.join("last-success.prom")).unwrap();
    let (metric, seconds) = sample.strip_suffix('\n').unwrap().split_once(' ').unwrap();
    assert!(ALERTS.contains(&format!("absent({metric})")), "{sample}");
    assert!(seconds.parse::<u64>().unwrap() > 1_700_000_000, "{sample}");
}
