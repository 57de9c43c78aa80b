//! `torture` and `bench` with brokers of their own, over a temporary folder.
#![cfg(not(madsim))]

use std::process::Command;

/// The exit code, stdout and stderr.
fn verdict(line: &str) -> (Option<i32>, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_verdict")).args(line.split(' ')).output();
    let output = output.expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code(), text(output.stdout), text(output.stderr))
}

#[test]
fn three_members_keep_their_word_through_every_death_that_a_folder_allows() {
    let (code, out, log) =
        verdict("torture --members 3 --rounds 9 --life-ms 200 -o verdict.lease.ms=1500");
    assert_eq!(code, Some(0), "{log}");
    for death in "crash loss pause nap restart twin heir blackout cut-others".split(' ') {
        assert!(out.lines().any(|line| line.starts_with(death)), "{death}\n{out}");
    }
    assert!(out.contains("the lease is 1.5 s\n9 deaths survived: "), "{out}");
}

#[test]
fn a_death_that_cannot_be_brought_about_is_not_passed_over() {
    let (code, _, log) = verdict("torture --members 2 --deaths cut-bucket");
    assert_eq!(code, Some(1));
    assert!(log.contains("`cut-bucket` needs a bucket"), "{log}");
}

#[test]
fn a_member_that_does_not_start_says_why() {
    let (code, _, log) = verdict("torture --members 2 -o verdict.lease.ms=soon");
    assert_eq!(code, Some(1));
    assert!(log.contains("ended by itself") && log.contains("verdict.lease.ms"), "{log}");
}

#[test]
fn the_bench_counts_the_puts_of_commits() {
    let (code, out, log) = verdict("bench --members 2 --workloads commits --seconds 0.1");
    assert_eq!(code, Some(0), "{log}");
    assert!(cell(&out, "2 members, bucket + 0 ms | 100", 7) > 0.0, "{out}");
}

/// The number in a column of the row that begins so.
fn cell(table: &str, row: &str, column: usize) -> f64 {
    let row = table.lines().find(|line| line.starts_with(&format!("| {row} "))).expect(table);
    row.split('|').nth(column).and_then(|cell| cell.trim().parse().ok()).expect(table)
}

#[test]
fn the_bench_measures_the_core_without_a_broker() {
    let (code, out, log) = verdict("bench --core --rounds 1 --seconds 0.02");
    assert_eq!(code, Some(0), "{log}");
    assert!(cell(&out, "produce-100b-x1", 3) > 0.0 && cell(&out, "transactions-1x20p", 3) > 0.0);
}

#[test]
fn the_bench_tells_what_the_writer_beside_a_paced_client_wrote() {
    let broker = verdict_testkit::test_broker::TestBroker::start();
    let workload = "--workloads beside-large-produce --rounds 1 --seconds 0.3";
    let (code, out, log) = verdict(&format!("bench --bootstrap {} {workload}", broker.bootstrap()));
    assert_eq!(code, Some(0), "{log}");
    assert!(cell(&out, "beside-large-produce", 4) > 0.0, "{out}");
}

#[test]
fn the_bench_gets_answers_over_many_connections_however_short_the_round() {
    let broker = verdict_testkit::test_broker::TestBroker::start();
    let workload = "--workloads growth-connections-100$ --rounds 1 --seconds 0.001";
    let (code, out, log) = verdict(&format!("bench --bootstrap {} {workload}", broker.bootstrap()));
    assert_eq!(code, Some(0), "{log}");
    assert!(cell(&out, "growth-connections-100", 3) > 0.0, "{out}");
}
