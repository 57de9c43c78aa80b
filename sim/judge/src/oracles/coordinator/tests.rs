//! Linearizable and non-linearizable histories of one transactional id.

use crate::history::{Event, History, TxnRequestKind};
use crate::oracles::tests::check_history;

const TIMEOUT_MS: i32 = 3_000;

const INIT: TxnRequestKind = TxnRequestKind::Init { timeout_ms: TIMEOUT_MS };
const COMMIT: TxnRequestKind = TxnRequestKind::End { commit: true, bumps: false };
const ABORT: TxnRequestKind = TxnRequestKind::End { commit: false, bumps: false };
const COMMIT_V5: TxnRequestKind = TxnRequestKind::End { commit: true, bumps: true };
const ABORT_V5: TxnRequestKind = TxnRequestKind::End { commit: false, bumps: true };
const PRODUCE: TxnRequestKind = TxnRequestKind::Produce { part: Some(0), adds: true };
const OFFSETS: TxnRequestKind = TxnRequestKind::CommitOffsets { group: 0, adds: false };
const ADD_OFFSETS: TxnRequestKind = TxnRequestKind::AddOffsets { group: 0 };

fn add() -> TxnRequestKind {
    TxnRequestKind::AddPartitions { parts: vec![0] }
}

const NO_PRODUCER: (i64, i16) = (-1, -1);
const A0: (i64, i16) = (7, 0);
const A1: (i64, i16) = (7, 1);
const A2: (i64, i16) = (7, 2);

/// One step of a test history.
#[derive(Clone, Debug)]
enum TestStep {
    /// A request with the producer that sent it, the error code, and the producer in the response.
    Ask(TxnRequestKind, (i64, i16), i16, (i64, i16)),
    /// The same, sent by another client.
    Other(TxnRequestKind, (i64, i16), i16, (i64, i16)),
    /// A request without a response. The client abandons the connection.
    Lost(TxnRequestKind, (i64, i16)),
    /// A delay, in milliseconds.
    Wait(u64),
    Jump,
    /// The harness changes the epoch.
    Moved((i64, i16)),
    Crash,
}
use TestStep::{Ask, Crash, Jump, Lost, Moved, Other, Wait};

/// Returns a request whose response has only an error code.
fn request(ask: TxnRequestKind, producer: (i64, i16), code: i16) -> TestStep {
    Ask(ask, producer, code, NO_PRODUCER)
}

fn history(steps: &[TestStep]) -> History {
    let mut history = History::default();
    let (mut at_us, mut conn, mut request) = (0, 1, 0);
    for step in steps {
        at_us += 1_000;
        match step {
            Ask(ask, producer, ..) | Other(ask, producer, ..) | Lost(ask, producer) => {
                request += 1;
                let client = if matches!(step, Other(..)) { 2 } else { 1 };
                let asked = Event::TxnAsked {
                    request,
                    conn: conn + u64::from(client) * 100,
                    id: 1,
                    pid: producer.0,
                    epoch: producer.1,
                    ask: ask.clone(),
                };
                history.push(at_us, client, asked);
                at_us += 1_000;
                if let Ask(_, _, code, (pid, epoch)) | Other(_, _, code, (pid, epoch)) = *step {
                    history.push(
                        at_us,
                        client,
                        Event::TxnAnswered { request, code, pid, epoch, of_old: false },
                    );
                } else {
                    conn += 1;
                }
            }
            Wait(ms) => at_us += ms * 1_000,
            Jump => history.push(at_us, 0, Event::ClockJumped),
            Crash => {
                history.push(at_us, 0, Event::Crashed);
                history.push(at_us, 0, Event::Served);
            }
            &Moved((pid, epoch)) => {
                history.push(at_us, 0, Event::EpochMoved { id: 1, pid, epoch });
            }
        }
    }
    history
}

fn is_linearizable(steps: &[TestStep]) -> bool {
    check_history(&history(steps)).is_empty()
}

