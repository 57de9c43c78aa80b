//! Runs requests on a bounded number of connections. If the server rejects a new one, the requests share
//! those that are open.

use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::connection::{Connection, Query, Reply, Response};
use super::failure::Failure;
use super::history::{Attempt, Rejection};
use super::large_writes::{IdleChoice, LargeWriter, LargeWrites, Purpose};
use super::primary::Servers;
use super::url::{DatabaseUrl, Durability, InvalidUrl};

/// The connections for journal PUTs, which must not wait for uploads: one for each of the four that a
/// broker has in flight, and one for a hedged PUT.
const JOURNAL_CONNECTIONS: usize = 5;
const OTHER_CONNECTIONS: usize = 5;
/// How long a request may continue after its caller has given up, before it is cancelled.
const ABANDONED_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for which the open connections are shared after a failure to open another.
const CONNECT_BACKOFF: Duration = Duration::from_secs(5);

struct PooledConnection {
    connection: Connection,
    large_writer: Option<LargeWriter>,
}

struct PoolState {
    /// The last one is used first, so that a connection is opened only under load.
    idle: Vec<PooledConnection>,
    busy: usize,
    /// A commit holds its locks until the standby has confirmed it, so each request in flight has a
    /// counter of its own.
    free_slots: Vec<usize>,
    connect_failed_at: Option<Instant>,
    /// Whether a task compares the hosts, while the requests continue on the open connections.
    is_searching: bool,
}

type ReplySender = oneshot::Sender<Result<Reply, Failure>>;

pub(super) struct Pool {
    pub(super) servers: Servers,
    journal: Arc<Semaphore>,
    others: Arc<Semaphore>,
    transfers: Semaphore,
    pub(super) large_writes: LargeWrites,
    state: Mutex<PoolState>,
    released: Notify,
}

impl Pool {
    pub(super) fn new(url: DatabaseUrl, name: &str) -> Result<Self, InvalidUrl> {
        let count = JOURNAL_CONNECTIONS + OTHER_CONNECTIONS;
        Ok(Self {
            servers: Servers::new(url, name, count)?,
            journal: Arc::new(Semaphore::new(JOURNAL_CONNECTIONS)),
            others: Arc::new(Semaphore::new(OTHER_CONNECTIONS)),
            transfers: Semaphore::new(OTHER_CONNECTIONS - 1),
            large_writes: LargeWrites::default(),
            state: Mutex::new(PoolState {
                idle: Vec::new(),
                busy: 0,
                free_slots: (0..count).collect(),
                connect_failed_at: None,
                is_searching: false,
            }),
            released: Notify::new(),
        })
    }

    fn state(&self) -> MutexGuard<'_, PoolState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a request. If the future is dropped, the outcome is unknown.
    pub(super) async fn run(
        self: &Arc<Self>,
        purpose: Purpose,
        query: Query,
    ) -> Result<Reply, Failure> {
        let _transfer =
            if purpose == Purpose::Transfer { self.transfers.acquire().await.ok() } else { None };
        let permits =
            Arc::clone(if purpose == Purpose::JournalWrite { &self.journal } else { &self.others });
        let permit = permits.acquire_owned().await.expect("the semaphore is never closed");
        let (mut caller, receiver) = oneshot::channel();
        let pool = Arc::clone(self);
        // A search for the primary can take longer than the caller waits, and must still end.
        tokio::spawn(async move {
            match pool.check_out(purpose, query.bytes(), &mut caller).await {
                Ok(connection) => pool.run_on(connection, &query, caller).await,
                // The caller may have given up.
                Err(failure) => drop(caller.send(Err(failure))),
            }
            pool.released.notify_waiters();
            drop(permit);
        });
        receiver.await.unwrap_or(Err(Failure::TimedOut))
    }

