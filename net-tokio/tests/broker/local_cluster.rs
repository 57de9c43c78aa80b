//! Tests `verdict torture` and `verdict bench` with local clusters that use a temporary directory
//! as their bucket.

use std::process::Command;

/// Runs `verdict` and returns its exit code, stdout and stderr.
fn verdict(line: &str) -> (Option<i32>, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_verdict")).args(line.split(' ')).output();
    let output = output.expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code(), text(output.stdout), text(output.stderr))
}

#[test]
fn three_brokers_survive_every_fault_that_needs_no_s3_bucket() {
    let (code, out, log) =
        verdict("torture --brokers 3 --rounds 9 --uptime-ms 200 -o verdict.lease.ms=1500");
    assert_eq!(code, Some(0), "{log}");
    for fault in "kill-broker long-crash pause-broker lease-pause shutdown replace-broker \
                  takeover-crash crash-all cut-brokers"
        .split(' ')
    {
        assert!(out.lines().any(|line| line.starts_with(fault)), "{fault}\n{out}");
    }
    assert!(out.contains("the lease is 1.5 s\n9 faults survived: "), "{out}");
}

#[test]
fn torture_without_records_is_incomplete() {
    let (code, _, log) = verdict("torture --producers 0 --rounds 0 --uptime-ms 20");
    assert_eq!(code, Some(1));
    assert!(log.contains("the test is incomplete"), "{log}");
}

#[test]
fn torture_without_a_fault_says_so() {
    let (code, _, log) = verdict("torture --rounds 0 --uptime-ms 200");
    assert_eq!(code, Some(0), "{log}");
    assert!(log.contains("no fault was injected") && !log.contains("under faults"), "{log}");
}

#[test]
fn requested_fault_without_its_prerequisite_is_an_error() {
    let (code, _, log) = verdict("torture --brokers 2 --faults cut-bucket");
    assert_eq!(code, Some(1));
    assert!(log.contains("`cut-bucket` requires an s3:// bucket"), "{log}");
}

#[test]
fn broker_startup_failure_is_reported_with_its_cause() {
    let (code, _, log) = verdict("torture --brokers 2 -o verdict.lease.ms=soon");
    assert_eq!(code, Some(1));
    assert!(log.contains("exited unexpectedly") && log.contains("verdict.lease.ms"), "{log}");
}

#[test]
fn bench_counts_puts_per_commit() {
    let (code, out, log) = verdict("bench --brokers 2 --workloads commits --seconds 0.1");
    assert_eq!(code, Some(0), "{log}");
    assert!(cell(&out, "2 brokers, bucket + 0 ms | 100", 7) > 0.0, "{out}");
}

/// Returns the number in the given column of the table row that starts with `row`.
fn cell(table: &str, row: &str, column: usize) -> f64 {
    let row = table.lines().find(|line| line.starts_with(&format!("| {row} "))).expect(table);
    row.split('|').nth(column).and_then(|cell| cell.trim().parse().ok()).expect(table)
}

#[test]
fn bench_measures_the_core_without_a_broker() {
    let (code, out, log) = verdict("bench --core --rounds 1 --seconds 0.02");
    assert_eq!(code, Some(0), "{log}");
    assert!(cell(&out, "produce-100b-x1", 3) > 0.0 && cell(&out, "transactions-1x20p", 3) > 0.0);
}

#[test]
fn bench_reports_background_throughput_next_to_a_paced_client() {
    let broker = verdict_testkit::test_broker::TestBroker::start();
    let workload = "--workloads beside-large-produce --rounds 1 --seconds 0.3";
    let (code, out, log) = verdict(&format!("bench --bootstrap {} {workload}", broker.bootstrap()));
    assert_eq!(code, Some(0), "{log}");
    assert!(cell(&out, "beside-large-produce", 4) > 0.0, "{out}");
}

#[test]
fn bench_gets_responses_on_many_connections_in_a_very_short_round() {
    let broker = verdict_testkit::test_broker::TestBroker::start();
    let workload = "--workloads growth-connections-100$ --rounds 1 --seconds 0.001";
    let (code, out, log) = verdict(&format!("bench --bootstrap {} {workload}", broker.bootstrap()));
    assert_eq!(code, Some(0), "{log}");
    assert!(cell(&out, "growth-connections-100", 3) > 0.0, "{out}");
}