/// Returns the steps in which a pre-KIP-890 producer begins a transaction.
fn begun() -> Vec<TestStep> {
    vec![Ask(INIT, NO_PRODUCER, 0, A0), request(add(), A0, 0)]
}

/// Returns the steps in which a transaction.version 2 producer begins a transaction.
fn begun_v2() -> Vec<TestStep> {
    vec![Ask(INIT, NO_PRODUCER, 0, A0), request(PRODUCE, A0, 0)]
}

fn after(mut before: Vec<TestStep>, steps: impl IntoIterator<Item = TestStep>) -> Vec<TestStep> {
    before.extend(steps);
    before
}

#[test]
fn valid_coordinator_responses_are_accepted() {
    let table: Vec<(&str, Vec<TestStep>)> = vec![
        ("commit", after(begun(), [request(COMMIT, A0, 0)])),
        ("retried commit", after(begun(), [request(COMMIT, A0, 0), request(COMMIT, A0, 0)])),
        ("markers in flight", after(begun(), [request(COMMIT, A0, 0), request(add(), A0, 51)])),
        ("next transaction", after(begun(), [request(COMMIT, A0, 0), request(add(), A0, 0)])),
        (
            "lost response",
            after(begun(), [Lost(COMMIT, A0), request(COMMIT, A0, 51), request(COMMIT, A0, 0)]),
        ),
        ("EndTxn v5", after(begun_v2(), [Ask(COMMIT_V5, A0, 0, A1)])),
        ("retried EndTxn v5", after(begun_v2(), [Lost(COMMIT_V5, A0), Ask(COMMIT_V5, A0, 0, A1)])),
        (
            "abort of an empty transaction",
            vec![Ask(INIT, NO_PRODUCER, 0, A0), Ask(ABORT_V5, A0, 0, A1)],
        ),
        (
            "new producer instance",
            after(
                begun(),
                [
                    Other(INIT, NO_PRODUCER, 51, NO_PRODUCER),
                    Other(INIT, NO_PRODUCER, 0, A2),
                    request(COMMIT, A0, 90),
                ],
            ),
        ),
        ("transaction timeout", after(begun(), [Wait(3_100), request(COMMIT, A0, 90)])),
        (
            "early timeout after a clock jump and a restart",
            after(begun(), [Jump, Crash, request(COMMIT, A0, 90)]),
        ),
        (
            "lost InitProducerId fences the producer",
            after(begun(), [Lost(INIT, NO_PRODUCER), request(COMMIT, A0, 90)]),
        ),
        (
            "failed write takes effect",
            after(begun(), [request(COMMIT, A0, 16), request(COMMIT, A0, 0)]),
        ),
        (
            "failed write takes effect after a crash",
            after(
                begun(),
                [
                    request(COMMIT, A0, 0),
                    request(add(), A0, 16),
                    request(COMMIT, A0, 0),
                    Crash,
                    request(ABORT, A0, 0),
                ],
            ),
        ),
        (
            "failed write has no effect",
            after(begun(), [request(COMMIT, A0, 16), request(add(), A0, 0)]),
        ),
        ("offsets", after(begun(), [request(ADD_OFFSETS, A0, 0), request(OFFSETS, A0, 0)])),
        ("offset commit without AddOffsetsToTxn", after(begun(), [request(OFFSETS, A0, 48)])),
    ];
    for (what, steps) in table {
        assert!(is_linearizable(&steps), "{what}: {:?}", check_history(&history(&steps)));
    }
}

