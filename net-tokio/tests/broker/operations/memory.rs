//! Tests that consumers cannot make the broker exceed `verdict.memory.bytes` or its file descriptors.

use std::io::{self, Write};

use super::Broker;

const LIMIT_BYTES: u64 = 128 << 20;
/// Without a bound, their responses would need four times the limit.
const CONSUMERS: usize = 24;
const TOPIC_BYTES: usize = 24 << 20;

fn assert_consumers_stay_within_the_limit(variables: &[(&str, &str)], client: &str) {
    let limit = LIMIT_BYTES.to_string();
    let mut broker =
        Broker::start(&[&[("KAFKA_VERDICT_MEMORY_BYTES", &*limit)], variables].concat());
    client.clone_into(&mut broker.client);
    broker.run("topic create large --partitions 24");
    let record = "x".repeat((128 << 10) - 1);
    let mut producer = broker.command("topic produce large --json").spawn().unwrap();
    for index in 0..TOPIC_BYTES >> 17 {
        let stdin = producer.stdin.as_mut().unwrap();
        writeln!(stdin, r#"{{"partition": {}, "value": "{record}"}}"#, index % 24).unwrap();
    }
    assert!(producer.wait().unwrap().success());

    std::thread::scope(|scope| {
        for _ in 0..CONSUMERS {
            scope.spawn(|| {
                let mut consumer =
                    broker.command("topic consume large --until-end").spawn().unwrap();
                let bytes = io::copy(consumer.stdout.as_mut().unwrap(), &mut io::sink()).unwrap();
                assert!(consumer.wait().unwrap().success());
                assert_eq!(bytes, TOPIC_BYTES as u64);
            });
        }
    });
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.child.id())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak_kib: u64 = peak.trim().trim_end_matches(" kB").parse().unwrap();
    assert!(peak_kib << 10 < LIMIT_BYTES, "the peak was {peak}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads the peak memory from /proc")]
fn plaintext_consumers_stay_within_the_memory_limit() {
    assert_consumers_stay_within_the_limit(&[], "");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads the peak memory from /proc")]
fn tls_consumers_stay_within_the_memory_limit() {
    let stores = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores");
    assert_consumers_stay_within_the_limit(
        &[
            ("KAFKA_LISTENERS", "SSL://localhost:0"),
            ("KAFKA_SSL_KEYSTORE_TYPE", "PEM"),
            ("KAFKA_SSL_KEYSTORE_LOCATION", &format!("{stores}/server.pem")),
        ],
        &format!(
            "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={stores}/ca.pem"
        ),
    );
}

#[test]
fn fetch_of_more_partitions_than_file_descriptors_does_not_block_the_node() {
    let mut limited = std::process::Command::new("/bin/sh");
    limited.args(["-c", r#"ulimit -n 400 && exec "$0" "$@""#, super::VERDICT]);
    let sends_all_from_files =
        [("KAFKA_VERDICT_SENDFILE_MIN_BYTES", "1"), ("KAFKA_VERDICT_CACHE_BYTES", "0")];
    let broker = Broker::start_as(limited, &sends_all_from_files);
    broker.run("topic create wide --partitions 500");
    let records: String =
        (0..500).map(|index| format!("{{\"partition\": {index}, \"value\": \"x\"}}\n")).collect();
    broker.pipe(&records, "topic produce wide --json");
    assert_eq!(broker.run("topic consume wide --until-end").lines().count(), 500);
    super::assert_contains(
        &broker.get("/metrics", None),
        &["verdict_node_blocking_fetches_total 0\n"],
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has transparent huge pages")]
fn only_the_buffer_of_the_journal_gets_huge_pages() {
    let broker = Broker::start(&[]);
    broker.run("topic create large");
    broker.pipe(&"x".repeat(500_000), "topic produce large");
    let read = |name: &str| {
        std::fs::read_to_string(format!("/proc/{}/{name}", broker.child.id())).unwrap()
    };
    assert!(!read("status").contains("THP_enabled:\t1"));
    let mode = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    if !mode.is_ok_and(|mode| mode.contains("[madvise]") || mode.contains("[always]"))
        || !read("smaps").contains(" hg")
    {
        return crate::support::report_skipped("this machine has no huge pages or no direct I/O");
    }
    let memory = read("smaps_rollup");
    let huge = memory.lines().find_map(|line| line.strip_prefix("AnonHugePages:")).unwrap();
    assert_ne!(huge.trim(), "0 kB");
}
