//! A new connection to a server: its settings, what it finds there, and the creation of the tables.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::task::JoinHandle;
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::tls::TlsStream;
use tokio_postgres::{AsyncMessage, Client, Connection, SimpleQueryMessage, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::cancel::CancelRequest;
use super::failure::Failure;
use super::history::{Lineage, Receipt, ServerReport};
use super::url::{DatabaseUrl, Durability, Host};

/// * The server reports a commit that stopped waiting for the standby only with a warning.
/// * A plan that was made while the table was small must not scan it later.
/// * The server must notice a broker's host that is switched off, whose statement may hold a lock.
const SETTINGS: &str = "
    SET client_min_messages = warning;
    SET default_transaction_isolation = 'read committed';
    SET enable_seqscan = off; SET jit = off; SET plan_cache_mode = force_generic_plan;
    SET tcp_keepalives_idle = 5; SET tcp_keepalives_interval = 1; SET tcp_keepalives_count = 5";

/// Setting `synchronous_commit` for the session keeps a reload of the configuration from changing it.
/// A restore creates a table's primary key only after it has loaded the rows.
const STATUS: &str = "
    SELECT NOT current_setting('transaction_read_only')::bool AS is_writable,
        current_setting('fsync')::bool AS syncs,
        set_config('synchronous_commit', current_setting('synchronous_commit'), false) AS commit_mode,
        (extract(epoch FROM pg_postmaster_start_time()) * 1e6)::bigint AS started_at,
        to_regclass('verdict_objects') IS NOT NULL AS has_objects_table,
        to_regclass('verdict_database') IS NOT NULL AS has_database_table,
        EXISTS (SELECT FROM unnest(ARRAY['verdict_objects', 'verdict_database', 'verdict_receipts',
                'verdict_counters']) AS name
            WHERE to_regclass(name) IS NOT NULL
                AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = to_regclass(name) AND indisprimary)
        ) AS is_loading";

/// A managed service may reject either of these.
const SYSTEM: &str = "SELECT system_identifier FROM pg_control_system()";
const TIMELINE: &str = "SELECT CASE WHEN pg_is_in_recovery() THEN 0
    ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint END";

/// The positions, from 1, of the receipts in `$1` and `$2` that the server lacks. The limit keeps the
/// planner from choosing a join that would visit the deleted receipts.
pub(super) const MISSING: &str = "
    SELECT place FROM generate_subscripts($1::bigint[], 1) AS place
    WHERE (SELECT number FROM verdict_receipts
        WHERE counter = $1[place] AND number >= ($2::bigint[])[place] LIMIT 1) IS NULL";
/// The positions of the counters in `$1` of whose process the server has no receipt. The counters of one
/// process are consecutive, and far fewer than this range.
const FOREIGN: &str = "
    SELECT place FROM generate_subscripts($1::bigint[], 1) AS place
    WHERE (SELECT counter FROM verdict_receipts
        WHERE counter BETWEEN $1[place] - 64 AND $1[place] + 64 LIMIT 1) IS NULL";
pub(super) const NOW_US: &str = "(date_part('epoch', now()) * 1e6)::bigint";

/// Without the role `pg_monitor`, the state is null, and every connected standby counts.
const STANDBYS: &str = "
    SELECT current_setting('synchronous_standby_names') <> '', count(*)
    FROM pg_stat_replication WHERE coalesce(sync_state IN ('sync', 'quorum'), true)";

