use super::*;

fn search(kind: &str, ops: &str, rest: &str) -> Search {
    let ops: Vec<&str> = ops.split(", ").collect();
    let text =
        format!("title = 't'\n[[client]]\nkind = '{kind}'\nid = 't1'\nops = {ops:?}\n{rest}");
    Search::new(&text, Bounds::default()).unwrap()
}

fn exhaust(search: &Search, faults: u8) -> SearchReport {
    search.exhaust(faults, &|_| true).unwrap()
}

const ABORT_THEN_COMMIT: &str = "begin, send p0, abort, begin, send p0, send p1, commit";
const LOW_LATENCY: &str = "[cluster]\nlow_latency = true";
const ONLY_LATE: &str = "[search]\nkinds = ['late']";

#[test]
fn late_abort_tears_a_classic_transaction() {
    let found =
        exhaust(&search("classic", ABORT_THEN_COMMIT, ONLY_LATE), 1).counterexample.unwrap();
    assert_eq!(found.failure.exit_code(), 129);
    assert!(found.faults[0].starts_with("At EndTxn request 1"), "{:?}", found.faults);
    let replayed = Scenario::parse(&found.scenario).unwrap().run(Trace::quiet());
    assert_eq!(replayed.failure, Some(found.failure));
}

#[test]
fn counterexample_shows_its_violation_although_the_broker_writes_more() {
    let found =
        exhaust(&search("classic", ABORT_THEN_COMMIT, &format!("{ONLY_LATE}\n{LOW_LATENCY}")), 1)
            .counterexample
            .unwrap();
    let changed = found.scenario.replace("[cluster]\n", "[cluster]\nlate_groups = true\n");
    let failure = Scenario::parse(&changed).unwrap().run(Trace::quiet()).failure;
    assert_eq!(failure.map(|failure| failure.kind()), Some(found.failure.kind()), "{changed}");
    assert!(changed.contains("marks = "), "{changed}");
}

#[test]
fn no_late_request_tears_a_version_2_transaction() {
    let report = exhaust(&search("v2", ABORT_THEN_COMMIT, ONLY_LATE), 1);
    assert!(report.is_complete && report.counterexample.is_none());
    assert!(report.coverage.account.fenced_producers.runs > 0);
}

#[test]
fn stopped_search_is_incomplete() {
    let report = search("v2", ABORT_THEN_COMMIT, "").exhaust(1, &|done| done < 0.01).unwrap();
    assert!(!report.is_complete && report.counterexample.is_none());
}

#[test]
fn random_counterexample_has_only_the_fault_that_it_needs() {
    let rest = "[[invariant]]\nalways = ['a']\n[search]\nkinds = ['lost', 'instance']";
    let report = search("v2", "begin, send p0 as a, commit", rest).explore(0..100, 6, &|_| true);
    assert_eq!(report.unwrap().counterexample.unwrap().faults.len(), 1);
}

#[test]
fn checks_of_one_run_do_not_apply() {
    let search = search("v2", "begin, send p0 as a, commit", "[[check]]\nabsent = ['a']");
    assert_eq!(search.ignored, ["check"]);
    assert!(exhaust(&search, 0).counterexample.is_none());
}

#[test]
fn each_invariant_accepts_and_rejects_a_run() {
    let ops = "begin, send p0 as a, send p0 as b, send p1 as c, send p1 as d, \
        offsets g0 p0 at 7 as o, commit as done, begin, send p0 as x, offsets g0 p1 as y, abort";
    for (holds, fails) in [
        ("always = ['a', 'o', 'done']", "always = ['a', 'y']"),
        ("never = ['x', 'y']", "never = ['x', 'o']"),
        ("atomic = ['x', 'y']", "atomic = ['a', 'x']"),
        ("at_most_one = ['a', 'x']", "at_most_one = ['a', 'b']"),
        ("implies = { x = ['y'], a = ['b'] }", "implies = { done = ['a', 'x'] }"),
        ("order = ['x', 'a', 'b']", "order = ['b', 'a']"),
        ("same_order = [['b', 'a'], ['d', 'c']]", "same_order = [['a', 'b'], ['d', 'c']]"),
    ] {
        let run = |rule| {
            search("v2", ops, &format!("[[invariant]]\n{rule}")).scenario.run(Trace::quiet())
        };
        assert_eq!(run(holds).failure, None, "{holds}");
        assert_eq!(run(fails).failure.expect(fails).found_by(), "O22");
    }
}

