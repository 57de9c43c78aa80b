//! The subcommands and flags of `verdict-sim`.

use std::path::PathBuf;

use clap::{ArgGroup, Parser, Subcommand};
use verdict_core::marks::Mark;
use verdict_sim::exit_codes::{BROKEN, LIVENESS, NONDETERMINISM, SAFETY};
use verdict_sim::search::event_orders::Schedule;
use verdict_sim::search::{FAULTS_MAX, FaultKind};
use verdict_sim::world::{BrokerProfile, WorldSize};

use super::results::ResultFiles;

pub(super) const COMMIT: &str =
    git_version::git_version!(args = ["--always", "--dirty", "--exclude=*"], fallback = "unknown");

fn version() -> &'static str {
    format!("{} ({COMMIT})", env!("CARGO_PKG_VERSION")).leak()
}

/// The arguments of a search on a scenario. clap waives a required argument if one that conflicts
/// with it is present, so a conflict with the scenario must name all of them.
const SEARCH_ARGS: [&str; 6] =
    ["scenario", "faults", "kinds", "unreduced", "protections", "broker"];

/// The exit codes, with the descriptions that `--help` and the manual show.
const EXIT_CODES: [(u8, &str); 7] = [
    (0, "No violation was found."),
    (
        1,
        "The run is incomplete, the canary was not detected, a coverage mark was not hit, or another error occurred.",
    ),
    (2, "The command line, or the scenario of a search, is invalid."),
    (
        BROKEN,
        "The core panicked on a broken invariant, the world could not be set up, or a scenario or saved run could not be used.",
    ),
    (LIVENESS, "The liveness oracle reported that an operation never completed."),
    (SAFETY, "Any other oracle reported a safety violation, or a replayed file is stale."),
    (NONDETERMINISM, "Two runs of the same seed differed, or a second Ctrl-C forced an exit."),
];

fn exit_code_help() -> String {
    let lines = EXIT_CODES.map(|(code, meaning)| format!("\n  {code:>3}  {meaning}"));
    format!("Exit codes:{}", lines.concat())
}

/// Deterministic simulator for Verdict's core.
#[derive(Parser)]
#[command(version = version(), about, after_help = exit_code_help())]
pub(super) struct Cli {
    #[command(subcommand)]
    pub(super) command: Command,
    /// Also print the coverage marks and what each oracle checked.
    #[arg(long, short, global = true)]
    pub(super) verbose: bool,
}