/// Objects are stored uncompressed, so that a range is read without the rest. Journal objects and
/// receipts are deleted as fast as they are written, so vacuum runs at every chance. It does not shrink the
/// files, which would lock the table. Only release 0.2.0 uses `verdict_counters`.
///
/// The first request waits for the standby in place of this commit, and can say so.
const TABLES: &str = r#"DO $$ BEGIN
    SET LOCAL synchronous_commit = local;
    PERFORM pg_advisory_xact_lock(hashtext('verdict_objects'));
    CREATE TABLE IF NOT EXISTS verdict_counters (id bigint PRIMARY KEY, requests bigint NOT NULL)
        WITH (fillfactor = 20);
    IF to_regclass('verdict_objects') IS NULL THEN
        CREATE TABLE verdict_objects (key text COLLATE "C" PRIMARY KEY, data bytea NOT NULL)
            WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000,
                autovacuum_vacuum_cost_delay = 0, vacuum_truncate = false,
                toast.autovacuum_vacuum_scale_factor = 0, toast.autovacuum_vacuum_threshold = 1000,
                toast.autovacuum_vacuum_cost_delay = 0, toast.vacuum_truncate = false);
        ALTER TABLE verdict_objects ALTER data SET STORAGE EXTERNAL;
    END IF;
    CREATE TABLE IF NOT EXISTS verdict_data_loss (noticed_at timestamptz NOT NULL, reason text NOT NULL);
    CREATE TABLE IF NOT EXISTS verdict_receipts (counter bigint, number bigint, PRIMARY KEY (counter, number))
        WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, vacuum_truncate = false);
    CREATE TABLE IF NOT EXISTS verdict_database (id bigint PRIMARY KEY, last_loss_us bigint NOT NULL);
    INSERT INTO verdict_database SELECT random() * 9e18, 0 WHERE NOT EXISTS (TABLE verdict_database);
END $$"#;

/// A published table needs this for a DELETE. All requests would queue behind a wait for the lock, which a
/// dump can hold, so the change is then left to the next process.
const REPLICA_IDENTITY: &str = "DO $$ BEGIN
    SET LOCAL synchronous_commit = local;
    SET LOCAL lock_timeout = '200ms';
    IF (SELECT relreplident <> 'f' FROM pg_class WHERE oid = 'verdict_data_loss'::regclass) THEN
        ALTER TABLE verdict_data_loss REPLICA IDENTITY FULL;
    END IF;
EXCEPTION WHEN lock_not_available OR insufficient_privilege THEN NULL;
END $$";

/// Returns the key that follows all keys with a prefix, which is empty or ends with a slash. It is valid in
/// every encoding.
pub(super) fn end_of(folder: &str) -> String {
    folder.strip_suffix('/').map_or_else(|| "\x7f".to_owned(), |name| format!("{name}0"))
}

/// Returns the parameters of [`MISSING`].
pub(super) fn columns(receipts: &[Receipt]) -> (Vec<i64>, Vec<i64>) {
    receipts.iter().map(|it| (it.counter, it.number)).unzip()
}

/// A connection on which no request has been prepared yet.
pub(super) struct Session {
    pub(super) client: Client,
    host: Host,
    address: Option<SocketAddr>,
    tls: MakeRustlsConnect,
    /// The last warning from the server.
    warning: Arc<Mutex<Option<String>>>,
    task: JoinHandle<()>,
}

impl Drop for Session {
    fn drop(&mut self) {
        // The task would otherwise wait for the response to an abandoned request.
        self.task.abort();
    }
}

