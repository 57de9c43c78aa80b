//! Asks the hosts of a URL about their state, and connects to the one that the [`History`] chooses.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::join_all;
use tokio::sync::SetOnce;
use tokio::time::{sleep, timeout};
use tokio_postgres_rustls::MakeRustlsConnect;
use verdict_transport::entropy::entropy;
use verdict_transport::tls;

use super::cancel::CancelRequest;
use super::connection::Connection;
use super::connector::Connector;
use super::failure::{Failure, HostFailure};
use super::history::{Choice, History, HostState, Primary, Rejection, ServerReport};
use super::session::Session;
use super::url::{DatabaseUrl, Durability, InvalidUrl};
use crate::metrics::database::DatabaseMonitor;

struct ExaminedServer {
    session: Session,
    report: ServerReport,
}

/// The servers of a database, and what this process knows about their history.
pub(super) struct Servers {
    pub(super) url: DatabaseUrl,
    pub(super) monitor: Arc<DatabaseMonitor>,
    tls: MakeRustlsConnect,
    history: Mutex<History>,
    /// Whether a request has failed since all hosts were last compared. A former primary accepts
    /// connections, and shows itself only by commits that never end.
    pub(super) is_in_doubt: AtomicBool,
}

impl Servers {
    pub(super) fn new(url: DatabaseUrl, name: &str, slots: usize) -> Result<Self, InvalidUrl> {
        let roots = url.root_certificates.as_deref();
        let tls = MakeRustlsConnect::new(tls::database_client(url.server_check, roots)?);
        let history = Mutex::new(History::new(name, entropy()? as i64, slots));
        let monitor = DatabaseMonitor::new(name, url.durability() == Durability::Storage);
        Ok(Self { url, monitor, tls, history, is_in_doubt: AtomicBool::new(false) })
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks the server to end a statement. One that waits for a lock or for the standby would outlive
    /// its connection, and repeated attempts would use up `max_connections`.
    pub(super) async fn cancel(&self, request: CancelRequest) {
        // The task keeps its connection open if the server is slow.
        let _ = timeout(self.url.statement_timeout(), tokio::spawn(request.send())).await;
    }

    async fn with_timeout<T>(
        &self,
        cancel: CancelRequest,
        statements: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        // A pooler ignores the cancellation if the connection has already been closed.
        let mut statements = Box::pin(statements);
        let result = timeout(self.url.statement_timeout(), &mut statements).await;
        if result.is_err() {
            self.cancel(cancel).await;
        }
        result.unwrap_or(Err(Failure::TimedOut))
    }

    /// Connects to the primary.
    pub(super) async fn connect(&self) -> Result<Connection, Failure> {
        let known = self.history().primary();
        if let Some(primary) = known
            && !self.is_in_doubt.load(Relaxed)
        {
            let ExaminedServer { session, report } = self.examine(primary.host).await?;
            if report.is_writable
                && report.database.is_some()
                && Primary::new(primary.host, &report) == primary
            {
                return self
                    .with_timeout(
                        session.cancel_request(),
                        Connection::prepare(session, primary, self.url.durability()),
                    )
                    .await;
            }
        }
        let mut servers = self.examine_all().await;
        let states = servers.iter().map(|server| match server {
            Ok(server) => HostState::Reported(server.report.clone()),
            Err(failure) if failure.is_refusal() => HostState::Refusing,
            Err(_) => HostState::Unavailable,
        });
        let choice = self.history().choose(&states.collect::<Vec<_>>());
        match choice {
            Choice::Use(primary) => {
                self.is_in_doubt.store(false, Relaxed);
                let server = servers.swap_remove(primary.host)?;
                self.with_timeout(
                    server.session.cancel_request(),
                    self.adopt(server, primary, known != Some(primary)),
                )
                .await
            }
            Choice::ReportLoss { host, after_us } => {
                let session = servers.swap_remove(host)?.session;
                let reason =
                    format!("{} lacks requests that a process has relied on", self.address(host));
                self.with_timeout(session.cancel_request(), session.record_loss(&reason, after_us))
                    .await?;
                Err(Rejection::DataLost(reason).into())
            }
            Choice::Incomplete(host) => {
                let reason = format!(
                    "{} lacks requests that a process has relied on, unless that process used another copy of the database",
                    self.address(host)
                );
                Err(Rejection::DataLost(reason).into())
            }
            Choice::FormerPrimary(host) => Err(Failure::FormerPrimary(self.address(host))),
            Choice::OtherDatabase(host) => Err(Failure::OtherDatabase(self.address(host))),
            Choice::Ambiguous(hosts) => Err(Failure::Ambiguous(hosts.map(|it| self.address(it)))),
            Choice::NoPrimary => {
                let failures = servers.into_iter().enumerate().filter_map(|(host, server)| {
                    let failure = match server {
                        Ok(server) if server.report.is_writable => return None,
                        Ok(_) => Failure::ReadOnly,
                        Err(failure) => failure,
                    };
                    Some(HostFailure { host: self.address(host), failure })
                });
                Err(Failure::NoPrimary(failures.collect()))
            }
        }
    }

    async fn examine_all(&self) -> Vec<Result<ExaminedServer, Failure>> {
        loop {
            let had_evidence = self.history().evidence().is_some();
            let has_primary = SetOnce::new();
            let hosts = 0..self.url.hosts.len();
            let servers = join_all(hosts.map(|host| self.examine_among(host, &has_primary))).await;
            // Otherwise a report can be from before another connection created the tables.
            if had_evidence || self.history().evidence().is_none() {
                return servers;
            }
        }
    }

    /// libpq never contacts the hosts that follow a primary. So even without a `connect_timeout`, another host
    /// must not delay the use of a primary indefinitely.
    async fn examine_among(
        &self,
        host: usize,
        has_primary: &SetOnce<()>,
    ) -> Result<ExaminedServer, Failure> {
        let deadline = async {
            has_primary.wait().await;
            sleep(self.url.statement_timeout()).await;
        };
        let server = tokio::select! {
            biased;
            server = self.examine(host) => server?,
            () = deadline, if self.url.connect_timeout.is_none() => return Err(Failure::TimedOut),
        };
        if server.report.is_writable {
            // Another host may be writable too.
            let _ = has_primary.set(());
        }
        Ok(server)
    }

    fn address(&self, host: usize) -> String {
        let host = &self.url.hosts[host];
        format!("{}:{}", host.name, host.port)
    }

    async fn examine(&self, index: usize) -> Result<ExaminedServer, Failure> {
        let connector = Connector::new(&self.url, &self.url.hosts[index], &self.tls)?;
        let session = connector.open().await?;
        let report = self.with_timeout(session.cancel_request(), async {
            if self.history().primary().is_none() {
                self.reject_transaction_pooler(&session, &connector).await?;
            }
            let receipts = self.history().receipts();
            session.report(&self.url, &receipts).await
        });
        Ok(ExaminedServer { report: report.await?, session })
    }

    /// Such a pooler gives two connections the same backend, or one connection different ones. A busy one
    /// can pass this test by chance, so each response names its backend too.
    async fn reject_transaction_pooler(
        &self,
        session: &Session,
        connector: &Connector<'_>,
    ) -> Result<(), Failure> {
        let own = session.backend().await?;
        let other = async { connector.open_at(session.address()).await?.backend().await };
        let other = timeout(self.url.statement_timeout() / 3, other).await;
        if matches!(other, Ok(Ok(other)) if other == own) || session.backend().await? != own {
            return Err(Failure::TransactionPooler);
        }
        Ok(())
    }

    async fn adopt(
        &self,
        ExaminedServer { session, report }: ExaminedServer,
        primary: Primary,
        is_new: bool,
    ) -> Result<Connection, Failure> {
        if report.database.is_none() {
            session.create_tables().await?;
        }
        if is_new {
            session.set_replica_identity().await?;
        }
        self.monitor.set_server(self.address(primary.host), primary.lineage.timeline);
        self.count_standbys(&session).await;
        Connection::prepare(session, primary, self.url.durability()).await
    }

    pub(super) async fn count_standbys(&self, session: &Session) {
        // The count is only for monitoring, and a managed service may hide the view.
        if let Ok(Ok(count)) = timeout(self.url.statement_timeout(), session.standbys()).await {
            self.monitor.set_standbys(count.unwrap_or(0));
        }
    }
}
