//! Tests the keys with which a scenario names coordinators, records of a transaction and operations.

use verdict_sim::scenario::Scenario;
use verdict_sim::trace::Trace;
use verdict_sim::world::BrokerProfile;

const STANDALONE: &str = "";
const WITH_STORE: &str = "cluster = { brokers = 3 }";
const WITH_BUCKET: &str = "cluster = { brokers = 3, bucket = true }";
const TRANSFER: &str = "client = [{ kind = 'v2', id = 'shop', ops = ['begin', 'send p0 as debit', 'send p1 as credit', 'commit as done'] }]";
const COMMITTED: &str = "visible = ['debit', 'credit'], results = { done = 'ok' }";

/// Returns the complaint about a file on each broker.
fn complaints(parts: &[&str]) -> [Option<String>; 2] {
    let text = format!("title = 't'\n{}", parts.join("\n"));
    [BrokerProfile::Kafka, BrokerProfile::Server].map(|profile| {
        match Scenario::parse_with(&text, profile) {
            Ok(scenario) => scenario.complaint(&scenario.run(Trace::quiet())),
            Err(error) => Some(error.to_string()),
        }
    })
}

#[track_caller]
fn assert_passes(parts: &[&str]) {
    assert_eq!(complaints(parts), [None, None], "{parts:#?}");
}

#[track_caller]
fn assert_complains(parts: &[&str], expected: &str) {
    for found in complaints(parts) {
        assert!(
            found.as_ref().is_some_and(|text| text.contains(expected)),
            "{found:?} for {parts:#?}"
        );
    }
}

/// A recovery writes every marker, so the length of a log shows whether its marker was durable at the crash.
#[test]
fn crash_at_a_record_keeps_exactly_the_records_up_to_it() {
    for cluster in [STANDALONE, WITH_STORE, WITH_BUCKET] {
        for (at, recoveries, [p0, p1]) in [
            ("state = 'PrepareCommit', durable = false", 0, [2, 2]),
            ("state = 'PrepareCommit'", 1, [2, 2]),
            ("marker = 'p0', durable = false", 1, [2, 2]),
            ("marker = 'p0'", 1, [3, 2]),
            // A standalone broker writes its markers in the order of their partitions.
            ("marker = 'p1'", 1, [if cluster == STANDALONE { 3 } else { 2 }, 3]),
            ("state = 'CompleteCommit', durable = false", 1, [3, 3]),
            ("state = 'CompleteCommit'", 0, [2, 2]),
        ] {
            assert_passes(&[
                &format!("counts = {{ 'txn.recovery.prepare_commit' = {recoveries} }}"),
                cluster,
                TRANSFER,
                &format!("fault = [{{ at = {{ {at} }}, do = 'crash-broker coordinator(shop)' }}]"),
                &format!(
                    "check = [{{ {COMMITTED}, high_watermarks = {{ p0 = {p0}, p1 = {p1} }} }}]"
                ),
            ]);
        }
    }
}

#[test]
fn leader_that_crashes_before_its_marker_gets_it_once() {
    for cluster in [WITH_STORE, WITH_BUCKET] {
        assert_passes(&[
            "counts = { 'txn.recovery.prepare_commit' = 0 }",
            cluster,
            TRANSFER,
            "fault = [{ at = { marker = 'p1', durable = false }, do = 'crash-broker leader(p1)' }]",
            &format!("check = [{{ {COMMITTED}, high_watermarks = {{ p0 = 2, p1 = 2 }} }}]"),
        ]);
    }
}

#[test]
fn coordinator_that_moves_after_the_decision_completes_it() {
    for cluster in [WITH_STORE, WITH_BUCKET] {
        for at in ["state = 'PrepareCommit'", "marker = 'p1'"] {
            assert_passes(&[
                "counts = { 'txn.recovery.prepare_commit' = 1 }",
                cluster,
                TRANSFER,
                &format!("fault = [{{ at = {{ {at} }}, do = 'move-coordinator shop' }}]"),
                &format!("check = [{{ {COMMITTED} }}]"),
            ]);
        }
    }
}

