use super::*;

/// Returns a log with one record in each of the two leader epochs.
fn log(epochs: [i32; 2]) -> [Batch; 2] {
    let [first, second] = epochs;
    [
        Batch { leader_epoch: first, ..plain(0, 7, 0, &[1]) },
        Batch { leader_epoch: second, ..plain(1, 7, 1, &[2]) },
    ]
}

fn told(asked: i32, epoch: i32, end: i64) -> Story {
    told_from(0, asked, epoch, end)
}

/// Like the previous helper, for a log whose start offset advanced after the final read.
fn told_from(log_start: i64, asked: i32, epoch: i32, end: i64) -> Story {
    let event = Event::LeaderEpochEnded { part: 0, asked, epoch, end, log_start };
    written().read(0, &log([3, 5]), &[]).then(event)
}

fn written() -> Story {
    let first = Story::new().sent(1, 0, None, (7, 0)).acked(1, 0);
    first.sent(2, 0, None, (7, 0)).acked(2, 1)
}

#[test]
fn leader_epoch_ends_where_the_next_begins() {
    told(3, 3, 1).silent();
    told(5, 5, 2).silent();
    // Records may have been appended since the final read.
    told(5, 5, 3).silent();
    told(4, 3, 1).silent();
    told_from(2, 3, 3, 2).silent();
}

#[test]
fn o9_reports_wrong_leader_epoch_end_offset() {
    told(3, 3, 0).speaks(9);
    told(3, 3, 2).speaks(9);
    told(3, -1, -1).speaks(9);
    told(5, 5, 1).speaks(9);
}

#[test]
fn o9_reports_decreasing_leader_epoch() {
    written().read(0, &log([5, 3]), &[]).speaks(9);
}
