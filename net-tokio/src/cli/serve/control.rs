//! `verdict serve --ephemeral --control`: an in-memory broker that tests control over HTTP.

use std::io::Write;
use std::sync::Arc;

use tokio::sync::{oneshot, watch};
use verdict_server::config::ServerConfig;
use verdict_server::lifecycle::{LifecycleState, reached};
use verdict_server::server::ServeError;
use verdict_testkit::fault_injection::FaultInjector;
use verdict_testkit::{control, fault_injection};
use verdict_transport::listen_socket::{self, Families};

use super::handle_signals;
use crate::cli::{CliError, EXIT_ADDRESS, EXIT_FAILURE};

pub(super) fn run(
    mut config: ServerConfig,
    brokers: usize,
    address: &str,
    until_stdin_closes: bool,
) -> Result<(), CliError> {
    // Syncs are free in memory, so use fsync durability: acknowledged writes then survive an
    // injected crash.
    config
        .set("verdict.durability", "fsync")
        .map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    let stdin = if until_stdin_closes { Some(stdin_closed()?) } else { None };
    runtime.block_on(serve(config, brokers, address, stdin))
}

/// Returns a receiver that completes when stdin is closed. Any input is discarded.
fn stdin_closed() -> Result<oneshot::Receiver<()>, CliError> {
    let (closed, is_closed) = oneshot::channel();
    let read = move || {
        // A read error counts as the end of the input.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        // The receiver is gone if the broker has already stopped.
        let _ = closed.send(());
    };
    let reading = std::thread::Builder::new().name("stdin".to_owned()).spawn(read);
    reading.map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    Ok(is_closed)
}

async fn serve(
    config: ServerConfig,
    brokers: usize,
    address: &str,
    stdin: Option<oneshot::Receiver<()>>,
) -> Result<(), CliError> {
    let bind_error = |error| {
        CliError::new(
            EXIT_ADDRESS,
            format_args!("failed to listen on --control address {address}: {error}"),
        )
    };
    let (listener, control) =
        listen_socket::bind(address, Families::Both).await.map_err(bind_error)?;
    let (phase, mut phases) = watch::channel(LifecycleState::Run);
    let signals = handle_signals(phase).map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    tokio::spawn(signals);
    let injector = Arc::new(FaultInjector::with_brokers(brokers));
    let (ready, is_ready) = oneshot::channel();
    let supervisor = fault_injection::supervise(config, Arc::clone(&injector), |broker| {
        // The receiver is gone only during shutdown.
        let _ = ready.send(broker);
    });
    let commands = async {
        // An error means that the broker exited before it became ready.
        let Ok(broker) = is_ready.await else { return Ok(()) };
        let mut stdout = std::io::stdout().lock();
        // The broker keeps running if stdout is closed.
        let _ = writeln!(stdout, "verdict listens on {broker} and stores data in memory")
            .and_then(|()| writeln!(stdout, "control on http://{control}"))
            .and_then(|()| stdout.flush());
        drop(stdout);
        control::serve(listener, Arc::clone(&injector), broker).await
    };
    let stop = async {
        let closed = async {
            match stdin {
                Some(stdin) => {
                    // A dropped sender also means that stdin is closed.
                    let _ = stdin.await;
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = reached(&mut phases, LifecycleState::Stop) => {}
            () = closed => {}
        }
        injector.stop();
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        served = supervisor => Ok(served.map_err(CliError::from)?),
        () = stop => Ok(()),
        served = commands => served.map_err(|error| CliError::from(ServeError::Thread(error))),
    }
}