#[test]
fn id_selects_the_transaction_of_a_trigger() {
    assert_passes(&[
        "client = [{ kind = 'v2', id = 'a', ops = ['begin', 'send p0', 'commit as first'] },
                   { kind = 'v2', id = 'b', ops = ['wait first', 'sleep 50', 'begin', 'send p1', 'commit'] }]",
        "fault = [{ at = { state = 'CompleteCommit', durable = false, id = 'b' }, do = 'crash-broker' }]",
        "check = [{ high_watermarks = { p0 = 2, p1 = 3 } }]",
    ]);
}

#[test]
fn crash_between_records_that_share_an_object_is_stale() {
    let client = TRANSFER.replace("send p1", "send p2");
    let fault = "fault = [{ at = { state = 'PrepareCommit' }, do = 'crash-broker' }]";
    let cluster = "cluster = { brokers = 3, bucket = true, partitions = 3 }";
    let [_, on_server] = complaints(&[cluster, &client, fault]);
    let found = on_server.expect("the file is stale");
    assert!(
        found.starts_with("stale") && found.contains("the decision and a marker share one write"),
        "{found}"
    );
}

#[test]
fn fault_of_a_marker_request_concerns_only_its_partition() {
    for (action, length) in
        [("lose-request", 2), ("delay-request 300", 2), ("duplicate-request", 3)]
    {
        assert_passes(&[
            WITH_BUCKET,
            TRANSFER,
            &format!(
                "fault = [{{ at = {{ request = 'WriteTxnMarkers', partition = 'p1' }}, do = '{action}' }}]"
            ),
            &format!("check = [{{ {COMMITTED}, high_watermarks = {{ p0 = 2, p1 = {length} }} }}]"),
        ]);
    }
}

#[test]
fn fault_at_an_operation_precedes_the_next_one() {
    assert_passes(&[
        "client = [{ kind = 'v2', id = 'shop', ops = ['begin', 'send p0 as a', 'flush as sent', 'commit as done'] }]",
        "fault = [{ at = { op = 'sent' }, do = 'crash-client shop' }]",
        "check = [{ hidden = ['a'], results = { done = 'not sent' } }]",
    ]);
}

#[test]
fn wait_for_a_send_lasts_until_its_response() {
    assert_passes(&[
        "client = [{ kind = 'v2', id = 'shop', ops = ['begin', 'send p0 as a', 'wait fence', 'commit as done'] },
                   { kind = 'v2', id = 'shop', ops = ['wait a', 'init as fence'] }]",
        "fault = [{ at = { request = 'Produce' }, do = 'delay-request 500' }]",
        "check = [{ hidden = ['a'], results = { a = 'ok', done = 'PRODUCER_FENCED' } }]",
    ]);
}

#[test]
fn abort_after_an_abandoned_commit_depends_on_whether_the_commit_arrived() {
    for kind in ["v2", "classic"] {
        let client = format!(
            "client = [{{ kind = '{kind}', id = 'shop', ops = ['begin', 'send p0 as a', 'commit within 500 as first', 'abort as second'] }}]"
        );
        for (fault, records, result) in [
            (
                "at = { response = 'EndTxn' }, do = 'delay-response 2000'",
                "visible",
                "INVALID_TXN_STATE",
            ),
            ("at = { request = 'EndTxn' }, do = 'delay-request 2000'", "hidden", "ok"),
        ] {
            assert_passes(&[
                &client,
                &format!("fault = [{{ {fault} }}]"),
                &format!(
                    "check = [{{ {records} = ['a'], results = {{ first = 'no response', second = '{result}' }} }}]"
                ),
            ]);
        }
    }
}

