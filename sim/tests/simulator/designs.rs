//! Compares `exhaust` on generated designs with `explore`, with another seed, and with single faults that are
//! drawn without its points and durations. `VERDICT_DESIGNS=FIRST..END` selects their seeds.

use std::collections::BTreeMap;
use std::sync::Mutex;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use verdict_sim::scenario::Scenario;
use verdict_sim::search::{Bounds, FaultKind, Search};
use verdict_sim::trace::Trace;

const FAULTS_PER_DESIGN: usize = 150;
const RANDOM_SCHEDULES: u64 = 100;

/// A design has few of these, because most that have many are broken by any crash. Together with `design`,
/// they have every key of `reference/services.md`. `MS` stands for a random duration.
const SETTINGS: [&[&str]; 25] = [
    &[
        "offsets = 'after'",
        "offsets = 'before'",
        "offsets = 'automatic'",
        "offsets = 'automatic'\nsend_offsets = true",
        "offsets = 'background'",
        "offsets = 'periodic'\nauto_commit_ms = MS",
        "offsets = 'with-side-effect'",
        "offsets = 'never'",
    ],
    &[
        "producer = 'idempotent'",
        "producer = 'idempotent'\nflush = false",
        "producer = 'plain'",
        "producer = 'classic'",
    ],
    &[
        "assignment = 'manual'",
        "assignment = 'share'\nlock_ms = MS",
        "protocol = 'consumer'",
        "protocol = 'consumer'\nstatic_members = true",
        "static_members = true",
    ],
    &["after_abort = 'continue'", "after_abort = 'restart'", "after_abort = 'close'"],
    &["after_fenced = 'continue'", "after_fenced = 'rewind'"],
    &[
        "after_unknown_commit = 'continue'",
        "after_unknown_commit = 'restart'",
        "after_unknown_commit = 'repeat'",
    ],
    &[
        "transactional_id = 'per-partition'",
        "transactional_id = 'new-at-each-start'",
        "transactional_id = 'shared'",
    ],
    &["group_metadata = false", "require_stable = false", "rebalances = 'in-background'"],
    &[
        "batch = 2",
        "workers = { count = 2 }",
        "workers = { count = 2, order = 'none', commits = 'own' }",
    ],
    &["instances = 2", "instances = 2\nstart_ms = [0, MS]"],
    &["instances = 2"],
    &["commit_timeout_ms = MS"],
    &["transaction_timeout_ms = MS"],
    &["max_poll_ms = MS"],
    &["restart_ms = MS", "restarts = 20"],
    &["process_ms = 200"],
    &["isolation = 'read_uncommitted'", "auto_offset_reset = 'latest'", "group = 'g'"],
    &["committed_offset = 'position'", "committed_offset = 'last-processed'"],
    &["partition_by = 'round-robin'", "partition_by = 'input-partition'"],
    &[
        "fails_on = { a = 1 }",
        "fails_on = { b = 1 }\non_failure = { topic = 'dead' }",
        "fails_on = { a = 1 }\non_failure = { topic = 'dead', when = 'before-commit' }",
    ],
    STATES,
    STATES,
    SIDE_EFFECTS,
    SIDE_EFFECTS,
    SIDE_EFFECTS,
];
const STATES: &[&str] = &[
    "state = { changelog = 'log' }",
    "state = { changelog = 'log', deduplicate = true }",
    "state = { changelog = 'log', after_abort = 'keep' }",
    "state = { changelog = 'log', store = 'disk' }",
    "state = { changelog = 'log', store = 'disk', after_crash = 'keep' }",
    "state = { store = 'disk', deduplicate = true }",
    "state = { store = 'disk', deduplicate = true, after_crash = 'keep', after_abort = 'keep' }",
];
const SIDE_EFFECTS: &[&str] = &[
    "side_effect = { name = 'effect' }",
    "side_effect = { name = 'effect', when = 'after-commit' }",
    "side_effect = { name = 'effect', idempotent = true }",
    "side_effect = { name = 'effect', idempotent = true, when = 'before-write' }",
    "side_effect = { name = 'effect', versioned = true }",
];
const APIS: [&str; 11] = [
    "InitProducerId",
    "JoinGroup",
    "Heartbeat",
    "OffsetFetch",
    "Fetch",
    "Produce",
    "TxnOffsetCommit",
    "EndTxn",
    "OffsetCommit",
    "ShareFetch",
    "ShareAcknowledge",
];
const ACTIONS: [&str; 10] = [
    "lose-MESSAGE",
    "delay-MESSAGE MS",
    "crash-broker MS",
    "pause-broker b0 MS",
    "crash-client CLIENT",
    "pause-client CLIENT MS",
    "slow-batch CLIENT MS",
    "fail-batch CLIENT",
    "new-instance CLIENT",
    "zombie CLIENT MS",
];