#[derive(Subcommand)]
pub(super) enum Command {
    /// Runs many seeds, or a scenario under random faults, and checks each run for violations.
    Explore(ExploreArgs),
    /// Explores seeds, and branches from the runs that hit rare coverage marks.
    Branch(BranchArgs),
    /// Runs a single seed.
    Run {
        /// Seed to run.
        #[arg(long)]
        seed: u64,
        /// World size, if the seed was explored with `--size`.
        #[arg(long, value_parser = parse_size)]
        size: Option<WorldSize>,
        /// Use durability=os, if the seed was explored with `--os`.
        #[arg(long)]
        os: bool,
        /// Store logs in a bucket, if the seed was explored with `--bucket`.
        #[arg(long)]
        bucket: bool,
        /// Print one line per event; `--trace=disk` also prints every file operation.
        #[arg(long, value_enum, num_args = 0..=1, require_equals = true,
              default_missing_value = "events")]
        trace: Option<TraceLevel>,
        /// Write a timeline of the run to this HTML file.
        #[arg(long, value_name = "FILE")]
        page: Option<PathBuf>,
    },
    /// Minimizes a failing run, and writes it as a scenario that can serve as a regression test.
    ///
    /// For `x.toml`, the scenario is `x.scenario.toml`, and its timeline is `x.scenario.html`.
    Shrink(ShrinkArgs),
    /// Explores seeds for hours, checks the canary and determinism, and saves and shrinks failures.
    Nightly(NightlyArgs),
    /// Runs a world with a deliberate defect, and fails if the oracles do not detect it.
    Canary {
        /// Save the run to this file.
        #[arg(long)]
        save: Option<PathBuf>,
    },
    /// Tries every schedule of faults on a scenario, within the given bounds.
    ///
    /// Without a scenario, it reorders the events of a built-in world with two producers and one crash.
    #[command(group = ArgGroup::new("built-in").multiple(true)
        .args(["late", "schedule", "takeover", "trace", "page"])
        .conflicts_with_all(SEARCH_ARGS).conflicts_with_all(["jobs", "save"]))]
    Exhaust {
        #[command(flatten)]
        search: SearchArgs,
        /// Number of threads. The default is the number of cores.
        #[arg(long, requires = "scenario")]
        jobs: Option<usize>,
        /// Directory in which to save the counterexample. The default is `found`.
        #[arg(long, value_name = "DIR", requires = "scenario")]
        save: Option<PathBuf>,
        #[command(flatten)]
        results: ResultFiles,
        /// Stop after this many seconds. The default is no limit, or 60 for the built-in world.
        #[arg(long)]
        time_limit_s: Option<u64>,
        /// Maximum number of delayed events in the built-in world. By default it grows until the time limit.
        #[arg(long)]
        late: Option<u32>,
        /// Run only this schedule of the built-in world, in the form printed with a failure.
        #[arg(long)]
        schedule: Option<Schedule>,
        /// Give both producers of that schedule the same transactional ID, so that one fences the
        /// other.
        #[arg(long, requires = "schedule")]
        takeover: bool,
        /// Print one line per event of that schedule.
        #[arg(long, requires = "schedule")]
        trace: bool,
        /// Write a timeline of that schedule to this HTML file.
        #[arg(long, value_name = "FILE", requires = "schedule")]
        page: Option<PathBuf>,
    },
    /// Serves a local page on which you choose what happens next in a simulated world.
    Play {
        /// Scenario file to start from. The default is a small world with one producer.
        scenario: Option<PathBuf>,
        /// Loopback address to listen on. Port 0 selects a free port.
        #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
        listen: std::net::SocketAddr,
        /// Behaviour of the brokers, whatever the scenario says.
        #[arg(long, value_enum)]
        broker: Option<BrokerProfile>,
    },
    /// Runs scenario files, saved seeds and recorded runs.
    Replay {
        /// Files to run. A directory stands for its .toml files, without those of subdirectories.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Behaviour of the brokers, whatever the files say.
        #[arg(long, value_enum)]
        broker: Option<BrokerProfile>,
        /// Hold requests and share syncs in scenarios that set neither `broker` nor `low_latency`. Unlike
        /// `--broker server`, this leaves the protections off.
        #[arg(long, conflicts_with = "broker")]
        as_server: bool,
        /// Print one line per event; `--trace=disk` also prints every file operation.
        #[arg(long, value_enum, num_args = 0..=1, require_equals = true,
              default_missing_value = "events")]
        trace: Option<TraceLevel>,
        /// Write a timeline of the run to this HTML file. Requires a single input file.
        #[arg(long, value_name = "FILE")]
        page: Option<PathBuf>,
        /// Write the outcome of each run into its file as checks, and then replay the file.
        #[arg(long, conflicts_with_all = ["broker", "as_server"])]
        write_checks: bool,
        #[command(flatten)]
        results: ResultFiles,
    },
    /// Fails if a coverage mark was hit by none of the given explorations and replays.
    Coverage {
        /// Also fail if too few explored worlds did useful work or gave an oracle something to check.
        #[arg(long)]
        minimums: bool,
        /// Files written by `--json`.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Lists the coverage marks, which are named points in the broker's code, with their meanings.
    Marks,
    /// Prints the history of a seed (the events that its clients observed) as JSON lines.
    History {
        /// Seed to run.
        #[arg(long)]
        seed: u64,
        /// World size, if the seed was explored with `--size`.
        #[arg(long, value_parser = parse_size)]
        size: Option<WorldSize>,
        /// Use durability=os, if the seed was explored with `--os`.
        #[arg(long)]
        os: bool,
        /// Store logs in a bucket, if the seed was explored with `--bucket`.
        #[arg(long)]
        bucket: bool,
    },
    /// Checks a history for violations. It may come from this simulator or from any broker.
    Check {
        /// History file, in JSON lines format.
        file: PathBuf,
    },
    /// Prints a combined trace hash of many seeds, for comparison between processes.
    Hash {
        /// Number of seeds.
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
        /// First seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
    },
}

