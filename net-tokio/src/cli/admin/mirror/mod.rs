//! The `verdict mirror` subcommand: checks the source, copies its logs, adds the state that only the admin APIs
//! have, and compares the result with the source. No broker starts on a copy that has not passed that comparison.

mod admin_state;
mod private_broker;

use std::io::{IsTerminal, Write};
use std::path::PathBuf;

use clap::Args;
use tokio::sync::watch;
use verdict_core::types::{CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use verdict_migrate::import::FIRST_START_NOTICE;
use verdict_migrate::mirror::{ClusterMirror, MirrorFailure};
use verdict_server::server::LifecycleState;
use verdict_transport::clock::wall_ms;

use super::cluster::Cluster;
use super::compare::scope::{Difference, Scope, Unaccepted};
use super::compare::state::{ClusterState, Kind};
use super::compare::{Comparison, compare};
use super::settings::ConnectionSettings;
use super::{failure, warn};
use crate::cli::serve::handle_signals;
use crate::cli::{CliError, EXIT_DATA_DIR, EXIT_FAILURE, client_security, print};

/// A transaction can time out on the source during a comparison, and the next attempt copies its abort.
const ATTEMPTS_MAX: usize = 3;
/// The number of differences of one kind that are printed.
const PRINTED_MAX: usize = 20;
/// The interval between progress lines.
const PROGRESS_INTERVAL_MS: i64 = 1_000;

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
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
    #[command(flatten)]
    scope: Scope,
}

pub(in crate::cli) fn run(
    Options { from, command_config, data, once, scope }: Options,
) -> Result<(), CliError> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(failure)?;
    let mirror =
        ClusterMirror { from, target: data, entry: client_security(command_config.as_deref())? };
    runtime.block_on(async {
        let (phase, phases) = watch::channel(LifecycleState::Run);
        tokio::spawn(handle_signals(phase).map_err(failure)?);
        if let Some(Unaccepted { options, .. }) = report(&known_losses(&mirror, &scope).await?, &scope) {
            return Err(failure(format_args!("the mirror cannot copy or verify this state; grant the missing permissions, or continue without it with {options}")));
        }
        let mut attempts = 0;
        loop {
            let copy = mirror.copy(&scope.excluded.topics, || once || *phases.borrow() != LifecycleState::Run, progress()).await?;
            let comparison = verify(&mirror, &scope).await?;
            let Some(Unaccepted { kinds, options, only_excludes }) = report(&comparison.differences, &scope) else {
                let report = copy.commit()?;
                let records = comparison.equal_records;
                let excluded = scope.excluded.note();
                return print(&format!("{report}verified: {records} records match the source\n{excluded}note: {NOT_COPIED}\nnote: {FIRST_START_NOTICE}\n"));
            };
            attempts += 1;
            if attempts == ATTEMPTS_MAX && only_excludes {
                return Err(failure(format_args!("the copy differs from the source in {kinds}; if your provider owns that state, run the mirror again with {options}")));
            }
            if attempts == ATTEMPTS_MAX {
                let remedy = if comparison.has_truncated_transaction {
                    "end the open transactions named above, stop all clients"
                } else {
                    "stop all clients"
                };
                return Err(failure(format_args!("the copy differs from the source in {kinds}; {remedy}, and run the mirror again to resume it, or add {options}")));
            }
            warn("copying what differs, and comparing again");
            copy.discard(&comparison.diverged)?;
        }
    })
}

const NOT_COPIED: &str = "the brokers' own settings, such as offsets.retention.minutes, and delegation tokens are not copied; ACLs apply only if authorizer.class.name is set";

async fn connect(mirror: &ClusterMirror) -> Result<Cluster, CliError> {
    Cluster::connect(
        ConnectionSettings { bootstrap: vec![mirror.from.clone()], security: mirror.entry.clone() },
        None,
    )
    .await
}

/// Returns what the final comparison is bound to report, so that the user learns it before stopping the clients.
async fn known_losses(mirror: &ClusterMirror, scope: &Scope) -> Result<Vec<Difference>, CliError> {
    let mut state = ClusterState::new(&scope.excluded);
    state.read_rest(&mut connect(mirror).await?).await;
    let mut losses = std::mem::take(&mut state.unreadable);
    losses.extend(state.objects(Kind::Users).map(|user| {
        Difference::new(
            Kind::Users,
            format!("no broker reveals the password of {user}; create it again"),
        )
    }));
    let unreadable = mirror.unreadable_internal_topics().await?;
    if unreadable.contains(&CONSUMER_OFFSETS_TOPIC) && !state.groups.is_empty() {
        warn("cannot read __consumer_offsets, so the offsets are copied through the admin APIs");
    }
    let ids = state.objects(Kind::TransactionalIds).count();
    if unreadable.contains(&TRANSACTION_STATE_TOPIC) && ids > 0 {
        let effect = "their producers must end their transactions on the source, and restart";
        losses.push(Difference::new(
            Kind::TransactionalIds,
            format!("cannot read __transaction_state, which has {ids} ids; {effect}"),
        ));
    }
    Ok(losses)
}

async fn verify(mirror: &ClusterMirror, scope: &Scope) -> Result<Comparison, CliError> {
    let source = &mut connect(mirror).await?;
    let unreadable = mirror.unreadable_internal_topics().await?;
    private_broker::serve_during(&mirror.target, async |target| {
        admin_state::copy(ClusterState::read(source, &scope.excluded).await?, &unreadable, target)
            .await?;
        compare(source, target, scope).await
    })
    .await
}

/// Prints differences, and returns those that the user has not accepted.
fn report(differences: &[Difference], scope: &Scope) -> Option<Unaccepted> {
    for same in differences.chunk_by(|one, other| one.kind == other.kind) {
        same.iter().take(PRINTED_MAX).for_each(warn);
        if same.len() > PRINTED_MAX {
            warn(format_args!("{}: and {} more", same[0].kind, same.len() - PRINTED_MAX));
        }
    }
    scope.unaccepted(differences)
}

fn progress() -> impl FnMut(usize, i64) {
    let mut printed_ms = 0;
    move |partitions: usize, lag: i64| {
        if wall_ms() - printed_ms < PROGRESS_INTERVAL_MS {
            return;
        }
        printed_ms = wall_ms();
        let mut stderr = std::io::stderr();
        let end = if stderr.is_terminal() { "   \r" } else { "\n" };
        // Progress output is best effort.
        let _ = write!(stderr, "mirroring {partitions} partitions, total lag {lag}{end}");
    }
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