#[test]
fn only_a_two_phase_producer_commits_after_the_timeout() {
    for (kind, records) in [("two-phase", "visible"), ("classic", "hidden")] {
        assert_passes(&[
            &format!(
                "client = [{{ kind = '{kind}', id = 'sink', ops = ['begin', 'send p0 as a', 'save', 'crash', 'sleep 10000', 'resume', 'commit'] }}]"
            ),
            &format!("check = [{{ {records} = ['a'] }}]"),
        ]);
    }
}

#[test]
fn services_with_one_id_fence_each_other() {
    let services = |id: &str| {
        format!(
            "service = [{{ name = 'one', reads = ['orders'], writes = ['out'], id = 'shop', process_ms = 200 }},
                        {{ name = 'two', reads = ['orders'], writes = ['out'], id = '{id}', start_ms = [50] }}]"
        )
    };
    let topics = "topic = [{ name = 'orders', records = ['order'] }, { name = 'out' }]";
    let invariant = "invariant = [{ never_fenced = ['one', 'two'] }]";
    assert_passes(&[topics, &services("other"), invariant]);
    assert_complains(&[topics, &services("shop"), invariant], "never_fenced does not hold");
}

#[test]
fn invalid_use_of_these_keys_names_the_cause() {
    for (fault, expected) in [
        ("at = { request = 'WriteTxnMarkers' }, do = 'lose-request'", "set cluster.brokers"),
        ("at = { state = 'PrepareComit' }, do = 'crash-broker'", "did you mean \"PrepareCommit\""),
        ("at = { marker = 'p7' }, do = 'crash-broker'", "unknown partition \"p7\""),
        ("at = { marker = 'p0' }, do = 'crash-broker coordinator(shoq)'", "did you mean \"shop\""),
        ("at = { marker = 'p0' }, do = 'move-coordinator shop'", "needs several brokers"),
        ("at = { request = 'EndTxn', partition = 'p0' }, do = 'lose-request'", "only to Produce"),
        ("at = { ms = 1, durable = false }, do = 'crash-broker'", "only to a state or marker"),
        ("at = { state = 'PrepareAbort' }, do = 'crash-broker'", "never fired"),
    ] {
        assert_complains(&[TRANSFER, &format!("fault = [{{ {fault} }}]")], expected);
    }
    assert_complains(
        &[&TRANSFER.replace("'begin'", "'wait done', 'begin'")],
        "its own later operation",
    );
}

#[test]
fn released_file_keeps_its_start_only_if_it_can_depend_on_it() {
    let note = |fault: &str| {
        let text = format!(
            "title = 't'\n{WITH_BUCKET}\n{TRANSFER}\nfault = [{{ at = {{ response = 'EndTxn' }}, do = '{fault}' }}]"
        );
        Scenario::parse(&text).unwrap().start_note().is_some()
    };
    assert_eq!(
        ["crash-broker b1", "lose-response", "crash-broker leader(p1)"].map(note),
        [true, false, false]
    );
}

#[test]
fn released_service_keeps_its_broker_only_if_it_can_depend_on_it() {
    let broker = |at: &str| {
        let text = format!(
            "title = 't'\ntopic = [{{ name = 'in', records = ['a'] }}, {{ name = 'out' }}]\n\
             service = [{{ name = 's', reads = ['in'], writes = ['out'] }}]\nfault = [{{ at = {{ {at} }}, do = 'crash-broker' }}]"
        );
        Scenario::parse(&text).unwrap().broker()
    };
    let found = ["disk = 'WriteSync'", "response = 'EndTxn'"].map(broker);
    assert_eq!(found, ["kafka with held requests and shared syncs", "kafka"]);
}

#[test]
fn fault_that_only_the_final_writes_would_fire_is_stale() {
    for at in ["state = 'PrepareCommit'", "request = 'EndTxn'"] {
        assert_complains(
            &[TRANSFER, &format!("fault = [{{ at = {{ {at} }}, nth = 2, do = 'crash-broker' }}]")],
            "never fired",
        );
    }
}