fn pick<'a>(random: &mut ChaCha8Rng, values: &[&'a str]) -> &'a str {
    values[random.random_range(0..values.len() as u32) as usize]
}

fn design(random: &mut ChaCha8Rng) -> String {
    let mut settings = BTreeMap::new();
    for values in SETTINGS {
        if random.random_ratio(1, 6) {
            let ms = random.random_range(300..6_000).to_string();
            let setting = pick(random, values);
            settings.insert(setting.split(' ').next().unwrap(), setting.replace("MS", &ms) + "\n");
        }
    }
    let is_to_effect = settings.contains_key("side_effect") && random.random_ratio(3, 4);
    let is_count = settings.contains_key("state") && !is_to_effect && random.random_ratio(1, 2);
    let writes = if is_to_effect && random.random_ratio(1, 2) { "" } else { "writes = ['out']\n" };
    let settings: String = settings.into_values().collect();
    let to = if is_to_effect { "effect" } else { "out" };
    let or = if settings.contains("'dead'") { ", or = ['dead']" } else { "" };
    let keys = pick(random, &["", "keys = { a = 'k', b = 'k' }\n"]);
    let invariant = if is_count {
        "exact_count = { from = 'in', to = 'out' }".to_owned()
    } else {
        let guarantee = pick(random, &["exactly_once", "at_least_once", "at_most_once"]);
        let order = pick(random, &["", "", ", in_order = true", ", ends_with_latest = true"]);
        format!("{guarantee} = {{ from = 'in', to = '{to}'{or}{order} }}")
    };
    let topics = ["log", "dead"].into_iter().filter(|it| settings.contains(&format!("'{it}'")));
    let topics: String = topics.map(|it| format!("[[topic]]\nname = '{it}'\n")).collect();
    format!(
        "title = 't'\n[search]\n[cluster]\nsession_ms = {}\n[[topic]]\nname = 'in'\nrecords = ['a', 'b']\n{keys}\
         [[topic]]\nname = 'out'\n{topics}[[invariant]]\n{invariant}\n\
         [[service]]\nname = 's'\nreads = ['in']\n{writes}{settings}",
        random.random_range(500..3_000)
    )
}

fn seeds() -> std::ops::Range<u64> {
    let range = std::env::var_os("VERDICT_DESIGNS").unwrap_or_else(|| "0..12".into());
    let (first, end) = range.to_str().unwrap().split_once("..").unwrap();
    first.parse().unwrap()..end.parse().unwrap()
}

fn fault(random: &mut ChaCha8Rng, client: &str) -> String {
    let ms = random.random_range(40..80) << random.random_range(0..9);
    let action = pick(random, &ACTIONS);
    let trigger =
        if action.contains("CLIENT") && !action.starts_with("fail") && random.random_ratio(1, 4) {
            format!("step = '{}'", pick(random, &["side-effect", "count", "finish"]))
        } else {
            format!("MESSAGE = '{}'", pick(random, &APIS))
        };
    let nth = random.random_range(1..=2);
    let text =
        format!("[[fault]]\nat = {{ {trigger}, client = 'CLIENT' }}\nnth = {nth}\ndo = '{action}'");
    text.replace("MESSAGE", pick(random, &["request", "response"]))
        .replace("CLIENT", client)
        .replace("MS", &format!("{ms}"))
}

