//! The `verdict bench` subcommand.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use verdict_bench::cluster::ClusterBench;
use verdict_bench::{Bench, BenchTarget, core_only};
use verdict_torture::local_cluster::{BROKER_COUNT_RANGE, LocalClusterConfig, unless_interrupted};

use super::{CliError, EXIT_CONFIG, EXIT_FAILURE, client_security, entropy};

/// The maximum number of brokers to compare.
const BENCH_TARGETS_MAX: usize = 2;
/// The maximum duration of a round, in seconds.
const BENCH_SECONDS_MAX: f64 = 3_600.0;

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Broker address. Specify twice to benchmark two brokers alternately and report the ratios
    #[arg(long, value_name = "HOST:PORT", required_unless_present_any = ["brokers", "core"])]
    bootstrap: Vec<String>,
    /// Client properties file with TLS and SASL settings, as for Kafka's tools
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Process id of each broker, in --bootstrap order, for reporting CPU and memory usage
    #[arg(long, value_name = "PID")]
    pid: Vec<u32>,
    /// Number of measured rounds. The median is reported
    #[arg(long, value_name = "N", default_value_t = 3)]
    rounds: u32,
    /// Duration of each round, per workload and broker, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 3.0)]
    seconds: f64,
    /// Regular expression that selects the workloads. The growth-*, beside-*, share-* and stream-*
    /// workloads run only if selected explicitly
    #[arg(long, value_name = "REGEX", default_value = "")]
    workloads: regex::Regex,
    /// Benchmark only the core state machine, on one thread, without network or disk I/O
    #[arg(long, conflicts_with_all = ["bootstrap", "command_config", "pid"])]
    #[arg(conflicts_with_all = ["brokers", "bucket", "delays_ms", "set"])]
    core: bool,
    /// Start and benchmark a local cluster of N brokers. The workloads are commits, idle, records
    /// and handover
    #[arg(long, value_name = "N")]
    #[arg(value_parser = value_parser!(u16).range(BROKER_COUNT_RANGE))]
    #[arg(conflicts_with_all = ["bootstrap", "command_config", "pid", "rounds"])]
    brokers: Option<u16>,
    /// Bucket for --brokers. Data is written under new trial-* prefixes and is not deleted
    /// [default: a temporary directory]
    #[arg(long, value_name = "BUCKET", conflicts_with = "bootstrap")]
    bucket: Option<String>,
    /// Comma-separated latencies to add to each bucket request. Applies only if AWS_ENDPOINT does
    /// not use TLS
    #[arg(long, value_name = "MS", conflicts_with = "bootstrap")]
    #[arg(value_delimiter = ',', default_value = "2,20,60")]
    delays_ms: Vec<u16>,
    /// Set a broker property for --brokers. Can be repeated
    #[arg(short = 'o', value_name = "KEY=VALUE", conflicts_with = "bootstrap")]
    set: Vec<String>,
}

pub(super) fn run(args: Options) -> Result<(), CliError> {
    let round_ms = (args.seconds.clamp(0.01, BENCH_SECONDS_MAX) * 1_000.0) as u64;
    if let Some(brokers) = args.brokers {
        return run_cluster(args, brokers, Duration::from_millis(round_ms));
    }
    if args.core {
        let round = Duration::from_millis(round_ms);
        let out = &mut std::io::stdout();
        let result = core_only::run(&args.workloads, args.rounds, round, out);
        return result.map_err(|error| CliError::new(EXIT_FAILURE, error));
    }
    if args.bootstrap.len() > BENCH_TARGETS_MAX {
        return Err(CliError::new(EXIT_CONFIG, "--bootstrap can be specified at most twice"));
    }
    let security = client_security(args.command_config.as_deref())?;
    let mut pids = args.pid.into_iter();
    let targets = args
        .bootstrap
        .into_iter()
        .map(|address| BenchTarget { address, pid: pids.next() })
        .collect();
    let entropy = entropy().map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    let bench = Bench {
        targets,
        rounds: args.rounds,
        round_ms,
        workloads: args.workloads,
        tag: (entropy >> 96) as u64,
    };
    bench
        .run_with_security(&security, &mut std::io::stdout())
        .map_err(|error| CliError::new(EXIT_FAILURE, error))
}

fn run_cluster(args: Options, brokers: u16, round: Duration) -> Result<(), CliError> {
    let failed = |error: std::io::Error| CliError::new(EXIT_FAILURE, error);
    let program = std::env::current_exe().map_err(failed)?;
    let bench = ClusterBench {
        plan: LocalClusterConfig { program, brokers, bucket: args.bucket, settings: args.set },
        delays: args.delays_ms.into_iter().map(|ms| Duration::from_millis(ms.into())).collect(),
        round,
        workloads: args.workloads,
    };
    if !bench.has_work() {
        let reason = "--workloads matches no cluster workload; the workloads are commits, idle, records \
             and handover";
        return Err(CliError::new(EXIT_CONFIG, reason));
    }
    let runtime = tokio::runtime::Runtime::new().map_err(failed)?;
    let result = runtime.block_on(unless_interrupted(bench.run(&mut std::io::stdout())));
    result.map_err(failed)?.map_err(|error| CliError::new(EXIT_FAILURE, error))
}