#[test]
fn fault_between_markers_that_are_written_together_is_stale() {
    let fault = |action: &str| format!("fault = [{{ at = {{ marker = 'p0' }}, do = '{action}' }}]");
    let client = TRANSFER.replace("send p1", "send p3");
    assert_complains(
        &["cluster = { brokers = 3, partitions = 4 }", &client, &fault("crash-broker")],
        "written together",
    );
    assert_complains(&[TRANSFER, &fault("shutdown")], "written together");
}

#[test]
fn coordinator_that_moves_before_a_state_has_not_written_it() {
    for cluster in [WITH_STORE, WITH_BUCKET] {
        for (state, recoveries, length) in [("PrepareCommit", 0, 2), ("CompleteCommit", 1, 3)] {
            assert_passes(&[
                &format!("counts = {{ 'txn.recovery.prepare_commit' = {recoveries} }}"),
                cluster,
                TRANSFER,
                &format!(
                    "fault = [{{ at = {{ state = '{state}', durable = false }}, do = 'move-coordinator shop' }}]"
                ),
                &format!(
                    "check = [{{ {COMMITTED}, high_watermarks = {{ p0 = {length}, p1 = {length} }} }}]"
                ),
            ]);
        }
    }
}

#[test]
fn marker_fault_of_a_later_transaction_does_not_affect_an_earlier_one() {
    assert_passes(&[
        WITH_STORE,
        "client = [{ kind = 'v2', id = 'pay', ops = ['begin', 'send p0', 'send p1', 'commit'] },
                   { kind = 'v2', id = 'ship', ops = ['sleep 500', 'begin', 'send p0', 'commit'] }]",
        "fault = [{ at = { marker = 'p0', id = 'ship' }, do = 'crash-broker coordinator(ship)' },
                  { at = { marker = 'p1', id = 'pay' }, do = 'crash-broker coordinator(pay)' }]",
        "check = [{ at = { ms = 400 }, high_watermarks = { p0 = 2, p1 = 3 } }]",
    ]);
}

#[test]
fn partition_that_joins_a_transaction_is_no_new_state() {
    assert_complains(
        &[TRANSFER, "fault = [{ at = { state = 'Ongoing' }, nth = 2, do = 'crash-broker' }]"],
        "never fired",
    );
}

#[test]
fn abandoned_commit_of_a_classic_producer_still_arrives() {
    let [on_kafka, _] = complaints(&[
        "client = [{ kind = 'classic', id = 't', ops = ['begin', 'send p0', 'commit within 100', 'abort', 'begin', 'send p0', 'sleep 900', 'abort'] }]",
        "fault = [{ at = { request = 'EndTxn' }, do = 'delay-request 500' }]",
    ]);
    assert!(on_kafka.unwrap().contains("[isolation]"));
}

#[test]
fn coordinator_that_is_paused_before_its_decision_has_not_written_it() {
    assert_passes(&[
        "counts = { 'txn.recovery.prepare_commit' = 0 }",
        WITH_BUCKET,
        TRANSFER,
        "fault = [{ at = { state = 'PrepareCommit', durable = false }, do = 'pause-broker coordinator(shop) 2000' }]",
        "check = [{ at = { ms = 1000 }, transactions = { shop = 'Ongoing' } }]",
    ]);
}

#[test]
fn four_brokers_separate_the_markers_of_two_partitions_and_a_group() {
    assert_passes(&[
        "cluster = { brokers = 4, bucket = true }",
        &TRANSFER.replace("'commit", "'offsets g0 p0', 'commit"),
        "fault = [{ at = { marker = 'g0' }, do = 'crash-broker coordinator(shop)' }]",
        &format!("check = [{{ {COMMITTED}, high_watermarks = {{ p0 = 2, p1 = 2 }} }}]"),
    ]);
}
