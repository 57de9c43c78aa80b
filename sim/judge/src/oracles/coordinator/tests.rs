//! Linearizable and non-linearizable histories of one transactional id.

use crate::history::{Event, History, TxnAsk};
use crate::oracles::judge;

const TIMEOUT_MS: i32 = 3_000;

const INIT: TxnAsk = TxnAsk::Init { timeout_ms: TIMEOUT_MS };
const COMMIT: TxnAsk = TxnAsk::End { commit: true, bumps: false };
const ABORT: TxnAsk = TxnAsk::End { commit: false, bumps: false };
const COMMIT_V5: TxnAsk = TxnAsk::End { commit: true, bumps: true };
const ABORT_V5: TxnAsk = TxnAsk::End { commit: false, bumps: true };
const PRODUCE: TxnAsk = TxnAsk::Produce { part: Some(0), adds: true };
const OFFSETS: TxnAsk = TxnAsk::CommitOffsets { group: 0, adds: false };
const ADD_OFFSETS: TxnAsk = TxnAsk::AddOffsets { group: 0 };

fn add() -> TxnAsk {
    TxnAsk::AddPartitions { parts: vec![0] }
}

const NOBODY: (i64, i16) = (-1, -1);
const A0: (i64, i16) = (7, 0);
const A1: (i64, i16) = (7, 1);
const A2: (i64, i16) = (7, 2);

/// One step of a test history.
#[derive(Clone, Debug)]
enum Line {
    /// A request with the producer that sent it, the error code, and the producer in the response.
    Ask(TxnAsk, (i64, i16), i16, (i64, i16)),
    /// The same, sent by another client.
    Other(TxnAsk, (i64, i16), i16, (i64, i16)),
    /// A request without a response. The client abandons the connection.
    Lost(TxnAsk, (i64, i16)),
    /// A delay, in milliseconds.
    Wait(u64),
    Jump,
    /// The harness changes the epoch.
    Moved((i64, i16)),
    Crash,
}
use Line::{Ask, Crash, Jump, Lost, Moved, Other, Wait};

/// Returns a request whose response has only an error code.
fn told(ask: TxnAsk, who: (i64, i16), code: i16) -> Line {
    Ask(ask, who, code, NOBODY)
}

