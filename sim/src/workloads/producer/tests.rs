//! Tests that no list of producer operations makes the oracles blame a correct broker.

use crate::faults::Fault;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::faults::scripted::ScriptedFaults;
use crate::trace::Trace;
use crate::workloads::*;
use crate::world::run::{RunFailure, run_world};
use crate::world::{BrokerPlan, World, WorldOverrides, WorldPlan, base_properties};

const KINDS: [ProducerKind; 3] =
    [ProducerKind::V2, ProducerKind::Classic, ProducerKind::Idempotent];

fn ops(text: &str) -> Vec<ClientOp> {
    text.split(", ").map(|op| parse_op(op).expect("the operation should parse")).collect()
}

fn producer(client: u16, kind: ProducerKind, ops: Vec<ClientOp>) -> Client {
    let id = (kind != ProducerKind::Idempotent).then(|| ("payments".to_owned(), 1));
    Client::new(Producer::new(client, kind, id, 1_000, ops))
}

fn plan(mut clients: Vec<Client>) -> WorldPlan {
    clients.push(Client::new(SimpleConsumer::new(clients.len() as u16 + 1, true, 2, 400)));
    let (properties, work_us, timeout_ms) = (base_properties(), 5_000_000, 1_000);
    WorldPlan {
        properties,
        parts: 2,
        groups: 1,
        clients,
        work_us,
        timeout_ms,
        ..WorldPlan::empty()
    }
}

fn failure_of(plan: WorldPlan, choices: ChoiceSource) -> Option<RunFailure> {
    run_world(|| World::new(plan, choices, Trace::quiet(), ScriptedFaults::default())).failure
}

#[track_caller]
fn assert_passes(text: &str) {
    for kind in KINDS {
        let plan = plan(vec![producer(1, kind, ops(text))]);
        assert_eq!(failure_of(plan, ChoiceSource::all_default()), None, "{kind:?}");
    }
}

#[test]
fn unfinished_transaction_is_not_committed_by_the_liveness_check() {
    assert_passes("begin, send p0, flush");
}

#[test]
fn second_begin_does_not_split_the_open_transaction() {
    assert_passes("begin, send p0, begin, send p1, commit");
}

#[test]
fn contradict_does_not_commit_the_next_transaction() {
    assert_passes("begin, send p0, abort, begin, send p0, flush, contradict, abort");
}

#[test]
fn long_sleep_in_a_transaction_is_not_a_liveness_violation() {
    assert_passes("begin, send p0, sleep 6000, sleep 18446744073709551615, commit");
}

/// Draws operations without regard to the producer's kind or state. Only forged markers are left
/// out, because they are faults that the broker cannot tolerate.
fn random_ops(choices: &mut ChoiceSource, kind: ProducerKind) -> Vec<ClientOp> {
    let all = ops("begin, begin, begin, begin, send p0, send p0, send p0 3, send p1, send p1 0, \
         commit, commit, commit, abort, abort, flush, flush, offsets g0 p0, init, crash, \
         sleep 1, sleep 1500, until 300, describe, bump, contradict, plain p0, side p0, \
         add-bad p1, straggler p0 300, straggler p0 90000, late-marker p0 0, late-marker p0 20, \
         marker p0 commit +0 v2, marker p0 abort +0 v2, marker p0 commit -1 v2");
    // Half of the lists are valid, because those reach deeper states.
    let valid_only = choices.below(Label::Size, 2) == 1;
    let length = choices.below(Label::Count, 20) as usize;
    let (mut drawn, mut executed) = (Vec::new(), Vec::new());
    while drawn.len() < length {
        let op = &all[choices.below(Label::Operation, all.len() as u32) as usize];
        executed.push(op.clone());
        let is_valid = check_ops(kind, &executed).is_ok();
        if !is_valid {
            executed.pop();
        }
        if is_valid || !(valid_only || matches!(op, ClientOp::Marker { .. })) {
            drawn.push(op.clone());
        }
    }
    drawn
}