#[test]
fn valid_epoch_bumps_are_accepted() {
    let table: Vec<(&str, Vec<TestStep>)> = vec![
        ("epoch bump", vec![Ask(INIT, NO_PRODUCER, 0, A0), Ask(INIT, A0, 0, A1)]),
        (
            "retried epoch bump",
            vec![Ask(INIT, NO_PRODUCER, 0, A0), Lost(INIT, A0), Ask(INIT, A0, 0, A1)],
        ),
        (
            "epoch bump retried after a restart",
            vec![Ask(INIT, NO_PRODUCER, 0, A0), Lost(INIT, A0), request(INIT, A0, 90)],
        ),
        (
            "epoch exhaustion",
            vec![
                Ask(INIT, NO_PRODUCER, 0, A0),
                Moved((7, 32_766)),
                Ask(INIT, NO_PRODUCER, 0, (9, 0)),
            ],
        ),
    ];
    for (what, steps) in table {
        assert!(is_linearizable(&steps), "{what}: {:?}", check_history(&history(&steps)));
    }
}

#[test]
fn invalid_coordinator_responses_are_reported() {
    let table: Vec<(&str, Vec<TestStep>)> = vec![
        ("commit of an open transaction is rejected", after(begun(), [request(COMMIT, A0, 48)])),
        (
            "retried commit is rejected",
            after(begun(), [request(COMMIT, A0, 0), request(COMMIT, A0, 48)]),
        ),
        (
            "abort succeeds after a commit",
            after(begun(), [request(COMMIT, A0, 0), request(ABORT, A0, 0)]),
        ),
        ("only producer is fenced", after(begun(), [request(COMMIT, A0, 90)])),
        (
            "clock jump without a restart fences the producer",
            after(begun(), [Jump, request(COMMIT, A0, 90)]),
        ),
        ("only producer is unknown", after(begun(), [request(COMMIT, A0, 49)])),
        (
            "CONCURRENT_TRANSACTIONS without a pending transition",
            after(begun(), [request(add(), A0, 51)]),
        ),
        ("EndTxn v5 does not bump the epoch", after(begun_v2(), [Ask(COMMIT_V5, A0, 0, A0)])),
        (
            "retried EndTxn v5 is fenced",
            after(begun_v2(), [Ask(COMMIT_V5, A0, 0, A1), Ask(COMMIT_V5, A0, 90, NO_PRODUCER)]),
        ),
        (
            "commit of an empty transaction succeeds",
            vec![Ask(INIT, NO_PRODUCER, 0, A0), Ask(COMMIT_V5, A0, 0, A1)],
        ),
        (
            "commit is rejected after an accepted batch",
            after(begun_v2(), [Ask(COMMIT_V5, A0, 48, NO_PRODUCER)]),
        ),
        (
            "offset commit is rejected after AddOffsetsToTxn",
            after(begun(), [request(ADD_OFFSETS, A0, 0), request(OFFSETS, A0, 48)]),
        ),
        ("batch of the only producer is fenced", after(begun_v2(), [request(PRODUCE, A0, 47)])),
        (
            "delayed pre-v5 EndTxn takes effect after later requests succeeded",
            after(
                begun(),
                [
                    Lost(COMMIT, A0),
                    request(COMMIT, A0, 0),
                    request(add(), A0, 0),
                    request(COMMIT, A0, 0),
                    request(add(), A0, 0),
                    request(ABORT, A0, 48),
                ],
            ),
        ),
    ];
    for (what, steps) in table {
        assert!(!is_linearizable(&steps), "{what}");
    }
}

