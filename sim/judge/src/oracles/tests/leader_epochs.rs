use super::*;

/// Returns a log with one record in each of the two leader epochs.
fn log(epochs: [i32; 2]) -> [ObservedBatch; 2] {
    let [first, second] = epochs;
    [
        ObservedBatch { leader_epoch: first, ..plain(0, 7, 0, &[1]) },
        ObservedBatch { leader_epoch: second, ..plain(1, 7, 1, &[2]) },
    ]
}

fn end_offset_response(asked: i32, epoch: i32, end: i64) -> HistoryBuilder {
    end_offset_response_from(0, asked, epoch, end)
}

/// Like the previous helper, for a log whose start offset advanced after the final read.
fn end_offset_response_from(log_start: i64, asked: i32, epoch: i32, end: i64) -> HistoryBuilder {
    let event = Event::LeaderEpochEnded { part: 0, asked, epoch, end, log_start };
    written().final_read(0, &log([3, 5]), &[]).then(event)
}

fn written() -> HistoryBuilder {
    let first = HistoryBuilder::new().sent(1, 0, None, 7, 0).acked(1, 0);
    first.sent(2, 0, None, 7, 0).acked(2, 1)
}

#[test]
fn leader_epoch_ends_where_the_next_begins() {
    end_offset_response(3, 3, 1).assert_passes();
    end_offset_response(5, 5, 2).assert_passes();
    // Records may have been appended since the final read.
    end_offset_response(5, 5, 3).assert_passes();
    end_offset_response(4, 3, 1).assert_passes();
    end_offset_response_from(2, 3, 3, 2).assert_passes();
}

#[test]
fn o9_reports_wrong_leader_epoch_end_offset() {
    end_offset_response(3, 3, 0).assert_violates(9);
    end_offset_response(3, 3, 2).assert_violates(9);
    end_offset_response(3, -1, -1).assert_violates(9);
    end_offset_response(5, 5, 1).assert_violates(9);
}

#[test]
fn o9_reports_decreasing_leader_epoch() {
    written().final_read(0, &log([5, 3]), &[]).assert_violates(9);
}