#[test]
#[ignore = "a long simulated run; `.ci/run builds` runs it"]
fn random_operations_do_not_blame_a_correct_broker() {
    for seed in 0..200 {
        let mut choices = ChoiceSource::seeded(seed);
        let (mut clients, mut lists) = (Vec::new(), Vec::new());
        for client in 1..=1 + u16::from(seed % 4 == 3) {
            let kind = KINDS[choices.below(Label::ClientKind, 5) as usize % KINDS.len()];
            let ops = random_ops(&mut choices, kind);
            lists.push(format!("{kind:?}: {ops:?}"));
            clients.push(producer(client, kind, ops));
        }
        let mut plan = plan(clients);
        if seed % 3 == 2 {
            for fault in [Fault::LoseResponse, Fault::DelayRequest, Fault::CrashClient] {
                plan.profile.set_rate(fault, 500);
            }
        }
        if seed % 5 == 4 {
            let bucket = seed % 10 == 9;
            plan.brokers =
                BrokerPlan { count: 2, discovers_leaders: true, bucket, ..BrokerPlan::default() };
        }
        if let Some(failure) = failure_of(plan, choices) {
            panic!("seed {seed} with {lists:?}: {failure}");
        }
    }
}

#[test]
fn invalid_operation_is_reported_with_its_index_and_reason() {
    use InvalidOpReason as Reason;
    let [v2, classic, idempotent] = KINDS;
    for (kind, text, index, reason) in [
        (idempotent, "send p0, begin", 1, Reason::NotTransactional),
        (idempotent, "send p0 0", 0, Reason::BatchSize),
        (v2, "add-bad p0", 0, Reason::NotClassic),
        (classic, "begin, side p0", 1, Reason::NotV2),
        (v2, "commit", 0, Reason::NoOpenTransaction),
        (v2, "begin, crash, send p0", 2, Reason::NoOpenTransaction),
        (v2, "begin, begin", 1, Reason::TransactionOpen),
        (classic, "begin, send p0, commit, contradict", 3, Reason::NoAbortedTransaction),
        (v2, "late-marker p0 5", 0, Reason::NoCompletedTransaction),
        (v2, "begin, send p0, marker p0 commit +1 v2", 2, Reason::ForgedMarker),
        (v2, "begin, send p0, abort, marker p0 commit +0 v2", 3, Reason::ForgedMarker),
        (v2, "marker p0 commit +1 v2, abort", 1, Reason::NoOpenTransaction),
    ] {
        assert_eq!(check_ops(kind, &ops(text)), Err(InvalidOp { index, reason }), "{text}");
    }
}

#[test]
fn unfinished_transactions_and_duplicate_markers_are_valid() {
    for text in [
        "begin, send p0, flush",
        "begin, send p0, init, begin, crash, begin, abort",
        "begin, send p0, commit, begin, send p0, marker p0 commit +0 v2, commit",
    ] {
        assert_eq!(check_ops(ProducerKind::V2, &ops(text)), Ok(()), "{text}");
    }
}

#[test]
fn generated_operations_are_valid() {
    for seed in 0..300 {
        let plan = WorldPlan::draw(&mut ChoiceSource::seeded(seed), WorldOverrides::default());
        assert_eq!(plan.invalid_op(), None, "seed {seed}");
    }
}

#[test]
fn rejected_producer_is_excused_only_if_its_version_is_declared_unsupported() {
    for is_declared in [true, false] {
        let run = run_world(|| {
            let producer =
                Producer::new(1, ProducerKind::V2, Some(("id".into(), 1)), 10_000, Vec::new());
            let clients = vec![Client::new(producer.with_unsupported_version(is_declared))];
            let mut plan =
                WorldPlan { properties: base_properties(), clients, ..WorldPlan::empty() };
            plan.properties.push(("verdict.feature.transaction.version".into(), "1".into()));
            World::new(plan, ChoiceSource::all_default(), Trace::quiet(), ScriptedFaults::default())
        });
        assert_eq!(run.failure.is_none(), is_declared, "{:?}", run.failure);
    }
}
