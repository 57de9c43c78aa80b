//! A bucket in a PostgreSQL table (docs/decisions/0029-postgresql-as-a-bucket.md).
//!
//! Every request is one statement, which also inserts a receipt. That write has two purposes:
//!
//! * A row is visible on the primary before the standby has it, if its commit stopped waiting. The
//!   write makes even a read wait until the standby has everything that the read has seen.
//! * The receipts show whether a server has all acknowledged requests ([`history`]).

mod cancel;
mod connection;
mod connector;
mod deletes;
mod failure;
mod history;
mod large_writes;
mod password;
mod pool;
mod primary;
mod reads;
mod session;
mod url;

use std::sync::Arc;

use verdict_core::cluster::{BucketOp, BucketOutcome};

use self::connection::{ObjectParts, Query, Reply};
use self::deletes::Deletes;
pub(super) use self::history::Evidence;
pub use self::history::fuzz_database_evidence;
use self::large_writes::Purpose;
use self::pool::Pool;
use self::reads::ObjectReader;
use self::url::DatabaseUrl;
pub use self::url::fuzz_database_url;
pub(super) use self::url::{InvalidUrl, name_of};
use super::bucket_error::BucketError;
use super::request::{Progress, ProgressFn, method};
use crate::metrics::database::DatabaseMonitor;

/// The keys that one statement returns. Each statement counts as progress of a long request.
const LIST_KEYS: usize = 2_000;
/// A larger request is an upload or a download.
const SMALL_BYTES_MAX: u64 = 64 << 10;

/// The objects below one prefix in a database.
pub(super) struct PostgresBucket {
    name: String,
    /// Empty, or ends with a slash.
    prefix: String,
    pool: Arc<Pool>,
    deletes: Deletes,
}

impl PostgresBucket {
    /// Parses the URL and reads the certificates that it names. Sends no request.
    #[expect(
        clippy::disallowed_methods,
        reason = "libpq's variables keep the password out of the URL"
    )]
    pub(super) fn open(
        url: &str,
        name: &str,
        variable_prefix: Option<&str>,
    ) -> Result<Self, InvalidUrl> {
        let variable = |name: &str| {
            let own =
                variable_prefix.and_then(|prefix| std::env::var(format!("{prefix}{name}")).ok());
            own.or_else(|| std::env::var(name).ok())
        };
        let url = DatabaseUrl::parse(url, variable)?;
        let prefix = url.prefix.clone();
        let pool = Arc::new(Pool::new(url, name)?);
        Ok(Self { name: name.to_owned(), prefix, deletes: Deletes::new(&pool), pool })
    }

    pub(super) fn has_durability(&self) -> bool {
        self.pool.servers.url.durability.is_some()
    }

    pub(super) fn monitor(&self) -> Arc<DatabaseMonitor> {
        Arc::clone(&self.pool.servers.monitor)
    }

    pub(super) fn limit_memory(&self, bytes: u64) {
        self.pool.large_writes.limit_memory(bytes);
    }

    pub(super) fn keep_evidence(&self) {
        self.pool.servers.history().keep_evidence();
    }

    pub(super) fn kept_evidence(&self) -> Option<Evidence> {
        self.pool.servers.history().kept.clone()
    }

    /// Allows this process, which must be a broker, to stop all others if it finds a loss.
    pub(super) fn report_losses(&self) {
        self.pool.servers.history().reports_losses = true;
    }

    pub(super) fn inherit(&self, evidence: Evidence) {
        self.pool.servers.history().inherit(evidence);
    }

    /// See [`Store::request`](super::store::Store::request).
    pub(super) async fn request(
        &self,
        prefix: &str,
        op: &BucketOp,
        progress: ProgressFn<'_>,
    ) -> Result<BucketOutcome, BucketError> {
        let key = format!("{}{prefix}{}", self.prefix, op.key());
        let purpose = match op {
            BucketOp::Create { .. } if op.is_in_journal() => Purpose::JournalWrite,
            _ if op.known_size() > SMALL_BYTES_MAX => Purpose::Transfer,
            _ => Purpose::Other,
        };
        let outcome = match *op {
            BucketOp::Create { ref data, .. } => {
                let query = Query::Insert { key, data: ObjectParts(data.clone()) };
                self.pool.run(purpose, query).await.map(|reply| match reply {
                    Reply::Inserted(true) => BucketOutcome::Done,
                    _ => BucketOutcome::Exists,
                })
            }
            BucketOp::Get { .. } => {
                ObjectReader { pool: &self.pool, purpose, key }.read(0..u64::MAX, progress).await
            }
            BucketOp::Read { position, length, .. } => {
                let range = position..position.saturating_add(length.into());
                ObjectReader { pool: &self.pool, purpose, key }.read(range, progress).await
            }
            BucketOp::List { ref folder } => {
                return self.list(prefix, folder, None, progress).await.map(BucketOutcome::Keys);
            }
            BucketOp::Delete { .. } => self.deletes.delete(key).await.map(|()| BucketOutcome::Done),
        };
        outcome.map_err(|failure| failure.into_error(&self.name, method(op)))
    }

    /// See [`Store::list`](super::store::Store::list).
    pub(super) async fn list(
        &self,
        prefix: &str,
        folder: &str,
        start: Option<&str>,
        progress: ProgressFn<'_>,
    ) -> Result<Vec<String>, BucketError> {
        let prefix = format!("{}{prefix}", self.prefix);
        let folder = match folder.trim_end_matches('/') {
            "" => prefix.clone(),
            folder => format!("{prefix}{folder}/"),
        };
        let before = session::end_of(&folder);
        let mut after = folder.max(start.map_or_else(String::new, |key| format!("{prefix}{key}")));
        let mut keys = Vec::new();
        loop {
            let query = Query::List { after, before: before.clone(), limit: LIST_KEYS };
            let reply = self.pool.run(Purpose::Other, query).await;
            let Reply::Keys(page) = reply.map_err(|it| it.into_error(&self.name, "LIST"))? else {
                unreachable!("a LIST returns keys");
            };
            keys.extend(page.iter().filter_map(|key| key.strip_prefix(&prefix)).map(str::to_owned));
            let Some(last) = page.get(LIST_KEYS - 1) else { return Ok(keys) };
            after = last.clone();
            progress(Progress::Listed);
        }
    }
}