#[test]
fn invalid_epoch_bumps_and_fencing_are_reported() {
    let table: Vec<(&str, Vec<TestStep>)> = vec![
        (
            "InitProducerId succeeds during an open transaction",
            after(begun(), [Other(INIT, NO_PRODUCER, 0, A1)]),
        ),
        (
            "epoch is returned twice",
            vec![Ask(INIT, NO_PRODUCER, 0, A0), Other(INIT, NO_PRODUCER, 0, A0)],
        ),
        ("epoch is skipped", vec![Ask(INIT, NO_PRODUCER, 0, A0), Other(INIT, NO_PRODUCER, 0, A2)]),
        (
            "producer id changes before epoch exhaustion",
            vec![Ask(INIT, NO_PRODUCER, 0, A0), Other(INIT, NO_PRODUCER, 0, (8, 0))],
        ),
        (
            "fenced producer is served",
            after(
                begun(),
                [
                    Other(INIT, NO_PRODUCER, 51, NO_PRODUCER),
                    Other(INIT, NO_PRODUCER, 0, A2),
                    request(add(), A0, 0),
                ],
            ),
        ),
        (
            "failed fencing bumped the epoch",
            after(
                begun(),
                [
                    Other(INIT, NO_PRODUCER, 16, NO_PRODUCER),
                    Other(INIT, NO_PRODUCER, 51, NO_PRODUCER),
                    Other(INIT, NO_PRODUCER, 0, (7, 3)),
                ],
            ),
        ),
    ];
    for (what, steps) in table {
        assert!(!is_linearizable(&steps), "{what}");
    }
}

/// Marks the last response as coming from a replaced coordinator.
fn with_stale_response(mut history: History) -> History {
    let entries = history.entries.iter_mut().rev();
    for entry in entries {
        if let Event::TxnAnswered { of_old, .. } = &mut entry.event {
            *of_old = true;
            break;
        }
    }
    history
}

#[test]
fn stale_response_from_replaced_coordinator_is_allowed() {
    // The replaced coordinator does not know about the producer that contacted its successor.
    let steps = after(begun(), [Ask(INIT, NO_PRODUCER, 51, NO_PRODUCER), request(add(), A0, 0)]);
    assert!(!is_linearizable(&steps));
    assert!(check_history(&with_stale_response(history(&steps))).is_empty());
    // A response that implies a successful write is still checked.
    let steps = after(begun(), [request(COMMIT, A0, 0), Ask(INIT, NO_PRODUCER, 0, (9, 0))]);
    assert!(!check_history(&with_stale_response(history(&steps))).is_empty());
}

#[test]
fn clustered_coordinator_may_reject_verification_during_pending_transition() {
    let batch = TxnRequestKind::Produce { part: Some(0), adds: false };
    let rejected = after(begun(), [Wait(3_100), request(batch, A0, 51), request(COMMIT, A0, 0)]);
    assert!(
        !is_linearizable(&rejected),
        "a standalone coordinator has either decided the timeout abort or not started it"
    );
    let mut history = history(&rejected);
    let said = Event::Members;
    history.entries.insert(0, crate::history::HistoryEntry { at_us: 0, client: 0, event: said });
    assert!(check_history(&history).is_empty());
}

#[test]
fn batch_may_be_rejected_while_operator_marker_is_in_flight() {
    let batch = |part| TxnRequestKind::Produce { part: Some(part), adds: false };
    let rejected = after(begun(), [request(batch(0), A0, 48)]);
    assert!(!is_linearizable(&rejected));
    for (part, pid, may_be) in [(0, 7, true), (1, 7, false), (0, 8, false)] {
        let mut history = history(&rejected);
        let said = Event::MarkerAsked { part, pid };
        history
            .entries
            .insert(0, crate::history::HistoryEntry { at_us: 0, client: 0, event: said });
        assert_eq!(check_history(&history).is_empty(), may_be, "partition {part}, producer {pid}");
    }
}

#[test]
fn epoch_change_by_harness_is_tracked() {
    let ended = after(begun(), [request(COMMIT, A0, 0)]);
    let moved = after(ended, [Moved((7, 32_764))]);
    assert!(is_linearizable(&after(moved.clone(), [Ask(INIT, NO_PRODUCER, 0, (7, 32_765))])));
    assert!(!is_linearizable(&after(moved.clone(), [Ask(INIT, NO_PRODUCER, 0, A1)])));
    assert!(is_linearizable(&after(moved.clone(), [request(add(), A0, 90)])));
    assert!(!is_linearizable(&after(moved, [request(add(), A0, 0)])));
}