enum Outcome {
    Rejected,
    Approved,
    /// The search approved the design, but this random fault breaks it.
    Missed(String),
}

fn try_design(seed: u64) -> Outcome {
    let random = &mut ChaCha8Rng::seed_from_u64(seed);
    let text = std::iter::repeat_with(|| design(random))
        .find(|it| Search::new(it, Bounds::default()).is_ok())
        .unwrap();
    let search = Search::new(&text, Bounds::default()).unwrap();
    let approves = |faults| {
        let report =
            search.exhaust(faults, &|_| true).unwrap_or_else(|error| panic!("{error}\n{text}"));
        report.is_complete && search.idle_invariant(&report.coverage).is_none()
    };
    if !(0..=1).all(approves) {
        return Outcome::Rejected;
    }
    // Other latencies and member IDs, with one random fault, and with every fault of an instance.
    let first = seed * RANDOM_SCHEDULES;
    let explored = search.explore(first..first + RANDOM_SCHEDULES, 1, &|_| true).unwrap();
    let mut seeded = Search::new(&format!("seed = {seed}\n{text}"), Bounds::default()).unwrap();
    seeded.kinds = vec![FaultKind::Instance, FaultKind::Exception, FaultKind::Replacement];
    if let Some(found) =
        explored.counterexample.or(seeded.exhaust(1, &|_| true).unwrap().counterexample)
    {
        return Outcome::Missed(format!("design {seed}:\n{}\n{}", found.scenario, found.failure));
    }
    let client = if text.contains("instances") { "s-1" } else { "s" };
    for _ in 0..FAULTS_PER_DESIGN {
        let text = text.clone() + &fault(random, client);
        // The search only warns of an oracle that fails as on Kafka.
        let protected = text.replace("[cluster]\n", "[cluster]\nbroker = 'server'\n");
        let run = |text: &str| Scenario::parse(text).unwrap().run(Trace::quiet()).failure;
        if let Some(failure) = run(&text)
            && (failure.to_string().contains("O22") || run(&protected).is_some())
        {
            return Outcome::Missed(format!("design {seed}:\n{text}\n{failure}"));
        }
    }
    Outcome::Approved
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn no_single_fault_breaks_a_design_that_the_search_approves() {
    let seeds = Mutex::new(seeds());
    let next = || seeds.lock().unwrap().next();
    let outcomes = Mutex::new(BTreeMap::new());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let outcome = try_design(seed);
                    outcomes.lock().unwrap().insert(seed, outcome);
                }
            });
        }
    });
    let mut approved = 0;
    let mut misses = Vec::new();
    for outcome in outcomes.into_inner().unwrap().into_values() {
        match outcome {
            Outcome::Rejected => {}
            Outcome::Approved => approved += 1,
            Outcome::Missed(miss) => misses.push(miss),
        }
    }
    println!("{approved} designs were approved and withstood every fault");
    assert!(approved > 0 && misses.is_empty(), "{}", misses.join("\n\n"));
}

