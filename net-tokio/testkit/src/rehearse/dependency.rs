//! Proxies the TCP connections from a service to its dependencies, and injects faults into them.
//!
//! The proxy knows no protocol. An exchange starts when the service sends after the dependency
//! has, or on a new connection, and the next bytes from the dependency are its response.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use verdict_server::hooks::Disposition;
use verdict_transport::reserved_port::ReservedPort;

use super::action::{ServiceAction, dependency_of};
use super::plan::Dependency;
use super::process::ProcessNumber;
use super::traffic::FiredFault;
use crate::fault_injection::{Fault, FaultInjector};

const BUFFER_BYTES: usize = 16 << 10;
/// Later exchanges of a run are forwarded without being recorded.
const EXCHANGES_MAX: usize = 100_000;

/// A request to a dependency, and its response. The contents are not kept, because they may
/// include credentials.
#[derive(Clone, Debug)]
pub(super) struct Exchange {
    pub(super) dependency: String,
    /// The position among the exchanges with this dependency, starting at 1.
    pub(super) nth: u64,
    pub(super) process: ProcessNumber,
    pub(super) request_us: u64,
    pub(super) request_bytes: usize,
    request_hash: DefaultHasher,
    pub(super) response_us: Option<u64>,
    /// The fault that fired in the exchange.
    pub(super) fault: Option<Fault>,
}

impl Exchange {
    pub(super) fn has_same_request(&self, other: &Self) -> bool {
        self.dependency == other.dependency
            && self.request_hash.finish() == other.request_hash.finish()
    }
}

/// What the proxies of a run have seen and have yet to do.
#[derive(Default)]
pub(super) struct ProxyState {
    pub(super) exchanges: Vec<Exchange>,
    /// The faults that have not fired, by number.
    pub(super) pending_faults: BTreeMap<u64, Fault>,
    counts: BTreeMap<String, u64>,
    /// The current process and the proxy addresses of each instance of the service.
    instances: BTreeMap<usize, (ProcessNumber, BTreeMap<String, String>)>,
    tasks: JoinSet<()>,
}

fn lock(state: &Mutex<ProxyState>) -> MutexGuard<'_, ProxyState> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The dependencies of one run.
pub(super) struct Dependencies {
    /// The real `HOST:PORT` of each dependency, by name.
    pub(super) addresses: BTreeMap<String, String>,
    clock: Arc<FaultInjector>,
    state: Arc<Mutex<ProxyState>>,
    fired: mpsc::UnboundedSender<FiredFault>,
    /// The ports of the companions, which bind them only after they have started.
    _ports: Vec<ReservedPort>,
}

impl Dependencies {
    pub(super) fn new(
        all: Vec<Dependency>,
        clock: Arc<FaultInjector>,
        fired: mpsc::UnboundedSender<FiredFault>,
    ) -> io::Result<Self> {
        let mut addresses = BTreeMap::new();
        let mut ports = Vec::new();
        for Dependency { name, address } in all {
            let address = match address {
                Some(address) => {
                    // A companion may bind this port later, so the broker must not take it.
                    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
                    ports.extend(port.and_then(ReservedPort::exclude));
                    address
                }
                None => {
                    let port = ReservedPort::new()?;
                    let address = format!("127.0.0.1:{}", port.number());
                    ports.push(port);
                    address
                }
            };
            addresses.insert(name, address);
        }
        Ok(Self { addresses, clock, state: Arc::default(), fired, _ports: ports })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, ProxyState> {
        lock(&self.state)
    }

    /// Returns the addresses of the proxies for a process, by name. An instance keeps them across
    /// restarts, so that a repeated HTTP request has the same `Host` header.
    pub(super) fn proxy_for(
        &self,
        instance: usize,
        process: ProcessNumber,
    ) -> io::Result<BTreeMap<String, String>> {
        if let Some((current, proxies)) = self.state().instances.get_mut(&instance) {
            *current = process;
            return Ok(proxies.clone());
        }
        let mut proxies = BTreeMap::new();
        for (name, target) in &self.addresses {
            let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
            listener.set_nonblocking(true)?;
            proxies.insert(name.clone(), listener.local_addr()?.to_string());
            let proxy = Arc::new(Proxy {
                name: name.clone(),
                target: target.clone(),
                instance,
                clock: Arc::clone(&self.clock),
                state: Arc::clone(&self.state),
                fired: self.fired.clone(),
            });
            self.state().tasks.spawn(proxy.serve(TcpListener::from_std(listener)?));
        }
        self.state().instances.insert(instance, (process, proxies.clone()));
        Ok(proxies)
    }
}

impl Drop for Dependencies {
    fn drop(&mut self) {
        self.state().tasks.abort_all();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Request,
    Response,
}

/// The proxy from one instance to one dependency.
struct Proxy {
    name: String,
    target: String,
    instance: usize,
    clock: Arc<FaultInjector>,
    state: Arc<Mutex<ProxyState>>,
    /// Passes the faults that concern a process to the supervisor of the service.
    fired: mpsc::UnboundedSender<FiredFault>,
}

/// A fault whose exchange has occurred.
struct TriggeredFault {
    number: u64,
    fault: Fault,
    process: ProcessNumber,
}

/// The index of a connection's exchange that has no response yet.
type OpenExchange = Mutex<Option<usize>>;

impl Proxy {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            // An error closes the connection, which is how the service learns of it.
            while connections.try_join_next().is_some() {}
            connections.spawn(Arc::clone(&self).connect(client));
        }
    }

