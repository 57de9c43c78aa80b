//! Replays every scenario and every saved seed.

use std::path::{Path, PathBuf};

use verdict_sim::scenario::Scenario;
use verdict_sim::trace::Trace;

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

/// These two scenarios take longer than all others together.
fn is_long(path: &Path) -> bool {
    path.ends_with("damaged-log-is-not-served-empty.toml")
        || path.ends_with("cluster-stale-group-coordinator-is-fenced.toml")
}

fn replay_all(dir: &str, is_selected: fn(&Path) -> bool) {
    let complaints: Vec<String> = files(dir)
        .iter()
        .filter(|path| is_selected(path))
        .filter_map(|path| {
            let name = path.display();
            let scenario = match Scenario::load(path) {
                Ok(scenario) => scenario,
                Err(error) => return Some(format!("{name}: {error}")),
            };
            let run = scenario.run(Trace::quiet());
            scenario.complaint(&run).map(|complaint| format!("{name}: {complaint}"))
        })
        .collect();
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

#[test]
fn every_short_scenario_has_its_expected_result() {
    replay_all("scenarios", |path| !is_long(path));
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn every_long_scenario_has_its_expected_result() {
    replay_all("scenarios", is_long);
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn cluster_scenarios_hold_with_a_bucket() {
    const FOR_BUCKET: [(&str, &str); 5] = [
        // A former leader is fenced by the seal in its journal, which takes a lease.
        ("cluster.confirm.fenced", "cluster.broker.sealed"),
        ("cluster.leadership.moved_away", "cluster.broker.sealed"),
        ("late 2000\"", "late 20000\""),
        ("delay 800\"", "delay 9000\""),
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
        assert!(text.contains("\n[[check]]\n"), "{} has no check", path.display());
    }
}

#[test]
fn every_saved_seed_has_its_expected_result() {
    replay_all("seeds", |_| true);
}

/// The text that precedes a keyword in a scenario, the keyword, and its former name.
const FORMER_KEYWORDS: [[&str; 3]; 7] = [
    ["\n", "legacy_brokers", "of_old"],
    ["\n", "discover_leaders", "asked"],
    ["bucket = \"", "put", "create"],
    ["\"", "lose-response", "unheard"],
    ["\"", "corrupt ", "rot "],
    ["\", \"", "crash", "die"],
    ["\"", "cluster.broker.sealed", "cluster.member.sealed"],
];

#[test]
fn manual_lists_every_former_scenario_keyword() {
    // The manual refers to the source for the names of marks.
    let keywords = FORMER_KEYWORDS.iter().filter(|[_, current, _]| !current.contains('.'));
    let names: Vec<_> = keywords
        .map(|[_, current, former]| {
            verdict_manual_tables::former_name(current.trim(), former.trim())
        })
        .collect();
    verdict_manual_tables::check("compatibility.md", "former scenario keywords", &names.join(", "));
}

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
