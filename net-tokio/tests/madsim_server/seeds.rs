//! Runs each seed of a simulation in a new process.
//!
//! `#[madsim::test]` runs all seeds in one process, where a seed does not determine the run. A
//! `watch` channel wakes its receivers in a random order, and tokio seeds that generator from a
//! counter that all threads of the process share. A seed that failed after other seeds, or next to
//! another test, would then behave differently when run alone.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

use madsim::runtime::Builder;
use verdict_client::history_recorder::HistoryRecorder;

/// The environment variable that marks a process that runs a single seed.
const CHILD: &str = "VERDICT_MADSIM_CHILD";
/// The start of the output line with which that process reports success.
const HASH_PREFIX: &str = "history hash: ";

/// Runs `simulation` for the seeds that madsim's environment variables select. `test` is the full
/// name of the calling test.
pub(crate) fn run<F>(test: &str, simulation: fn() -> F)
where
    F: Future<Output = HistoryRecorder> + 'static,
{
    let options = Builder::from_env();
    if std::env::var_os(CHILD).is_some() {
        if std::env::var_os("RUST_LOG").is_some() {
            madsim::runtime::init_logger();
        }
        return println!("{HASH_PREFIX}{:016x}", hash(&options.run(simulation)));
    }
    let Builder { seed: first, count, jobs, check, .. } = options;
    std::thread::scope(|scope| {
        for job in 0..u64::from(jobs) {
            scope.spawn(move || {
                for seed in (first + job..first + count).step_by(jobs.into()) {
                    let hash = run_in_child(test, seed);
                    let is_reproducible = !check || hash == run_in_child(test, seed);
                    assert!(is_reproducible, "two runs of seed {seed} have different histories");
                }
            });
        }
    });
}

/// Runs one seed and returns the hash of its history.
fn run_in_child(test: &str, seed: u64) -> String {
    let output = Command::new(std::env::current_exe().expect("the path of the test binary"))
        .args(["--exact", test, "--nocapture", "--quiet"])
        .env(CHILD, "1")
        // Without optimization, the futures of three brokers exceed the default stack.
        .env("RUST_MIN_STACK", (16 << 20).to_string())
        .env("MADSIM_TEST_SEED", seed.to_string())
        .env("MADSIM_TEST_NUM", "1")
        .env_remove("MADSIM_TEST_CHECK_DETERMINISM")
        .output()
        .expect("the test binary runs");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    println!("seed {seed}:{stdout}{stderr}");
    assert!(output.status.success(), "the run failed; repeat it with MADSIM_TEST_SEED={seed}");
    let hash = stdout.lines().find_map(|line| line.strip_prefix(HASH_PREFIX));
    hash.unwrap_or_else(|| panic!("no test is named {test}")).to_owned()
}

/// Hashes the time and the client of each event. The times have a resolution of a microsecond, so
/// they differ as soon as two runs schedule their tasks differently.
fn hash(history: &HistoryRecorder) -> u64 {
    let mut hasher = DefaultHasher::new();
    history.each_from(0, |entry| (entry.at_us, entry.client).hash(&mut hasher));
    hasher.finish()
}