/// The flags that select a scenario and bound the search around it.
#[derive(clap::Args)]
pub(super) struct SearchArgs {
    /// Scenario file with the workload.
    pub(super) scenario: Option<PathBuf>,
    /// Maximum number of faults in a schedule. The default is the file's, or 1 for exhaust and 4 for explore.
    #[arg(long, requires = "scenario", value_parser = clap::value_parser!(u8).range(..=i64::from(FAULTS_MAX)))]
    pub(super) faults: Option<u8>,
    /// Kinds of fault, separated by commas. The default is the file's, or all.
    #[arg(long, requires = "scenario", value_enum, value_delimiter = ',')]
    pub(super) kinds: Option<Vec<FaultKind>>,
    /// Also inject faults at fetches, heartbeats, reads and lease renewals.
    #[arg(long, requires = "scenario")]
    pub(super) unreduced: bool,
    /// Search a broker with the protections of `verdict serve`, instead of Apache Kafka's behaviour.
    #[arg(long, requires = "scenario")]
    pub(super) protections: bool,
    /// Behaviour of the brokers, whatever the scenario says.
    #[arg(long, value_enum, requires = "scenario", conflicts_with = "protections")]
    pub(super) broker: Option<BrokerProfile>,
}

/// The flags of `explore`.
#[derive(clap::Args)]
#[command(group = ArgGroup::new("generated").multiple(true).conflicts_with_all(SEARCH_ARGS)
    .args(["size", "clusters", "os", "bucket", "failures", "check_every", "without_checks", "reaches"]))]
pub(super) struct ExploreArgs {
    #[command(flatten)]
    pub(super) search: SearchArgs,
    /// Number of seeds.
    #[arg(long, default_value_t = 1_000)]
    pub(super) seeds: u64,
    /// Number of threads.
    #[arg(long, default_value_t = 2)]
    pub(super) jobs: usize,
    /// First seed.
    #[arg(long, default_value_t = 0)]
    pub(super) from: u64,
    /// Generate only worlds of this size: small, medium or large.
    #[arg(long, value_parser = parse_size)]
    pub(super) size: Option<WorldSize>,
    /// Run only the seeds that generate a cluster, about one in five.
    #[arg(long, conflicts_with = "os")]
    pub(super) clusters: bool,
    /// Run only single-broker worlds, all with durability=os.
    #[arg(long, conflicts_with = "bucket")]
    pub(super) os: bool,
    /// Generate only worlds with one to three brokers that store their logs in a bucket.
    #[arg(long, conflicts_with = "clusters")]
    pub(super) bucket: bool,
    /// Stop after this many failing seeds.
    #[arg(long, default_value_t = 10)]
    pub(super) failures: usize,
    /// Run every Nth seed twice to check determinism (0 disables).
    #[arg(long, default_value_t = 50)]
    pub(super) check_every: u64,
    /// Save each failing seed to this directory as `seed-N.toml`. A scenario's counterexample goes to `found` by default.
    #[arg(long)]
    pub(super) save: Option<PathBuf>,
    /// Leave out the scripted conformance and storage checks at the end of each world.
    #[arg(long)]
    pub(super) without_checks: bool,
    /// Print the seeds that hit this coverage mark.
    #[arg(long, value_parser = parse_mark)]
    pub(super) reaches: Option<Mark>,
    #[command(flatten)]
    pub(super) results: ResultFiles,
}

/// The flags of `shrink`.
#[derive(clap::Args)]
#[command(group = ArgGroup::new("generated").multiple(true).conflicts_with("file")
    .args(["seed", "size", "os", "bucket"]))]
