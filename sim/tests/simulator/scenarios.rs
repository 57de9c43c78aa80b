//! Tests the files in `scenarios/` and `seeds/`.

use std::path::{Path, PathBuf};

use verdict_core::marks::Mark;
use verdict_sim::scenario::Scenario;
use verdict_sim::trace::Trace;
use verdict_sim::world::BrokerProfile;

fn files(dir: &str) -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(dir);
    let entries = std::fs::read_dir(dir).expect("the directory is part of the repository");
    let mut files: Vec<PathBuf> = entries
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .collect();
    files.sort();
    files
}

/// `.ci/run sim` replays all files in both orders, which takes minutes without optimization.
#[test]
fn every_scenario_of_a_crash_has_its_expected_result_on_both_brokers() {
    let is_selected = |path: &PathBuf| path.to_string_lossy().contains("/crash-");
    let selected: Vec<PathBuf> = files("scenarios").into_iter().filter(is_selected).collect();
    assert!(!selected.is_empty());
    for path in selected {
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(!text.contains("expect_on_server"), "{path:?} must apply its checks on both");
        for profile in [BrokerProfile::Kafka, BrokerProfile::Server] {
            let scenario = Scenario::parse_with(&text, profile).unwrap();
            assert_eq!(
                scenario.complaint(&scenario.run(Trace::quiet())),
                None,
                "{path:?} {profile:?}"
            );
        }
    }
}

#[test]
fn every_regression_test_is_a_scenario() {
    for path in files("seeds") {
        let scenario = Scenario::load(&path).unwrap();
        assert!(scenario.recorded.is_none() && !scenario.is_explored(), "{path:?}");
    }
}

#[test]
fn every_file_loads() {
    for path in files("scenarios").into_iter().chain(files("seeds")) {
        assert_eq!(Scenario::load(&path).err(), None, "{path:?}");
    }
}

#[test]
fn scenario_shares_syncs_as_the_server_unless_it_sets_low_latency() {
    let text =
        "title = 't'\n[[client]]\nkind = 'v2'\nid = 't'\nops = ['begin', 'send p0', 'commit']";
    let shares_syncs =
        |it: &Scenario| it.run(Trace::quiet()).marks[Mark::TxnCompletedInOneSync as usize] > 0;
    let scenario = Scenario::parse(text).unwrap();
    assert!(!shares_syncs(&scenario) && shares_syncs(&scenario.as_server().unwrap()));
    let explicit = Scenario::parse(&format!("{text}\n[cluster]\nlow_latency = false")).unwrap();
    assert!(explicit.as_server().is_none());
}

#[test]
fn profile_overrides_the_behaviour_that_a_file_names() {
    let text =
        include_str!("../../../scenarios/classic-end-txn-arrives-in-the-next-transaction.toml");
    let result = |profile| {
        let scenario = Scenario::parse_with(text, profile).unwrap();
        (scenario.broker(), scenario.run(Trace::quiet()).failure.is_some())
    };
    assert_eq!(result(BrokerProfile::Kafka), ("kafka".to_owned(), true));
    assert_eq!(result(BrokerProfile::Server), ("server".to_owned(), false));
}

#[test]
fn file_that_names_a_profile_cannot_contradict_it() {
    for key in ["low_latency = false", "properties = { 'verdict.protections.enable' = false }"] {
        let text = format!(
            "title = 't'\n[cluster]\nbroker = 'server'\n{key}\n[[client]]\nkind = 'v2'\nid = 't'\nops = ['begin', 'send p0', 'commit']"
        );
        let error = Scenario::parse(&text).unwrap_err().to_string();
        assert!(error.contains("`broker` decides"), "{error}");
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn cluster_scenarios_hold_with_a_bucket() {
    const FOR_BUCKET: [(&str, &str); 5] = [
        // A former leader is fenced by the seal in its journal, which takes a lease.
        ("cluster.confirm.fenced", "cluster.broker.sealed"),
        ("cluster.leadership.moved_away", "cluster.broker.sealed"),
        ("late 2000\"", "late 20000\""),
        ("delay-request 800\"", "delay-request 9000\""),
        // The check sees only the partitions that the coordinator leads. O11 checks the offset.
        ("group_offsets = { g0 = { p0 = \"second\" } }", ""),
    ];
    for path in files("scenarios") {
        let name = path.file_name().expect("a file has a name").to_string_lossy();
        if !name.starts_with("cluster-") {
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("the scenario is readable");
        let text = FOR_BUCKET.iter().fold(text, |text, (old, new)| text.replace(old, new));
        let (head, tail) = text.split_once("[cluster]\n").expect("the scenario has a cluster");
        let scenario =
            Scenario::parse(&format!("{head}[cluster]\nbucket = true\n{tail}")).expect("valid");
        assert_eq!(scenario.complaint(&scenario.run(Trace::quiet())), None, "{name}");
    }
}

#[test]
fn every_scenario_states_its_outcome() {
    for path in files("scenarios") {
        let text = std::fs::read_to_string(&path).expect("the scenario is readable");
        assert!(
            text.contains("\n[[check]]\n") || text.contains("\n[[invariant]]\n"),
            "{} has no check",
            path.display()
        );
    }
}

/// The text that precedes a keyword in a scenario, the keyword, and its former name.
const FORMER_KEYWORDS: [[&str; 3]; 5] = [
    ["\n", "legacy_brokers", "of_old"],
    ["\n", "discover_leaders", "asked"],
    ["bucket = \"", "put", "create"],
    ["\", \"", "crash", "die"],
    ["\"", "cluster.broker.sealed", "cluster.member.sealed"],
];

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn former_scenario_keywords_describe_the_same_run() {
    let texts: Vec<String> = files("scenarios")
        .iter()
        .map(|path| std::fs::read_to_string(path).expect("the scenario is readable"))
        .collect();
    let hash = |text: &str| Scenario::parse(text).expect("valid").run(Trace::quiet()).hash;
    for [before, current, former] in FORMER_KEYWORDS {
        let current = format!("{before}{current}");
        let former = format!("{before}{former}");
        let text = texts.iter().find(|text| text.contains(&current));
        let text = text.unwrap_or_else(|| panic!("no scenario uses {current}"));
        assert_eq!(hash(text), hash(&text.replace(&current, &former)), "{former}");
    }
}

/// These are unedited files of those releases.
#[test]
fn scenarios_of_earlier_releases_load_and_find_no_violation() {
    let older = files("sim/tests/simulator/older-scenarios");
    assert!(!older.is_empty());
    for path in older {
        let scenario = Scenario::load(&path).unwrap();
        assert_eq!(scenario.run(Trace::quiet()).failure, None, "{path:?}");
    }
}

#[test]
fn manual_lists_every_scenario_by_its_title() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    let mut lines = std::collections::BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        let file = entry.file_name().into_string().unwrap();
        if let Some(name) = file.strip_suffix(".toml") {
            let text = std::fs::read_to_string(entry.path()).unwrap();
            let table: toml::Table = text.parse().unwrap();
            let title = table["title"].as_str().unwrap();
            lines.insert(name.to_owned(), format!("* [{name}]({file}): {title}\n"));
        }
    }
    let list: String = lines.into_values().collect();
    verdict_manual_tables::check("../../scenarios/INDEX.md", "scenarios", &format!("\n{list}"));
}
