//! `torture` and `bench` with clusters of their own, over a temporary folder.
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
    let row = out.lines().find(|line| line.starts_with("| 2 members, bucket + 0 ms | 100 |"));
    let puts = row.and_then(|row| row.split('|').nth(7)?.trim().parse::<f64>().ok());
    assert!(puts.is_some_and(|puts| puts > 0.0), "{out}");
}