fn search_of(output: &str, service: &str) -> Search {
    let text = format!(
        "title = 't'\n[search]\nkinds = ['timeout']\n[[topic]]\nname = 'in'\nrecords = ['a', 'b']\n\
         [[topic]]\nname = 'out'\n{output}\n[[invariant]]\nexactly_once = {{ from = 'in', to = 'out' }}\n\
         [[service]]\nname = 's'\nreads = ['in']\nwrites = ['out']\n{service}"
    );
    Search::new(&text, Bounds::default()).unwrap()
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn outage_that_outlasts_only_the_commit_timeout_is_found_and_explained() {
    let search = search_of("", "after_unknown_commit = 'continue'");
    let left = std::sync::atomic::AtomicI32::new(5_000);
    let sampled =
        search.sample(1, &|_| left.fetch_sub(1, std::sync::atomic::Ordering::Relaxed) > 0);
    for report in [search.exhaust(1, &|_| true), sampled] {
        let mistake = report.unwrap().counterexample.unwrap().likely_mistake().unwrap();
        assert!(mistake.contains("after_unknown_commit"), "{mistake}");
    }
}

#[test]
fn partition_that_no_record_reaches_is_reported() {
    for (service, unused) in [("", &["out-1"][..]), ("partition_by = 'round-robin'", &[])] {
        let search = search_of("partitions = 2", service);
        assert_eq!(
            search.unused_partitions(&search.exhaust(0, &|_| true).unwrap().coverage),
            unused
        );
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn skipped_endings_do_not_change_the_result() {
    let mut skipped = 0;
    for seed in seeds().filter(|seed| seed % 25 == 5) {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let chain = || {
            design(random)
                .replace("instances = 2\n", "")
                .replace("[[topic]]", "[[topic]]\npartitions = 2")
                .replace("to = 'out'", "to = 'end'")
                + "instances = 2\n[[topic]]\nname = 'end'\npartitions = 2\n[[service]]\nname = 'next'\nreads = ['out']\nwrites = ['end']"
        };
        let text = std::iter::repeat_with(chain)
            .find(|it| Search::new(it, Bounds::default()).is_ok())
            .unwrap();
        let mut search = Search::new(&text, Bounds::default()).unwrap();
        for kind in [FaultKind::Late, FaultKind::Timeout] {
            search.kinds = vec![kind];
            let [reduced, full] = [false, true].map(|every| {
                search.tries_every_ending = every;
                search.exhaust(1, &|_| true).unwrap()
            });
            assert_eq!(reduced.is_complete, full.is_complete, "{seed}: {:?}", full.counterexample);
            skipped += full.coverage.account.runs.saturating_sub(reduced.coverage.account.runs);
        }
    }
    assert!(skipped > 0);
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn skipped_idle_requests_do_not_change_the_result() {
    let mut skipped = 0;
    for seed in seeds().step_by(3) {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let text = std::iter::repeat_with(|| design(random))
            .find(|it| Search::new(it, Bounds::default()).is_ok())
            .unwrap();
        let [reduced, full] = [true, false].map(|skips| {
            let text =
                text.replace("[cluster]", &format!("[cluster]\nskip_idle_requests = {skips}"));
            let mut search = Search::new(&text, Bounds::default()).unwrap();
            search.kinds = vec![FaultKind::Timeout];
            search.exhaust(1, &|_| true).unwrap()
        });
        assert_eq!(
            reduced.is_complete,
            full.is_complete,
            "{seed}: {text}\n{:?}",
            full.counterexample.or(reduced.counterexample)
        );
        skipped += full.coverage.events.saturating_sub(reduced.coverage.events);
    }
    assert!(skipped > 0);
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn instance_also_resumes_right_after_its_session_has_expired() {
    let text = "title = 't'\n[search]\nkinds = ['timeout']\n[cluster]\nsession_ms = 1723\n\
        [[topic]]\nname = 'in'\npartitions = 2\nrecords = ['a', 'b']\n[[topic]]\nname = 'out'\npartitions = 2\n\
        [[topic]]\nname = 'end'\npartitions = 2\n[[invariant]]\nexactly_once = { from = 'in', to = 'end' }\n\
        [[service]]\nname = 's'\nreads = ['in']\nwrites = ['out']\ninstances = 2\nprotocol = 'consumer'\n\
        after_abort = 'continue'\nafter_fenced = 'rewind'\ntransactional_id = 'per-partition'\n\
        commit_timeout_ms = 2922\nworkers = { count = 2 }\n\
        [[service]]\nname = 'next'\nreads = ['out']\nwrites = ['end']";
    let report = Search::new(text, Bounds::default()).unwrap().exhaust(1, &|_| true).unwrap();
    assert!(report.counterexample.is_some());
}

/// Returns the failure that one fault of a kind causes, with this guarantee from `in` to `out`.
fn failure_of(kind: &str, guarantee: &str, rest: &str) -> Option<String> {
    let text = format!(
        "title = 't'\n[search]\nkinds = ['{kind}']\n[[topic]]\nname = 'in'\nrecords = ['a', 'b', 'c']\n\
         keys = {{ a = 'x', b = 'y', c = 'y' }}\n[[invariant]]\n{guarantee} = {{ from = 'in', to = 'out', in_order = true }}\n\
         [[service]]\nname = 's'\nreads = ['in']\n{rest}"
    );
    let report = Search::new(&text, Bounds::default()).unwrap().exhaust(1, &|_| true).unwrap();
    assert!(report.is_complete || report.counterexample.is_some(), "{text}");
    report.counterexample.map(|found| found.failure.to_string())
}

const SINK: &str = "side_effect = { name = 'out' }";
const RELAY: &str = "producer = 'idempotent'\nwrites = ['out']\n[[topic]]\nname = 'out'";

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn each_unsafe_setting_loses_a_record_and_its_default_does_not() {
    let with_log = format!("{RELAY}\n[[topic]]\nname = 'log'");
    for (kind, setting, rest) in [
        ("exception", "after_abort = 'continue'", SINK),
        ("exception", "after_abort = 'continue'", RELAY),
        ("instance", "offsets = 'background'", SINK),
        ("instance", "flush = false", RELAY),
        ("instance", "flush = false\noffsets = 'automatic'", RELAY),
        ("instance", "state = { changelog = 'log', deduplicate = true }", &with_log),
    ] {
        let failure = failure_of(kind, "at_least_once", &format!("{setting}\n{rest}"));
        assert!(failure.expect(setting).contains("is lost"), "{setting}");
        assert_eq!(failure_of(kind, "at_least_once", rest), None);
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn rebalance_repeats_records_unless_the_service_commits_before_it() {
    let failure = |offsets| {
        failure_of("replacement", "exactly_once", &format!("offsets = '{offsets}'\n{SINK}"))
    };
    assert!(failure("periodic").unwrap().contains("is repeated"));
    assert_eq!(failure("automatic"), None);
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn input_that_is_written_after_its_producer_gave_up_is_processed() {
    assert_eq!(
        failure_of("timeout", "at_least_once", &format!("offsets = 'automatic'\n{SINK}")),
        None
    );
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn new_partition_reorders_a_key_only_if_the_key_chooses_the_partition() {
    let rest = format!(
        "process_ms = 200\n{RELAY}\npartitions = 2\n[[client]]\nkind = 'admin'\nops = ['until 300', 'add-partition']"
    );
    assert!(failure_of("lost", "at_least_once", &rest).unwrap().contains("another partition"));
    assert_eq!(
        failure_of(
            "timeout",
            "at_least_once",
            &format!("partition_by = 'input-partition'\n{rest}")
        ),
        None
    );
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn late_offset_commit_and_a_crash_repeat_a_record() {
    let text = format!(
        "title = 't'\n[search]\nkinds = ['late', 'instance']\n[[topic]]\nname = 'in'\nrecords = ['a', 'b', 'c']\n\
         [[invariant]]\nat_most_once = {{ from = 'in', to = 'out' }}\n\
         [[service]]\nname = 's'\nreads = ['in']\noffsets = 'before'\n{SINK}"
    );
    let report = Search::new(&text, Bounds::default()).unwrap().exhaust(2, &|_| true).unwrap();
    assert!(report.counterexample.unwrap().failure.to_string().contains("is repeated"));
}