fn history(lines: &[Line]) -> History {
    let mut history = History::default();
    let (mut at_us, mut conn, mut request) = (0, 1, 0);
    for line in lines {
        at_us += 1_000;
        match line {
            Ask(ask, who, ..) | Other(ask, who, ..) | Lost(ask, who) => {
                request += 1;
                let client = if matches!(line, Other(..)) { 2 } else { 1 };
                let asked = Event::TxnAsked {
                    request,
                    conn: conn + u64::from(client) * 100,
                    id: 1,
                    pid: who.0,
                    epoch: who.1,
                    ask: ask.clone(),
                };
                history.push(at_us, client, asked);
                at_us += 1_000;
                if let Ask(_, _, code, (pid, epoch)) | Other(_, _, code, (pid, epoch)) = *line {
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

fn explained(lines: &[Line]) -> bool {
    judge(&history(lines)).is_empty()
}

/// Returns the steps in which a pre-KIP-890 producer begins a transaction.
fn begun() -> Vec<Line> {
    vec![Ask(INIT, NOBODY, 0, A0), told(add(), A0, 0)]
}

/// Returns the steps in which a transaction.version 2 producer begins a transaction.
fn begun_v2() -> Vec<Line> {
    vec![Ask(INIT, NOBODY, 0, A0), told(PRODUCE, A0, 0)]
}

fn after(mut before: Vec<Line>, lines: impl IntoIterator<Item = Line>) -> Vec<Line> {
    before.extend(lines);
    before
}

#[test]
fn valid_coordinator_responses_are_accepted() {
    let table: Vec<(&str, Vec<Line>)> = vec![
        ("commit", after(begun(), [told(COMMIT, A0, 0)])),
        ("retried commit", after(begun(), [told(COMMIT, A0, 0), told(COMMIT, A0, 0)])),
        ("markers in flight", after(begun(), [told(COMMIT, A0, 0), told(add(), A0, 51)])),
        ("next transaction", after(begun(), [told(COMMIT, A0, 0), told(add(), A0, 0)])),
        (
            "lost response",
            after(begun(), [Lost(COMMIT, A0), told(COMMIT, A0, 51), told(COMMIT, A0, 0)]),
        ),
        ("EndTxn v5", after(begun_v2(), [Ask(COMMIT_V5, A0, 0, A1)])),
        ("retried EndTxn v5", after(begun_v2(), [Lost(COMMIT_V5, A0), Ask(COMMIT_V5, A0, 0, A1)])),
        ("abort of an empty transaction", vec![Ask(INIT, NOBODY, 0, A0), Ask(ABORT_V5, A0, 0, A1)]),
        (
            "new producer instance",
            after(
                begun(),
                [Other(INIT, NOBODY, 51, NOBODY), Other(INIT, NOBODY, 0, A2), told(COMMIT, A0, 90)],
            ),
        ),
        ("transaction timeout", after(begun(), [Wait(3_100), told(COMMIT, A0, 90)])),
        (
            "early timeout after a clock jump and a restart",
            after(begun(), [Jump, Crash, told(COMMIT, A0, 90)]),
        ),
        (
            "lost InitProducerId fences the producer",
            after(begun(), [Lost(INIT, NOBODY), told(COMMIT, A0, 90)]),
        ),
        ("failed write takes effect", after(begun(), [told(COMMIT, A0, 16), told(COMMIT, A0, 0)])),
        (
            "failed write takes effect after a crash",
            after(
                begun(),
                [
                    told(COMMIT, A0, 0),
                    told(add(), A0, 16),
                    told(COMMIT, A0, 0),
                    Crash,
                    told(ABORT, A0, 0),
                ],
            ),
        ),
        ("failed write has no effect", after(begun(), [told(COMMIT, A0, 16), told(add(), A0, 0)])),
        ("offsets", after(begun(), [told(ADD_OFFSETS, A0, 0), told(OFFSETS, A0, 0)])),
        ("offset commit without AddOffsetsToTxn", after(begun(), [told(OFFSETS, A0, 48)])),
        ("epoch bump", vec![Ask(INIT, NOBODY, 0, A0), Ask(INIT, A0, 0, A1)]),
        (
            "retried epoch bump",
            vec![Ask(INIT, NOBODY, 0, A0), Lost(INIT, A0), Ask(INIT, A0, 0, A1)],
        ),
        (
            "epoch bump retried after a restart",
            vec![Ask(INIT, NOBODY, 0, A0), Lost(INIT, A0), told(INIT, A0, 90)],
        ),
        (
            "epoch exhaustion",
            vec![Ask(INIT, NOBODY, 0, A0), Moved((7, 32_766)), Ask(INIT, NOBODY, 0, (9, 0))],
        ),
    ];
    for (what, lines) in table {
        assert!(explained(&lines), "{what}: {:?}", judge(&history(&lines)));
    }
}

#[test]
fn invalid_coordinator_responses_are_reported() {
    let table: Vec<(&str, Vec<Line>)> = vec![
        ("commit of an open transaction is rejected", after(begun(), [told(COMMIT, A0, 48)])),
        ("retried commit is rejected", after(begun(), [told(COMMIT, A0, 0), told(COMMIT, A0, 48)])),
        (
            "abort succeeds after a commit",
            after(begun(), [told(COMMIT, A0, 0), told(ABORT, A0, 0)]),
        ),
        ("only producer is fenced", after(begun(), [told(COMMIT, A0, 90)])),
        (
            "clock jump without a restart fences the producer",
            after(begun(), [Jump, told(COMMIT, A0, 90)]),
        ),
        ("only producer is unknown", after(begun(), [told(COMMIT, A0, 49)])),
        (
            "CONCURRENT_TRANSACTIONS without a pending transition",
            after(begun(), [told(add(), A0, 51)]),
        ),
        (
            "fenced producer is served",
            after(
                begun(),
                [Other(INIT, NOBODY, 51, NOBODY), Other(INIT, NOBODY, 0, A2), told(add(), A0, 0)],
            ),
        ),
        (
            "InitProducerId succeeds during an open transaction",
            after(begun(), [Other(INIT, NOBODY, 0, A1)]),
        ),
        ("epoch is returned twice", vec![Ask(INIT, NOBODY, 0, A0), Other(INIT, NOBODY, 0, A0)]),
        ("epoch is skipped", vec![Ask(INIT, NOBODY, 0, A0), Other(INIT, NOBODY, 0, A2)]),
        (
            "producer id changes before epoch exhaustion",
            vec![Ask(INIT, NOBODY, 0, A0), Other(INIT, NOBODY, 0, (8, 0))],
        ),
        ("EndTxn v5 does not bump the epoch", after(begun_v2(), [Ask(COMMIT_V5, A0, 0, A0)])),
        (
            "retried EndTxn v5 is fenced",
            after(begun_v2(), [Ask(COMMIT_V5, A0, 0, A1), Ask(COMMIT_V5, A0, 90, NOBODY)]),
        ),
        (
            "commit of an empty transaction succeeds",
            vec![Ask(INIT, NOBODY, 0, A0), Ask(COMMIT_V5, A0, 0, A1)],
        ),
        (
            "commit is rejected after an accepted batch",
            after(begun_v2(), [Ask(COMMIT_V5, A0, 48, NOBODY)]),
        ),
        (
            "offset commit is rejected after AddOffsetsToTxn",
            after(begun(), [told(ADD_OFFSETS, A0, 0), told(OFFSETS, A0, 48)]),
        ),
        ("batch of the only producer is fenced", after(begun_v2(), [told(PRODUCE, A0, 47)])),
        (
            "failed fencing bumped the epoch",
            after(
                begun(),
                [
                    Other(INIT, NOBODY, 16, NOBODY),
                    Other(INIT, NOBODY, 51, NOBODY),
                    Other(INIT, NOBODY, 0, (7, 3)),
                ],
            ),
        ),
        (
            "delayed pre-v5 EndTxn takes effect after later requests succeeded",
            after(
                begun(),
                [
                    Lost(COMMIT, A0),
                    told(COMMIT, A0, 0),
                    told(add(), A0, 0),
                    told(COMMIT, A0, 0),
                    told(add(), A0, 0),
                    told(ABORT, A0, 48),
                ],
            ),
        ),
    ];
    for (what, lines) in table {
        assert!(!explained(&lines), "{what}");
    }
}

/// Marks the last response as coming from a replaced coordinator.
fn of_old(mut history: History) -> History {
    let answers = history.entries.iter_mut().rev();
    for entry in answers {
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
    let lines = after(begun(), [Ask(INIT, NOBODY, 51, NOBODY), told(add(), A0, 0)]);
    assert!(!explained(&lines));
    assert!(judge(&of_old(history(&lines))).is_empty());
    // A response that implies a successful write is still checked.
    let lines = after(begun(), [told(COMMIT, A0, 0), Ask(INIT, NOBODY, 0, (9, 0))]);
    assert!(!judge(&of_old(history(&lines))).is_empty());
}

#[test]
fn clustered_coordinator_may_reject_verification_during_pending_transition() {
    let batch = TxnAsk::Produce { part: Some(0), adds: false };
    let refused = after(begun(), [Wait(3_100), told(batch, A0, 51), told(COMMIT, A0, 0)]);
    assert!(
        !explained(&refused),
        "a standalone coordinator has either decided the timeout abort or not started it"
    );
    let mut history = history(&refused);
    let said = Event::Members;
    history.entries.insert(0, crate::history::Entry { at_us: 0, client: 0, event: said });
    assert!(judge(&history).is_empty());
}

#[test]
fn batch_may_be_rejected_while_operator_marker_is_in_flight() {
    let batch = |part| TxnAsk::Produce { part: Some(part), adds: false };
    let refused = after(begun(), [told(batch(0), A0, 48)]);
    assert!(!explained(&refused));
    for (part, pid, may_be) in [(0, 7, true), (1, 7, false), (0, 8, false)] {
        let mut history = history(&refused);
        let said = Event::MarkerAsked { part, pid };
        history.entries.insert(0, crate::history::Entry { at_us: 0, client: 0, event: said });
        assert_eq!(judge(&history).is_empty(), may_be, "partition {part}, producer {pid}");
    }
}

#[test]
fn epoch_change_by_harness_is_tracked() {
    let ended = after(begun(), [told(COMMIT, A0, 0)]);
    let moved = after(ended, [Moved((7, 32_764))]);
    assert!(explained(&after(moved.clone(), [Ask(INIT, NOBODY, 0, (7, 32_765))])));
    assert!(!explained(&after(moved.clone(), [Ask(INIT, NOBODY, 0, A1)])));
    assert!(explained(&after(moved.clone(), [told(add(), A0, 90)])));
    assert!(!explained(&after(moved, [told(add(), A0, 0)])));
}

#[test]
fn allowed_responses_depend_on_transaction_version() {
    let exhausted = || after(begun(), [told(COMMIT, A0, 0), Moved((7, 32_766))]);
    let begun_again = after(exhausted(), [told(add(), (7, 32_766), 0)]);
    let fenced = after(begun_again, [Ask(INIT, NOBODY, 51, NOBODY), Wait(100)]);
    let kept = after(fenced, [Ask(INIT, NOBODY, 0, (9, 1))]);
    // Only level 2 switches to a new producer id, at epoch 0, when the transaction completes.
    assert!(explained_at(2, &kept));
    assert!(!explained_at(1, &kept));
}

/// Returns whether the steps are linearizable if transaction.version only ever had this level.
fn explained_at(level: i16, lines: &[Line]) -> bool {
    let mut history = history(lines);
    let said = Event::Level { level };
    history.entries.insert(0, crate::history::Entry { at_us: 0, client: 0, event: said });
    judge(&history).is_empty()
}

#[test]
fn previous_producer_id_may_be_forgotten_at_level_0() {
    let last = (7, 32_766);
    let exhausted = after(begun(), [told(COMMIT, A0, 0), Moved(last)]);
    let rotated = after(exhausted, [Ask(INIT, NOBODY, 0, (9, 0))]);
    let ended = after(rotated, [told(ABORT_V5, last, 49)]);
    assert!(explained_at(0, &ended));
    assert!(!explained_at(2, &ended));
}
