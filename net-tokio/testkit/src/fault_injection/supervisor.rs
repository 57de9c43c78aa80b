//! Runs a broker under fault injection, and restarts it on the same port and disk after each stop
//! or crash.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::lookup_host;
use tokio::sync::watch;
use verdict_server::config::ServerConfig;
use verdict_server::lifecycle::{LifecycleState, reached};
use verdict_server::server::{Env, ServeError, serve_with_hooks};
use verdict_transport::entropy::entropy;
use verdict_transport::listeners;
use verdict_transport::reserved_port::ReservedPort;

use super::file_system::FaultyFileSystem;
use super::{AfterStop, Event, FaultInjector};

/// Runs and restarts the broker until the fault injector stops it permanently. Calls `on_ready`
/// with the broker's address after the first start.
pub async fn supervise(
    mut settings: ServerConfig,
    injector: Arc<FaultInjector>,
    on_ready: impl FnOnce(SocketAddr) + Send + 'static,
) -> Result<(), ServeError> {
    crate::test_broker::default_to_kafka(&mut settings);
    let (local, _port) = reserve_port(&settings.listen).await?;
    settings.listen = local.to_string();
    let mut further_ports = Vec::new();
    for listener in settings.further.iter_mut().filter(|listener| listener.listen.1 == 0) {
        let (local, port) = reserve_port(&listeners::bind_address(&listener.listen)).await?;
        listener.listen.1 = local.port();
        injector.state().further_addresses.push(local);
        further_ports.push(port);
    }
    let mut on_ready = Some(on_ready);
    loop {
        let (phase_sender, mut phase) = watch::channel(LifecycleState::Run);
        {
            let mut state = injector.state();
            if state.is_stopped {
                return Ok(());
            }
            state.phase = Some(phase_sender);
        }
        let files =
            FaultyFileSystem { files: injector.disk.boot(|| 0), injector: Arc::clone(&injector) };
        let (first, shared_injector) = (on_ready.take(), Arc::clone(&injector));
        let is_first = first.is_some();
        let env = Env {
            files: Arc::new(files),
            entropy: entropy().map_err(ServeError::Thread)?,
            phase: phase.clone(),
            on_ready: Box::new(move |address| {
                if let Some(first) = first {
                    first(address);
                }
                shared_injector.on_ready();
            }),
        };
        let hooks = Arc::<FaultInjector>::clone(&injector);
        match serve_with_hooks(settings.clone(), env, Some(hooks)).await {
            // An injected disk fault can fail the start. The test decides when to try again.
            Err(ServeError::Unusable(reason)) if !is_first => {
                injector.on_failed_start(reason);
                reached(&mut phase, LifecycleState::Stop).await;
            }
            result => result?,
        }
        let next = {
            let mut state = injector.state();
            state.phase = None;
            std::mem::replace(&mut state.after_stop, AfterStop::Exit)
        };
        match next {
            AfterStop::Exit => return Ok(()),
            AfterStop::Restart(down) => injector.wait(down, || injector.state().is_stopped).await,
        }
    }
}

/// Resolves an address, and replaces port 0 with one that stays free while the broker is down.
async fn reserve_port(address: &str) -> Result<(SocketAddr, Option<ReservedPort>), ServeError> {
    let listen_error = |error| ServeError::Listen { address: address.to_owned(), error };
    let mut reserved = address.to_owned();
    let port = ReservedPort::replace_zero(&mut reserved).map_err(listen_error)?;
    match lookup_host(reserved).await.map_err(listen_error)?.next() {
        Some(local) => Ok((local, port)),
        None => Err(listen_error(std::io::ErrorKind::AddrNotAvailable.into())),
    }
}

impl FaultInjector {
    fn on_failed_start(&self, reason: String) {
        let mut state = self.state();
        // A restart may already have been requested.
        if state.phase.as_ref().is_some_and(|phase| *phase.borrow() == LifecycleState::Run) {
            state.start_error = Some(reason);
        }
        drop(state);
        self.wake();
    }

    fn on_ready(&self) {
        let mut state = self.state();
        // The broker may already have been stopped or killed.
        if state
            .phase
            .as_ref()
            .is_none_or(|phase_sender| *phase_sender.borrow() != LifecycleState::Run)
        {
            return;
        }
        state.is_ready = true;
        state.events.add(Event::Ready);
        drop(state);
        for action in self.fire(|place| *place == super::Trigger::Ready).0 {
            self.apply_to_broker(&action);
        }
        self.wake();
    }
}