#[test]
fn allowed_responses_depend_on_transaction_version() {
    let exhausted = || after(begun(), [request(COMMIT, A0, 0), Moved((7, 32_766))]);
    let begun_again = after(exhausted(), [request(add(), (7, 32_766), 0)]);
    let fenced = after(begun_again, [Ask(INIT, NO_PRODUCER, 51, NO_PRODUCER), Wait(100)]);
    let kept = after(fenced, [Ask(INIT, NO_PRODUCER, 0, (9, 1))]);
    // Only level 2 switches to a new producer id, at epoch 0, when the transaction completes.
    assert!(is_linearizable_at(2, &kept));
    assert!(!is_linearizable_at(1, &kept));
}

/// Returns whether the steps are linearizable if transaction.version only ever had this level.
fn is_linearizable_at(level: i16, steps: &[TestStep]) -> bool {
    let mut history = history(steps);
    let said = Event::Level { level };
    history.entries.insert(0, crate::history::HistoryEntry { at_us: 0, client: 0, event: said });
    check_history(&history).is_empty()
}

#[test]
fn previous_producer_id_may_be_forgotten_at_level_0() {
    let last = (7, 32_766);
    let exhausted = after(begun(), [request(COMMIT, A0, 0), Moved(last)]);
    let rotated = after(exhausted, [Ask(INIT, NO_PRODUCER, 0, (9, 0))]);
    let ended = after(rotated, [request(ABORT_V5, last, 49)]);
    assert!(is_linearizable_at(0, &ended));
    assert!(!is_linearizable_at(2, &ended));
}

#[test]
fn transactional_id_may_be_unknown_only_after_its_expiration() {
    for (wait_ms, is_allowed) in [(5_000, true), (4_900, false)] {
        let mut history =
            history(&[Ask(INIT, NO_PRODUCER, 0, A0), Wait(wait_ms), request(add(), A0, 49)]);
        let event = Event::ProducerSettings {
            producer_expiration_ms: 1 << 40,
            id_expiration_ms: 5_000,
            first_epoch: 0,
        };
        history.entries.insert(0, crate::history::HistoryEntry { at_us: 0, client: 0, event });
        assert_eq!(check_history(&history).is_empty(), is_allowed, "after {wait_ms} ms");
    }
}

#[test]
fn id_with_an_unknown_state_is_checked_again_from_its_next_initialization() {
    let edited_epoch = after(begun(), [Moved((7, 500))]);
    let too_many_states = after(begun(), vec![Lost(INIT, NO_PRODUCER); 301]);
    for unknown in [edited_epoch, too_many_states] {
        let unchecked = after(unknown, [request(add(), A0, 48)]);
        assert!(is_linearizable(&unchecked));
        let mut history = history(&after(
            unchecked,
            [Ask(INIT, NO_PRODUCER, 0, (7, 900)), request(add(), (7, 900), 48)],
        ));
        // The lost requests can no longer arrive when the producer initializes again.
        let at = history.entries.len() - 4;
        let at_us = history.entries[at].at_us;
        let settled = (3..=303).map(|request| crate::history::HistoryEntry {
            at_us,
            client: 0,
            event: Event::TxnSettled { request, arrived: true },
        });
        history.entries.splice(at..at, settled);
        assert!(!check_history(&history).is_empty());
    }
}

#[test]
fn exhausted_producer_is_fenced_after_tracking_resumes_from_a_new_producer_id() {
    let unknown = after(begun(), [Moved((7, 32_766))]);
    let rotated = after(unknown, [Ask(INIT, NO_PRODUCER, 0, (9, 0))]);
    assert!(is_linearizable_at(2, &after(rotated.clone(), [request(ABORT_V5, (7, 32_766), 90)])));
    assert!(!is_linearizable_at(2, &after(rotated, [request(ABORT_V5, (7, 5), 90)])));
}

