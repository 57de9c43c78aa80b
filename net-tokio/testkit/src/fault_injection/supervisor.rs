//! Runs a broker under fault injection, and restarts it on the same port and disk after each stop
//! or crash.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::{TcpSocket, lookup_host};
use tokio::sync::watch;
use verdict_server::config::Settings;
use verdict_server::lifecycle::Phase;
use verdict_server::server::{Env, ServeError, serve_with_hooks};
use verdict_transport::entropy::entropy;

use super::file_system::RigFiles;
use super::{Event, Next, Rig};

/// Runs and restarts the broker until the fault injector stops it permanently. Calls `on_ready`
/// with the broker's address after the first start.
pub async fn live(
    mut settings: Settings,
    rig: Arc<Rig>,
    on_ready: impl FnOnce(SocketAddr) + Send + 'static,
) -> Result<(), ServeError> {
    let refused = |error| ServeError::Listen { address: settings.listen.clone(), error };
    let place = keep_place(&settings.listen).await.map_err(refused)?;
    settings.listen = place.local_addr().map_err(refused)?.to_string();
    let mut on_ready = Some(on_ready);
    loop {
        let (life, phase) = watch::channel(Phase::Run);
        {
            let mut state = rig.state();
            if state.is_over {
                return Ok(());
            }
            state.life = Some(life);
        }
        let files = RigFiles { files: rig.disk.boot(|| 0), rig: Arc::clone(&rig) };
        let (first, known) = (on_ready.take(), Arc::clone(&rig));
        let env = Env {
            files: Arc::new(files),
            entropy: entropy().map_err(ServeError::Thread)?,
            phase,
            on_ready: Box::new(move |address| {
                if let Some(first) = first {
                    first(address);
                }
                known.is_ready();
            }),
        };
        serve_with_hooks(settings.clone(), env, Some(Arc::<Rig>::clone(&rig))).await?;
        let next = {
            let mut state = rig.state();
            state.life = None;
            std::mem::replace(&mut state.next, Next::End)
        };
        match next {
            Next::End => return Ok(()),
            Next::Life(down) => rig.wait(down, || rig.state().is_over).await,
        }
    }
}

/// Binds the port without listening on it, so that the OS does not assign it to another socket
/// while the broker is down.
async fn keep_place(address: &str) -> std::io::Result<TcpSocket> {
    let nowhere = || std::io::Error::from(std::io::ErrorKind::AddrNotAvailable);
    let address = lookup_host(address).await?.next().ok_or_else(nowhere)?;
    let place = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    place.set_reuseaddr(true)?;
    place.bind(address)?;
    Ok(place)
}

impl Rig {
    fn is_ready(&self) {
        let mut state = self.state();
        // The broker may already have been stopped or killed.
        if state.life.as_ref().is_none_or(|life| *life.borrow() != Phase::Run) {
            return;
        }
        state.serves = true;
        state.events.add(Event::Ready);
        drop(state);
        for act in self.strike(|place| *place == super::Place::Ready).0 {
            self.do_to_broker(&act);
        }
        self.wake();
    }
}