    async fn check_out(
        self: &Arc<Self>,
        purpose: Purpose,
        bytes: usize,
        caller: &mut ReplySender,
    ) -> Result<PooledConnection, Failure> {
        let mut failure = None;
        loop {
            let released = self.released.notified();
            let mut large_writer = None;
            let must_wait = {
                let primary = self.servers.history().primary();
                let mut state = self.state();
                state.idle.retain(|PooledConnection { connection, .. }| {
                    Some(connection.primary) == primary && !connection.session.client.is_closed()
                });
                let shares =
                    state.connect_failed_at.is_some_and(|at| at.elapsed() < CONNECT_BACKOFF);
                let idle = state.idle.iter().map(|it| it.large_writer.as_ref());
                let choice = self.large_writes.choose(idle, purpose, bytes, &mut large_writer);
                if let IdleChoice::Take(index) = choice {
                    let mut connection = state.idle.remove(index);
                    connection.large_writer = large_writer.or(connection.large_writer);
                    if self.servers.is_in_doubt.load(Relaxed) && !shares && !state.is_searching {
                        state.is_searching = true;
                        tokio::spawn(Arc::clone(self).search());
                    }
                    state.busy += 1;
                    return Ok(connection);
                }
                choice == IdleChoice::Wait || ((shares || state.is_searching) && state.busy > 0)
            };
            if must_wait {
                drop(large_writer);
                tokio::select! {
                    biased;
                    () = caller.closed() => return Err(Failure::TimedOut),
                    () = released => continue,
                }
            }
            if let Some(failure) = failure {
                return Err(failure);
            }
            match self.servers.connect().await {
                Ok(connection) => {
                    let mut state = self.state();
                    state.connect_failed_at = None;
                    state.busy += 1;
                    return Ok(PooledConnection { connection, large_writer });
                }
                Err(lost @ Failure::Rejected(Rejection::DataLost(_))) => return Err(lost),
                Err(other) => self.on_connect_failed(failure.insert(other)),
            }
        }
    }

    /// If this finds another primary or a loss, the next request discards the open connections.
    async fn search(self: Arc<Self>) {
        match self.servers.connect().await {
            Ok(_) => self.state().connect_failed_at = None,
            Err(failure) => self.on_connect_failed(&failure),
        }
        self.state().is_searching = false;
        self.released.notify_waiters();
    }

    fn on_connect_failed(&self, failure: &Failure) {
        let mut state = self.state();
        let is_new = state.connect_failed_at.replace(Instant::now()).is_none();
        let open = state.busy + state.idle.len();
        if open == 0 {
            self.servers.is_in_doubt.store(true, Relaxed);
        } else if is_new {
            tracing::warn!(open, error = %failure, "cannot open another connection to PostgreSQL; sharing the open ones");
        }
    }

    async fn run_on(&self, pooled: PooledConnection, query: &Query, mut caller: ReplySender) {
        let connection = &pooled.connection;
        let mut is_usable = true;
        if !caller.is_closed() {
            let slot = self.state().free_slots.pop().expect("there is a slot for each permit");
            let attempt = self.servers.history().begin(connection.primary, slot);
            let response = self.exchange(connection, &attempt, query, &mut caller).await;
            let result = response.and_then(|response| self.accept(&attempt, response));
            self.state().free_slots.push(slot);
            if let Err(failure) = &result {
                is_usable = failure.leaves_connection_usable();
                self.on_request_failed(connection, failure);
            }
            // The caller may have given up.
            let _ = caller.send(result);
        }
        if is_usable && self.servers.monitor.is_count_due() {
            self.servers.count_standbys(&connection.session).await;
        }
        let mut state = self.state();
        state.busy -= 1;
        if is_usable {
            state.idle.push(pooled);
        }
    }

    fn on_request_failed(&self, connection: &Connection, failure: &Failure) {
        if self.servers.history().primary() != Some(connection.primary) || failure.is_corruption() {
            return;
        }
        self.servers.is_in_doubt.store(true, Relaxed);
        if matches!(failure, Failure::TimedOut) {
            // If the host is switched off, each of these would cost another timeout.
            self.state().idle.clear();
        }
    }

    /// The response to a cancelled request shows that the connection works, and what it has waited for.
    async fn exchange(
        &self,
        connection: &Connection,
        attempt: &Attempt,
        query: &Query,
        caller: &mut ReplySender,
    ) -> Result<Response, Failure> {
        let mut response = pin!(connection.run(attempt, query));
        tokio::select! {
            biased;
            result = &mut response => return result,
            () = async { caller.closed().await; sleep(ABANDONED_TIMEOUT).await } => {}
        }
        self.servers.is_in_doubt.store(true, Relaxed);
        let cancelled = async {
            self.servers.cancel(connection.session.cancel_request()).await;
            response.await
        };
        timeout(self.servers.url.statement_timeout(), cancelled)
            .await
            .unwrap_or(Err(Failure::TimedOut))
    }

    fn accept(&self, attempt: &Attempt, response: Response) -> Result<Reply, Failure> {
        let Response { reply, commit, is_synchronous } = response;
        let lacks_standby = !is_synchronous && self.servers.url.durability() == Durability::Standby;
        self.servers.monitor.on_response(
            is_synchronous,
            lacks_standby || (is_synchronous && commit.warning.is_some()),
        );
        if lacks_standby && commit.loss.is_none() {
            return Err(Failure::NoStandby);
        }
        self.servers.history().acknowledge(attempt, commit)?;
        Ok(reply)
    }
}