    async fn connect(self: Arc<Self>, mut client: TcpStream) -> io::Result<()> {
        let mut server = TcpStream::connect(&self.target).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        let open = OpenExchange::default();
        tokio::try_join!(
            self.forward(Direction::Request, &open, from_client, to_server),
            self.forward(Direction::Response, &open, from_server, to_client),
        )?;
        Ok(())
    }

    async fn forward(
        &self,
        direction: Direction,
        open: &OpenExchange,
        mut from: ReadHalf<'_>,
        mut to: WriteHalf<'_>,
    ) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 {
                return to.shutdown().await;
            }
            if let Some(triggered) = self.record(direction, open, &buffer[..length]) {
                let disposition = self.apply(triggered).await;
                if disposition != Disposition::Deliver {
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
            }
            to.write_all(&buffer[..length]).await?;
        }
    }

    /// Waits while the supervisor kills or pauses the process, and returns what to do with the bytes.
    async fn apply(
        &self,
        TriggeredFault { number, fault, process }: TriggeredFault,
    ) -> Disposition {
        if ServiceAction::of(&fault).is_none() {
            return Disposition::Disconnect;
        }
        let (release, released) = oneshot::channel();
        // This fails only if the service has been stopped.
        let _ =
            self.fired.send(FiredFault { number, process: Some(process), request: None, release });
        released.await.unwrap_or(Disposition::Deliver)
    }

    /// Records bytes that are about to be forwarded. Returns the fault that they trigger.
    fn record(
        &self,
        direction: Direction,
        open: &OpenExchange,
        bytes: &[u8],
    ) -> Option<TriggeredFault> {
        let now_us = self.clock.now_us();
        let state = &mut *lock(&self.state);
        let mut open = open.lock().unwrap_or_else(PoisonError::into_inner);
        if direction == Direction::Request
            && open.is_none()
            && state.exchanges.len() < EXCHANGES_MAX
        {
            let count = state.counts.entry(self.name.clone()).or_default();
            *count += 1;
            *open = Some(state.exchanges.len());
            state.exchanges.push(Exchange {
                dependency: self.name.clone(),
                nth: *count,
                process: state.instances.get(&self.instance).map_or(0, |it| it.0),
                request_us: now_us,
                request_bytes: 0,
                request_hash: DefaultHasher::new(),
                response_us: None,
                fault: None,
            });
        }
        let exchange = &mut state.exchanges[(*open)?];
        match direction {
            Direction::Request => {
                exchange.request_bytes += bytes.len();
                exchange.request_hash.write(bytes);
            }
            Direction::Response => {
                exchange.response_us = Some(now_us);
                *open = None;
            }
        }
        let (&number, _) = state.pending_faults.iter().find(|(_, fault)| {
            dependency_of(fault) == Some(&self.name)
                && fault.nth == exchange.nth
                && fault.at.request.is_some() == (direction == Direction::Request)
        })?;
        let fault = state.pending_faults.remove(&number)?;
        exchange.fault = Some(fault.clone());
        Some(TriggeredFault { number, fault, process: exchange.process })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_port_of_a_dependency_cannot_be_given_to_a_broker() {
        let port = ReservedPort::new().unwrap().number();
        let all =
            vec![Dependency { name: "db".into(), address: Some(format!("127.0.0.1:{port}")) }];
        let _dependencies =
            Dependencies::new(all, Arc::default(), mpsc::unbounded_channel().0).unwrap();
        assert!(ReservedPort::exclude(port).is_none());
    }
}