pub(super) struct ShrinkArgs {
    /// Recorded run, as written by `explore --save`, a saved seed, or a scenario that fails.
    #[arg(required_unless_present = "seed")]
    pub(super) file: Option<PathBuf>,
    /// Failing seed. Its run is first saved as `found/seed-N.toml`.
    #[arg(long)]
    pub(super) seed: Option<u64>,
    /// World size, if the seed was explored with `--size`.
    #[arg(long, value_parser = parse_size)]
    pub(super) size: Option<WorldSize>,
    /// Use durability=os, if the seed was explored with `--os`.
    #[arg(long)]
    pub(super) os: bool,
    /// Store logs in a bucket, if the seed was explored with `--bucket`.
    #[arg(long)]
    pub(super) bucket: bool,
    /// Stop shrinking after this many seconds. The search for a scenario has the same limit.
    #[arg(long, default_value_t = 60)]
    pub(super) time_limit_s: u64,
    /// File for the shrunk recorded run. The default for `x.toml` is `x.shrunk.toml`.
    #[arg(long)]
    pub(super) to: Option<PathBuf>,
    /// File for the scenario, usually in `seeds/`.
    #[arg(long, value_name = "FILE")]
    pub(super) scenario: Option<PathBuf>,
    /// Title of the scenario. The default is the first line of the failure.
    #[arg(long)]
    pub(super) title: Option<String>,
}

/// The flags of `branch`.
#[derive(clap::Args)]
pub(super) struct BranchArgs {
    /// Number of runs, of which up to half are branches. The first failure ends the search.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) runs: u64,
    /// Number of threads.
    #[arg(long, default_value_t = 2)]
    pub(super) jobs: usize,
    /// First seed.
    #[arg(long, default_value_t = 0)]
    pub(super) from: u64,
    /// Generate only worlds with one to three brokers that store their logs in a bucket.
    #[arg(long)]
    pub(super) bucket: bool,
    /// Directory in which to save the failing run.
    #[arg(long, default_value = "found")]
    pub(super) save: PathBuf,
}

/// The flags of `nightly`.
#[derive(clap::Args)]
pub(super) struct NightlyArgs {
    /// Duration in hours.
    #[arg(long, default_value_t = 8.0, value_parser = parse_hours)]
    pub(super) hours: f64,
    /// Number of threads.
    #[arg(long, default_value_t = 2)]
    pub(super) jobs: usize,
    /// First seed.
    #[arg(long, default_value_t = 0)]
    pub(super) from: u64,
    /// Directory in which to save failing seeds.
    #[arg(long, default_value = "found")]
    pub(super) save: PathBuf,
    /// Seconds between progress lines.
    #[arg(long, default_value_t = 60)]
    pub(super) every_s: u64,
    /// Time limit for shrinking each failure, in seconds.
    #[arg(long, default_value_t = 120)]
    pub(super) shrink_s: u64,
    #[command(flatten)]
    pub(super) results: ResultFiles,
}

/// The level of detail of `--trace`.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum TraceLevel {
    /// Client events, requests, responses, broker restarts and faults.
    Events,
    /// All events and every file operation.
    Disk,
}

fn parse_size(name: &str) -> Result<WorldSize, String> {
    WorldSize::from_name(name)
        .ok_or_else(|| format!("unknown world size \"{name}\": expected small, medium or large"))
}

fn parse_hours(text: &str) -> Result<f64, String> {
    let hours = text.parse().ok().filter(|hours: &f64| !hours.is_nan());
    hours.ok_or_else(|| "expected a number of hours, such as 0.5".to_owned())
}

fn parse_mark(name: &str) -> Result<Mark, String> {
    Mark::from_name(name).ok_or_else(|| format!("unknown coverage mark \"{name}\""))
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;
    use verdict_manual_tables::{check, table};

    use super::*;

    #[test]
    fn option_that_would_be_ignored_is_rejected() {
        for line in [
            "explore --os --faults 2",
            "exhaust --late 1 --faults 2",
            "exhaust --late 1 --save found",
            "exhaust scenario.toml --trace",
            "exhaust --trace --faults 2",
        ] {
            let parsed = Cli::try_parse_from(format!("verdict-sim {line}").split(' '));
            assert_eq!(
                parsed.err().map(|error| error.kind()),
                Some(ErrorKind::ArgumentConflict),
                "{line}"
            );
        }
    }

    #[test]
    fn manual_lists_every_exit_code() {
        let rows = EXIT_CODES.map(|(code, meaning)| [code.to_string(), meaning.to_owned()]);
        check("simulate.md", "exit codes", &table(["exit code", "meaning"], rows));
    }
}
