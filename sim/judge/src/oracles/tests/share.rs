use super::*;
use crate::history::ShareEvent;

const FIRST: ClientId = 2;
const SECOND: ClientId = 3;

fn log() -> [ObservedBatch; 1] {
    [plain(0, 7, 0, &[1])]
}

/// Returns a history with one record at offset 0.
fn written() -> HistoryBuilder {
    HistoryBuilder::new().sent(1, 0, None, 7, 0).acked(1, 0)
}

impl HistoryBuilder {
    /// Delivers offset 0 in response to a request that is sent after the previous event.
    fn delivered(self, member: ClientId, count: i16) -> Self {
        let asked_us = self.at_us + 1;
        self.delivered_in(member, count, &log(), asked_us)
    }

    fn delivered_in(
        self,
        member: ClientId,
        count: i16,
        batches: &[ObservedBatch],
        asked_us: u64,
    ) -> Self {
        let (acquired, batches) = (vec![(0, count)], batches.to_vec());
        self.by(
            member,
            Event::Share(ShareEvent::Delivered { part: 0, acquired, batches, asked_us }),
        )
    }

    fn accepting(self, member: ClientId) -> Self {
        self.by(member, Event::Share(ShareEvent::Finishing { part: 0, offsets: vec![0] }))
    }

    fn accepted(self, member: ClientId) -> Self {
        let asked_us = self.at_us + MS;
        let (held, finished) = (vec![0], vec![0]);
        let event = ShareEvent::Acknowledged { part: 0, held, finished, asked_us };
        self.accepting(member).by(member, Event::Share(event))
    }

    fn ended(self) -> Self {
        self.final_read(0, &log(), &[])
    }

    #[track_caller]
    fn assert_o26_reports(&self, text: &str) {
        self.assert_violates(26);
        let found = check_history(&self.history);
        assert!(found.iter().all(|it| it.what.contains(text)), "{found:?}");
    }
}

#[test]
fn record_may_move_to_another_member_that_accepts_it() {
    written().delivered(FIRST, 1).delivered(SECOND, 2).accepted(SECOND).ended().assert_passes();
}

#[test]
fn record_may_be_delivered_again_after_an_unconfirmed_acceptance() {
    let unconfirmed = written().delivered(FIRST, 1).accepting(FIRST);
    unconfirmed.delivered(SECOND, 2).accepted(SECOND).ended().assert_passes();
}

#[test]
fn delayed_response_is_not_a_delivery_after_the_acceptance() {
    let accepted = written().delivered(SECOND, 2).accepted(SECOND);
    accepted.delivered_in(FIRST, 1, &log(), 0).ended().assert_passes();
}

#[test]
fn record_at_its_delivery_limit_need_not_be_finished() {
    written().delivered(FIRST, 5).ended().assert_passes();
    let lost = Event::Share(ShareEvent::FetchLost { part: 0 });
    written().delivered(FIRST, 4).by(FIRST, lost).ended().assert_passes();
}

#[test]
fn o26_reports_delivery_of_an_accepted_record() {
    let history = written().delivered(FIRST, 1).accepted(FIRST).delivered(SECOND, 2).ended();
    history.assert_o26_reports("after it was finished");
}

#[test]
fn o26_reports_two_holders() {
    let history = written().delivered(FIRST, 1).delivered(SECOND, 2).accepted(FIRST).ended();
    history.assert_o26_reports("while another member held it");
}

#[test]
fn late_acknowledgement_succeeds_without_a_lock_only_if_the_record_is_deleted() {
    for (log_start, is_reported) in [(0, true), (1, false)] {
        let late = written().delivered(FIRST, 1).delivered(SECOND, 2).accepted(FIRST);
        let fetch = ObservedFetch {
            broker: 0,
            part: 0,
            committed: false,
            from: 1,
            asked_us: late.at_us + 1,
            high_watermark: 1,
            last_stable: 1,
            log_start,
            aborted: Vec::new(),
            batches: Vec::new(),
            is_final: false,
        };
        let found = check_history(&late.fetched(fetch).ended().history);
        assert_eq!(found.iter().any(|it| it.what.contains("another member held")), is_reported);
    }
}

#[test]
fn o26_reports_delivery_beyond_the_limit() {
    written().delivered(FIRST, 6).ended().assert_o26_reports("too often");
}

#[test]
fn o26_reports_record_that_is_never_finished() {
    written().delivered(FIRST, 4).ended().assert_o26_reports("never finished");
}

#[test]
fn group_may_skip_only_a_record_that_compaction_can_remove() {
    // Records 1 and 8 share a key.
    let first_skipped = |second| {
        let log = [plain(0, 7, 0, &[1, second])];
        let delivery = ShareEvent::Delivered {
            part: 0,
            acquired: vec![(1, 1)],
            batches: log.to_vec(),
            asked_us: 0,
        };
        written()
            .then(Event::Compacts { tombstones_expire: false })
            .sent(second, 0, None, 7, 0)
            .acked(second, 1)
            .by(FIRST, Event::Share(delivery))
            .by(FIRST, Event::Share(ShareEvent::Finishing { part: 0, offsets: vec![1] }))
            .final_read(0, &log, &[])
    };
    first_skipped(8).assert_passes();
    first_skipped(2).assert_o26_reports("never finished");
}

#[test]
fn o26_reports_acquired_record_without_its_batch() {
    let history = written().delivered_in(FIRST, 1, &[], 0).accepted(FIRST).ended();
    history.assert_o26_reports("lacks its batch");
}

#[test]
fn o26_reports_delivery_of_an_aborted_record() {
    let log = [data(0, 7, 0, 0, &[1]), marker(1, 7, 1, false)];
    let begun = HistoryBuilder::new().then(Event::Begun { txn: 1, id: 1 });
    let aborted = begun.sent(1, 0, Some(1), 7, 0).acked(1, 0).aborted(1);
    let history = aborted.delivered_in(FIRST, 1, &log[..1], 0).final_read(0, &log, &[(7, 0)]);
    history.assert_o26_reports("its transaction was aborted");
}

fn after_lost_fetches(history: HistoryBuilder) -> HistoryBuilder {
    (0..5).fold(history, |history, _| {
        history.by(FIRST, Event::Share(ShareEvent::FetchLost { part: 0 }))
    })
}

#[test]
fn lost_fetches_excuse_no_record_that_was_sent_later() {
    after_lost_fetches(written()).ended().assert_passes();
    let later = after_lost_fetches(HistoryBuilder::new()).sent(1, 0, None, 7, 0).acked(1, 0);
    later.ended().assert_o26_reports("never finished");
}

#[test]
fn lost_fetches_before_a_delivery_do_not_add_to_its_count() {
    after_lost_fetches(written()).delivered(FIRST, 1).ended().assert_o26_reports("never finished");
}

#[test]
fn accepted_record_stays_finished_after_lost_fetches() {
    let accepted = after_lost_fetches(written().delivered(FIRST, 1)).accepted(FIRST);
    accepted.delivered(SECOND, 2).ended().assert_o26_reports("after it was finished");
}

#[test]
fn delivery_that_lost_fetches_excuse_is_not_counted_as_judged() {
    let tally = |history: HistoryBuilder| {
        assess_history(&history.ended().history).account.judged[&Subject::ShareRecords]
    };
    assert_eq!(tally(written().delivered(FIRST, 1).accepted(FIRST)), Tally { judged: 1, total: 1 });
    assert_eq!(
        tally(after_lost_fetches(written().delivered(FIRST, 1))),
        Tally { judged: 0, total: 1 }
    );
}
