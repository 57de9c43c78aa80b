//! `verdict serve --ephemeral --control`: an in-memory broker that tests control over HTTP.

use std::io::Write;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use verdict_server::config::Settings;
use verdict_server::lifecycle::{Phase, reached};
use verdict_server::server::ServeError;
use verdict_testkit::fault_injection::Rig;
use verdict_testkit::{control, fault_injection};

use super::obey_signals;
use crate::cli::{EXIT_ADDRESS, EXIT_FAILURE, Failure};

pub(super) fn run(
    mut settings: Settings,
    address: &str,
    until_stdin_closes: bool,
) -> Result<(), Failure> {
    // Syncs are free in memory, so use fsync durability: acknowledged writes then survive an
    // injected crash.
    settings
        .set("verdict.durability", "fsync")
        .map_err(|error| Failure::new(EXIT_FAILURE, error))?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(EXIT_FAILURE, error))?;
    let stdin = if until_stdin_closes { Some(stdin_closed()?) } else { None };
    runtime.block_on(serve(settings, address, stdin))
}

/// Returns a receiver that completes when stdin is closed. Any input is discarded.
fn stdin_closed() -> Result<oneshot::Receiver<()>, Failure> {
    let (closed, is_closed) = oneshot::channel();
    let read = move || {
        // A read error counts as the end of the input.
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        // The receiver is gone if the broker has already stopped.
        let _ = closed.send(());
    };
    let reading = std::thread::Builder::new().name("stdin".to_owned()).spawn(read);
    reading.map_err(|error| Failure::new(EXIT_FAILURE, error))?;
    Ok(is_closed)
}

async fn serve(
    settings: Settings,
    address: &str,
    stdin: Option<oneshot::Receiver<()>>,
) -> Result<(), Failure> {
    let refused = |error| {
        Failure::new(
            EXIT_ADDRESS,
            format_args!("failed to listen on --control address {address}: {error}"),
        )
    };
    let listener = TcpListener::bind(address).await.map_err(refused)?;
    let control = listener.local_addr().map_err(refused)?;
    let (phase, mut phases) = watch::channel(Phase::Run);
    let signals = obey_signals(phase).map_err(|error| Failure::new(EXIT_FAILURE, error))?;
    tokio::spawn(signals);
    let rig = Arc::new(Rig::default());
    let (ready, is_ready) = oneshot::channel();
    let lives = fault_injection::live(settings, Arc::clone(&rig), |broker| {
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
        control::serve(listener, Arc::clone(&rig), broker).await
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
            () = reached(&mut phases, Phase::Stop) => {}
            () = closed => {}
        }
        rig.stop();
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        served = lives => Ok(served.map_err(Failure::from)?),
        () = stop => Ok(()),
        served = commands => served.map_err(|error| Failure::from(ServeError::Thread(error))),
    }
}