#[test]
fn offset_that_a_later_commit_replaced_is_atomic_with_its_transaction() {
    let ops = "begin, send p0 as a, offsets g0 p0 as first, commit, begin, send p0 as x, \
        offsets g0 p0 as aborted, abort, begin, offsets g0 p0, commit";
    let run = |names| {
        search("v2", ops, &format!("[[invariant]]\natomic = {names}")).scenario.run(Trace::quiet())
    };
    assert_eq!(run("['a', 'first']").failure, None);
    assert_eq!(run("['x', 'aborted']").failure, None);
    assert_eq!(run("['a', 'aborted']").failure.unwrap().found_by(), "O22");
}

#[test]
fn restarted_producer_commits_with_its_saved_id_and_epoch() {
    let ops = "begin, send p0 as a, save, crash, resume, commit, resume, commit as again";
    for kind in ["classic", "v2"] {
        let search = search(kind, ops, "[[invariant]]\nalways = ['a', 'again']");
        assert_eq!(search.scenario.run(Trace::quiet()).failure, None);
    }
}

#[test]
#[ignore = "a long simulated run; `.ci/run builds` runs it"]
fn copied_world_runs_like_the_scenario_of_its_schedule() {
    let own_fault = "[[fault]]\nat = { mark = 'txn.prepare.persisted' }\ndo = 'crash'";
    for (rest, stride) in [(own_fault, 17), ("[cluster]\nbrokers = 2\nbucket = true", 41)] {
        let search = search("v2", "begin, send p0, send p1, commit", rest);
        let mut root = Cursor::start(&search, None).ok().unwrap();
        let mut compared = 0;
        for first in root.look_ahead(&search, true).ok().unwrap().0.iter().step_by(stride) {
            let mut branch = root.branch(first);
            let later = branch.look_ahead(&search, true).ok().unwrap().0;
            let Some(second) = later.get(later.len() / 3) else { continue };
            let script = Cursor::script(&search, None, &[first.clone(), second.clone()]);
            let text = counterexample::scenario_text(&search, None, &script);
            let replayed = Scenario::parse(&text).unwrap().run(Trace::quiet());
            assert_eq!(branch.branch(second).final_hash(), replayed.hash, "{text}");
            compared += 1;
        }
        assert!(compared >= 2);
    }
}

#[test]
#[ignore = "a long simulated run; `.ci/run builds` runs it"]
fn healthy_producer_is_never_told_to_retry() {
    let ops = "begin, send p0, send p1, offsets g0 p0, commit, begin, offsets g0 p1, send p0, abort, begin, send p1, commit, init, begin, send p0, commit";
    for cluster in [
        "low_latency = true",
        "low_latency = false\nproperties = { 'sim.held.requests' = 1 }",
        "low_latency = true\nbrokers = 3\nbucket = true",
    ] {
        for kind in ["classic", "v2"] {
            let search = search(kind, ops, &format!("[cluster]\n{cluster}"));
            let mut world = search.scenario.world(Trace::quiet()).unwrap();
            world.run();
            // The final checks follow a long idle time, in which a cluster balances its leaders.
            let entries = world.observed_history().entries.iter();
            let early = entries.take_while(|entry| entry.at_us < 5_000_000);
            let codes = early.filter_map(|entry| match entry.event {
                crate::history::Event::TxnAnswered { code, .. } => Some(code),
                _ => None,
            });
            // The first requests can precede the coordinator's start.
            let codes: Vec<i16> = codes.skip_while(|code| *code != 0).collect();
            assert!(
                codes.len() > 10 && codes.iter().all(|code| *code == 0),
                "{kind}, {cluster}: {codes:?}"
            );
        }
    }
}

#[test]
fn transaction_needs_two_journal_syncs() {
    let syncs = |transactions: usize| {
        let search =
            search("v2", &vec!["begin, send p0, commit"; transactions].join(", "), LOW_LATENCY);
        let mut world = search.scenario.world(Trace::quiet()).unwrap();
        world.scripted_faults().log_events();
        world.run();
        let is_sync = |trigger: &&_| matches!(trigger, FaultTrigger::Disk { op, path } if op == "WriteSync" && path.starts_with("journal"));
        world.scripted_faults().take_events().iter().filter(is_sync).count()
    };
    assert_eq!(syncs(11) - syncs(1), 20);
}

