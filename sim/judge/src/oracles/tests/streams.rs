//! Tests of O27: the members of a streams group do not run one task at the same time.

use super::*;
use crate::history::{RunningTask, StreamsHeartbeat};

fn running(process: u8, active: bool, us: std::ops::Range<u64>) -> Event {
    let tasks = vec![RunningTask { subtopology: 0, partition: 0, active, since_us: us.start }];
    Event::Streams(StreamsHeartbeat { process, tasks, asked_us: us.end })
}

/// Returns a history in which the first member, of process 0, runs the task from 10 us to 20 us.
fn with_second_member(event: Event) -> HistoryBuilder {
    HistoryBuilder::new().by(1, running(0, true, 10..20)).by(2, event)
}

#[test]
fn task_that_moves_after_the_last_heartbeat_of_its_owner_passes() {
    with_second_member(running(1, true, 21..30)).assert_passes();
}

#[test]
fn standby_in_another_process_passes() {
    with_second_member(running(1, false, 15..30)).assert_passes();
}

#[test]
fn o27_reports_task_that_is_active_twice() {
    with_second_member(running(1, true, 15..30)).assert_violates(27);
}

#[test]
fn o27_reports_standby_in_the_process_of_the_active_task() {
    with_second_member(running(0, false, 15..30)).assert_violates(27);
}
