//! Tests the exhaustive search of the built-in world.

use verdict_sim::search::event_orders::{SearchBound, TxnIdSharing, exhaust, run_schedule};
use verdict_sim::trace::Trace;

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn no_crash_point_causes_a_violation() {
    for ids in [TxnIdSharing::Own, TxnIdSharing::Same] {
        let bound = SearchBound { ids, ..SearchBound::default() };
        let covered = exhaust(bound, || true).expect("the world should build");
        assert_eq!(covered.found, None);
        assert!(covered.is_done && !covered.is_all, "{covered:?}");
        assert!(covered.runs > 50, "{covered:?}");
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn lying_disk_is_detected_and_its_schedule_reproduces_it() {
    let bound = SearchBound { lying_disk: true, ..SearchBound::default() };
    let covered = exhaust(bound, || true).expect("the world should build");
    let (schedule, failure) = covered.found.expect("a crash should lose an acknowledged record");
    let again = schedule.to_string().parse().expect("a printed schedule should parse");
    assert_eq!(
        run_schedule(TxnIdSharing::Own, &again, true, Trace::quiet()).failure,
        Some(failure)
    );
    assert_eq!(run_schedule(TxnIdSharing::Own, &again, false, Trace::quiet()).failure, None);
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn events_that_are_not_points_add_no_outcome() {
    use verdict_sim::search::{Bounds, Search};
    let text = "title = 't'\n[cluster]\ntimeout_ms = 400\n[[client]]\nkind = 'v2'\nid = 't1'\n\
                ops = ['begin', 'send p0', 'send p1', 'commit']";
    let mut search = Search::new(text, Bounds::default()).unwrap();
    let reduced = search.exhaust(1, &|_| true).unwrap().coverage;
    search.is_unreduced = true;
    let unreduced = search.exhaust(1, &|_| true).unwrap().coverage;
    assert!(unreduced.account.runs > reduced.account.runs);
    assert_eq!(reduced.outcomes, unreduced.outcomes);
}