#[test]
fn empty_transaction_is_ended_only_on_request() {
    let rule = "[[invariant]]\nalways = ['end']";
    let text = format!(
        "title = 't'\n[[client]]\nkind = 'v2'\nid = 't'\nops = ['begin', 'abort as end']\n{rule}"
    );
    assert!(Scenario::parse(&text).unwrap_err().to_string().contains("sends no EndTxn"));
    assert!(exhaust(&search("v2", "begin, abort anyway as end", rule), 0).is_complete);
    // A classic coordinator rejects it.
    assert!(
        exhaust(&search("classic", "begin, abort anyway as end", rule), 0).counterexample.is_some()
    );
}

#[test]
fn late_batch_of_an_idempotent_producer_is_fenced_by_its_next_epoch() {
    let text = format!(
        "title = 't'\n[[client]]\nkind = 'idempotent'\nops = ['send p0', 'bump', 'send p0', 'flush', 'send p0']\n{ONLY_LATE}"
    );
    let report = exhaust(&Search::new(&text, Bounds::default()).unwrap(), 1);
    assert!(report.is_complete && report.coverage.account.runs > 3, "{report:?}");
}

#[test]
fn second_batch_does_not_overtake_a_failed_first_one() {
    let text = "title = 'KAFKA-14359'\n[[client]]\nkind = 'idempotent'\nops = ['send p0']\n\
                [[client]]\nkind = 'idempotent'\npipeline = true\n\
                ops = ['sleep 100', 'send p0', 'send p0']\n[search]\nkinds = ['storage']";
    let report = exhaust(&Search::new(text, Bounds::default()).unwrap(), 1);
    assert!(report.is_complete && report.counterexample.is_none(), "{report:?}");
}

#[test]
fn unreduced_search_skips_no_idle_request() {
    let design =
        include_str!("../../../../scenarios/catalogue/no-rewind-after-abort.protected.toml");
    let events = |is_unreduced| {
        let mut search = Search::new(design, Bounds::default()).unwrap();
        search.is_unreduced = is_unreduced;
        exhaust(&search, 0).coverage.events
    };
    assert!(events(true) > events(false));
}

#[test]
fn search_around_services_needs_an_invariant() {
    let text = "title = 't'\n[[topic]]\nname = 'in'\nrecords = ['a']\n[[service]]\nname = 's'\nreads = ['in']";
    assert!(matches!(Search::new(text, Bounds::default()), Err(SearchError::NoInvariant)));
}

#[test]
#[ignore = "a long simulated run; `.ci/run builds` runs it"]
fn crash_during_a_journal_put_duplicates_a_plain_record() {
    let text = "title = 't'\n[cluster]\nbucket = true\n[[client]]\nkind = 'plain'\nops = ['send p0']\n[search]\nkinds = ['crash']";
    let found = exhaust(&Search::new(text, Bounds::default()).unwrap(), 1).counterexample.unwrap();
    assert!(found.faults[0].contains("journal/"), "{:?}", found.faults);
}

#[test]
fn counterexample_does_not_give_the_length_of_a_pause_that_ends_early() {
    let design = include_str!("../../../../scenarios/catalogue/zombie-consumer.toml");
    let search = Search::new(design, Bounds::default()).unwrap();
    let faults = exhaust(&search, 1).counterexample.unwrap().faults;
    assert!(faults[0].ends_with("old pauses.") && faults[1].ends_with("early."), "{faults:?}");
}

#[test]
fn counterexample_names_a_replacement_that_the_file_starts() {
    let design = include_str!("../../../../scenarios/catalogue/side-effect-in-transaction.toml");
    let replace = "[[fault]]\nat = { request = 'JoinGroup', client = 'billing' }\n\
        do = 'zombie billing 30000'";
    let search = Search::new(&format!("{design}\n{replace}"), Bounds::default()).unwrap();
    let faults = exhaust(&search, 1).counterexample.unwrap().faults;
    assert!(faults.iter().any(|fault| fault.contains("billing-new")), "{faults:?}");
}