#[test]
fn tracking_does_not_resume_from_an_init_whose_response_was_overtaken() {
    let mut history = History::default();
    let ask = |request, ask, (pid, epoch)| Event::TxnAsked {
        request,
        conn: request,
        id: 1,
        pid,
        epoch,
        ask,
    };
    let ok =
        |request, (pid, epoch)| Event::TxnAnswered { request, code: 0, pid, epoch, of_old: false };
    history.push(
        0,
        0,
        Event::ProducerSettings {
            producer_expiration_ms: 100,
            id_expiration_ms: 100,
            first_epoch: 0,
        },
    );
    history.push(1, 1, ask(1, INIT, NO_PRODUCER));
    history.push(2, 1, ok(1, A0));
    // The id may have expired by now, so its state is unknown.
    history.push(200_000, 1, ask(2, add(), A0));
    history.push(200_001, 1, ok(2, NO_PRODUCER));
    let race = [
        (1, ask(3, INIT, NO_PRODUCER)),
        (2, ask(4, INIT, NO_PRODUCER)),
        (1, ok(3, (7, 3))),
        (2, ok(4, A2)),
        (1, ask(5, add(), (7, 3))),
        (1, ok(5, NO_PRODUCER)),
    ];
    for (at_us, (client, event)) in (4_000_000..).zip(race) {
        history.push(at_us, client, event);
    }
    assert!(check_history(&history).is_empty());
}

fn is_linearizable_after(event: Event, steps: &[TestStep]) -> bool {
    let mut history = history(steps);
    history.entries.insert(0, crate::history::HistoryEntry { at_us: 0, client: 0, event });
    check_history(&history).is_empty()
}

#[test]
fn id_expires_only_after_its_last_use() {
    let is_gone_after = |ms| {
        let settings = Event::ProducerSettings {
            producer_expiration_ms: 1 << 40,
            id_expiration_ms: 1_000,
            first_epoch: 0,
        };
        let steps = [Wait(2_000), request(COMMIT, A0, 0), Wait(ms), request(add(), A0, 49)];
        is_linearizable_after(settings, &after(begun(), steps))
    };
    assert!(is_gone_after(1_000));
    assert!(!is_gone_after(900));
}

#[test]
fn operator_marker_excuses_one_rejection() {
    let rejected = |times| {
        let batch = request(TxnRequestKind::Produce { part: Some(0), adds: false }, A0, 48);
        is_linearizable_after(
            Event::MarkerAsked { part: 0, pid: 7 },
            &after(begun(), vec![batch; times]),
        )
    };
    assert!(rejected(1));
    assert!(!rejected(2));
}

#[test]
fn only_the_new_owner_can_end_a_kept_transaction() {
    let keep = |producer| Ask(TxnRequestKind::Init { timeout_ms: -1 }, NO_PRODUCER, 0, producer);
    let kept = || vec![keep(A0), request(PRODUCE, A0, 0), keep(A1), Wait(1_000_000)];
    assert!(is_linearizable(&after(
        kept(),
        [request(COMMIT_V5, A0, 90), Ask(COMMIT_V5, A1, 0, A2)]
    )));
    assert!(!is_linearizable(&after(kept(), [Ask(COMMIT_V5, A0, 0, A1)])));
    assert!(!is_linearizable(&after(kept(), [request(COMMIT_V5, A1, 90)])));
}

#[test]
fn only_a_batch_that_is_overtaken_by_its_own_end_may_meet_a_marker_that_is_then_lost() {
    let steps =
        [request(PRODUCE, A0, 47), request(COMMIT_V5, A0, 16), Crash, request(PRODUCE, A0, 0)];
    let mut history = history(&after(begun_v2(), steps));
    assert!(!check_history(&history).is_empty());
    // The response to the batch arrives after the EndTxn request was sent.
    history.entries.swap(5, 6);
    history.entries[5].at_us = history.entries[6].at_us;
    assert_eq!(check_history(&history), []);
}