impl Session {
    pub(super) fn new(
        client: Client,
        mut connection: Connection<Socket, impl TlsStream + Unpin + Send + 'static>,
        host: Host,
        address: Option<SocketAddr>,
        tls: MakeRustlsConnect,
    ) -> Self {
        let warning: Arc<Mutex<Option<String>>> = Arc::default();
        let last_warning = Arc::clone(&warning);
        // The library passes on a warning before the end of the response that follows it.
        let task = tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await
            {
                if let AsyncMessage::Notice(notice) = message
                    && notice.parsed_severity() == Some(Severity::Warning)
                {
                    *last_warning.lock().unwrap_or_else(PoisonError::into_inner) =
                        Some(notice.message().to_owned());
                }
            }
        });
        Self { client, host, address, tls, warning, task }
    }

    /// Returns the address of the server, unless the connection uses a Unix socket.
    pub(super) const fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    pub(super) fn cancel_request(&self) -> CancelRequest {
        CancelRequest {
            token: self.client.cancel_token(),
            host: self.host.clone(),
            address: self.address,
            tls: self.tls.clone(),
        }
    }

    pub(super) fn take_warning(&self) -> Option<String> {
        self.warning.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Returns the process id of the backend. Leaves no state that a pooler could pass to another client.
    pub(super) async fn backend(&self) -> Result<Option<i32>, Failure> {
        let messages = self.client.simple_query("SELECT pg_backend_pid()").await?;
        Ok(messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.try_get(0).ok()??.parse().ok(),
            _ => None,
        }))
    }

    /// Applies the settings and examines the server. Fails if it is a primary with unsafe settings.
    pub(super) async fn report(
        &self,
        url: &DatabaseUrl,
        receipts: &[Receipt],
    ) -> Result<ServerReport, Failure> {
        let client = &self.client;
        if let Some(schema) = &url.schema {
            client
                .execute("SELECT set_config('search_path', quote_ident($1), false)", &[schema])
                .await?;
        }
        let ((), status, system, timeline) = tokio::try_join!(
            client.batch_execute(SETTINGS),
            client.query_one(STATUS, &[]),
            self.number_if_allowed(SYSTEM),
            self.number_if_allowed(TIMELINE)
        )?;
        let mut report = ServerReport {
            is_writable: status.try_get("is_writable")?,
            lineage: Lineage { system, timeline },
            started_at_us: status.try_get("started_at")?,
            missing: receipts.to_vec(),
            ..ServerReport::default()
        };
        if report.is_writable
            && url.durability() != Durability::Storage
            && !status.try_get::<_, bool>("syncs")?
        {
            return Err(Failure::FsyncOff);
        }
        let commit_mode: String = status.try_get("commit_mode")?;
        if report.is_writable && !["on", "remote_apply"].contains(&commit_mode.as_str()) {
            return Err(Failure::AsynchronousCommit(commit_mode));
        }
        if status.try_get("is_loading")? {
            return Err(Failure::Loading);
        }
        if !status.try_get::<_, bool>("has_objects_table")? {
            return Ok(report);
        }
        // The lowest keys are those of deleted journal objects.
        let query = "SELECT max(key) IS NOT NULL FROM verdict_objects WHERE key > $1 AND key < $2";
        report.has_objects =
            client.query_one(query, &[&url.prefix, &end_of(&url.prefix)]).await?.try_get(0)?;
        if status.try_get("has_database_table")? {
            let query = format!("SELECT id, CASE WHEN EXISTS (TABLE verdict_data_loss) THEN 0 ELSE last_loss_us END,
                ARRAY({MISSING}), ARRAY({FOREIGN}) FROM verdict_database");
            let (counters, numbers) = columns(receipts);
            if let Some(row) = client.query_opt(&query, &[&counters, &numbers]).await? {
                report.database = row.try_get(0)?;
                report.accepted_loss_us = row.try_get(1)?;
                let at = |places: Vec<i32>| {
                    let found = (1..).zip(receipts).filter(|it| places.contains(&it.0));
                    found.map(|it| *it.1).collect()
                };
                report.missing = at(row.try_get(2)?);
                report.foreign = at(row.try_get(3)?);
            }
        }
        Ok(report)
    }

    async fn number_if_allowed(&self, query: &str) -> Result<i64, tokio_postgres::Error> {
        match self.client.query_one(query, &[]).await {
            Err(error) if error.code().is_some_and(|code| *code != SqlState::QUERY_CANCELED) => {
                Ok(0)
            }
            result => result?.try_get(0),
        }
    }

    /// Returns the number of synchronous standbys, or `None` if commits do not wait for any.
    pub(super) async fn standbys(&self) -> Result<Option<i64>, Failure> {
        let row = self.client.query_one(STANDBYS, &[]).await?;
        Ok(row.try_get::<_, bool>(0)?.then_some(row.try_get(1)?))
    }

    pub(super) async fn create_tables(&self) -> Result<(), Failure> {
        Ok(self.client.batch_execute(TABLES).await?)
    }

    pub(super) async fn set_replica_identity(&self) -> Result<(), Failure> {
        Ok(self.client.batch_execute(REPLICA_IDENTITY).await?)
    }

    /// Makes the requests of all processes fail from now on.
    pub(super) async fn record_loss(&self, reason: &str, after_us: i64) -> Result<(), Failure> {
        // The row becomes visible only with its commit, and a standby may be missing now.
        self.client.batch_execute("SET synchronous_commit = local").await?;
        let statement = format!("WITH new AS (INSERT INTO verdict_data_loss SELECT now(), $1
                WHERE NOT EXISTS (TABLE verdict_data_loss))
            UPDATE verdict_database SET last_loss_us = greatest(last_loss_us, {NOW_US}, $2::bigint + 1)");
        self.client.execute(&statement, &[&reason, &after_us]).await?;
        Ok(())
    }
}
