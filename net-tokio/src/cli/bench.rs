//! `verdict bench`: its options.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use verdict_bench::cluster::Members;
use verdict_bench::{Bench, Target, core_only};
use verdict_torture::local_cluster::{MEMBERS, Plan, unless_interrupted};

use super::{EXIT_CONFIG, EXIT_FAILURE, Failure, entropy, entry};

/// Most brokers that are compared.
const BENCH_TARGETS_MAX: usize = 2;
/// Longest round, in seconds.
const BENCH_SECONDS_MAX: f64 = 3_600.0;

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Address of a broker; given twice, both take turns and their ratios are told
    #[arg(long, value_name = "HOST:PORT", required_unless_present_any = ["brokers", "core"])]
    bootstrap: Vec<String>,
    /// How one gets in: a client's properties, as Apache Kafka's tools take them
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Process of each broker, in the same order, to tell its processor time and memory
    #[arg(long, value_name = "PID")]
    pid: Vec<u32>,
    /// Rounds that count, of which the medians are told
    #[arg(long, value_name = "N", default_value_t = 3)]
    rounds: u32,
    /// Length of a round of one workload at one broker, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 3.0)]
    seconds: f64,
    /// Which workloads, by a regular expression; growth-... and beside-... run only when asked for
    #[arg(long, value_name = "REGEX", default_value = "")]
    workloads: regex::Regex,
    /// Measure the core alone instead, on one thread, without sockets or a disk
    #[arg(long, conflicts_with_all = ["bootstrap", "command_config", "pid"])]
    #[arg(conflicts_with_all = ["brokers", "bucket", "delays_ms", "set"])]
    core: bool,
    /// Measure clusters of its own with so many members instead; the workloads are commits, idle,
    /// records and handover
    #[arg(long, alias = "members", value_name = "N")]
    #[arg(value_parser = value_parser!(u16).range(MEMBERS))]
    #[arg(conflicts_with_all = ["bootstrap", "command_config", "pid", "rounds"])]
    brokers: Option<u16>,
    /// Their bucket. It gets new folders trial-..., which stay [default: a temporary folder]
    #[arg(long, value_name = "BUCKET", conflicts_with = "bootstrap")]
    bucket: Option<String>,
    /// What is added to each request to the bucket, if its AWS_ENDPOINT is without TLS
    #[arg(long, value_name = "MS", conflicts_with = "bootstrap")]
    #[arg(value_delimiter = ',', default_value = "2,20,60")]
    delays_ms: Vec<u16>,
    /// One setting for the members by its Kafka name; repeatable
    #[arg(short = 'o', value_name = "KEY=VALUE", conflicts_with = "bootstrap")]
    set: Vec<String>,
}

pub(super) fn run(args: Options) -> Result<(), Failure> {
    let round_ms = (args.seconds.clamp(0.01, BENCH_SECONDS_MAX) * 1_000.0) as u64;
    if let Some(members) = args.brokers {
        return of_members(args, members, Duration::from_millis(round_ms));
    }
    if args.core {
        let (round, out) = (Duration::from_millis(round_ms), &mut std::io::stdout());
        let done = core_only::run(&args.workloads, args.rounds, round, out);
        return done.map_err(|error| Failure::new(EXIT_FAILURE, error));
    }
    if args.bootstrap.len() > BENCH_TARGETS_MAX {
        return Err(Failure::new(EXIT_CONFIG, "--bootstrap is given at most twice"));
    }
    let entry = entry(args.command_config.as_deref())?;
    let mut pids = args.pid.into_iter();
    let targets =
        args.bootstrap.into_iter().map(|address| Target { address, pid: pids.next() }).collect();
    let entropy = entropy().map_err(|error| Failure::new(EXIT_FAILURE, error))?;
    let bench = Bench {
        targets,
        rounds: args.rounds,
        round_ms,
        workloads: args.workloads,
        tag: (entropy >> 96) as u64,
    };
    bench.run_by(&entry, &mut std::io::stdout()).map_err(|error| Failure::new(EXIT_FAILURE, error))
}

fn of_members(args: Options, members: u16, round: Duration) -> Result<(), Failure> {
    let failed = |error: std::io::Error| Failure::new(EXIT_FAILURE, error);
    let program = std::env::current_exe().map_err(failed)?;
    let bench = Members {
        plan: Plan { program, members, bucket: args.bucket, settings: args.set },
        delays: args.delays_ms.into_iter().map(|ms| Duration::from_millis(ms.into())).collect(),
        round,
        workloads: args.workloads,
    };
    if !bench.has_work() {
        let reason = "--workloads matches none of commits, idle, records and handover";
        return Err(Failure::new(EXIT_CONFIG, reason));
    }
    let runtime = tokio::runtime::Runtime::new().map_err(failed)?;
    let done = runtime.block_on(unless_interrupted(bench.run(&mut std::io::stdout())));
    done.map_err(failed)?.map_err(|error| Failure::new(EXIT_FAILURE, error))
}
