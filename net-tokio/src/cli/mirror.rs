//! The `verdict mirror` subcommand.

use std::io::{IsTerminal, Write};
use std::path::PathBuf;

use clap::Args;
use tokio::sync::watch;
use verdict_migrate::mirror::{ClusterMirror, MirrorFailure};
use verdict_server::server::LifecycleState;
use verdict_transport::clock::wall_ms;

use super::serve::handle_signals;
use super::{CliError, EXIT_DATA_DIR, EXIT_FAILURE, client_security};

/// The interval between progress lines.
const PROGRESS_INTERVAL_MS: i64 = 1_000;

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Address of a broker in the source cluster
    #[arg(long, value_name = "HOST:PORT")]
    from: String,
    /// Client properties file with TLS and SASL settings, as for Kafka's tools
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Data directory to create. An interrupted mirror resumes where it stopped
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Finish as soon as the mirror has caught up, without waiting for SIGINT or SIGTERM
    #[arg(long)]
    once: bool,
}

pub(super) fn run(args: Options) -> Result<(), CliError> {
    let failed = |error| CliError::new(EXIT_FAILURE, error);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let (phase, phases) = watch::channel(LifecycleState::Run);
    let security = client_security(args.command_config.as_deref())?;
    let mirror = ClusterMirror { from: args.from, target: args.data, entry: security };
    let once = args.once;
    let mut printed_ms = 0;
    let report = runtime.block_on(async {
        tokio::spawn(handle_signals(phase).map_err(failed)?);
        let should_stop = || once || *phases.borrow() != LifecycleState::Run;
        let on_progress = |partitions: usize, lag: i64| {
            if wall_ms() - printed_ms < PROGRESS_INTERVAL_MS {
                return;
            }
            printed_ms = wall_ms();
            let mut stderr = std::io::stderr();
            let end = if stderr.is_terminal() { "   \r" } else { "\n" };
            // Progress output is best effort.
            let _ = write!(stderr, "mirroring {partitions} partitions, total lag {lag}{end}");
        };
        mirror.run(should_stop, on_progress).await.map_err(CliError::from)
    })?;
    // A closed stdout must not change the exit code.
    let _ = write!(std::io::stdout(), "{report}");
    Ok(())
}

impl From<MirrorFailure> for CliError {
    fn from(error: MirrorFailure) -> Self {
        let code = match error {
            MirrorFailure::Target(_) => EXIT_DATA_DIR,
            _ => EXIT_FAILURE,
        };
        Self::new(code, error)
    }
}
