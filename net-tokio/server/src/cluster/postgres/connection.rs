//! A connection to the primary, and the statements of the requests.

use bytes::{Bytes, BytesMut};
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Row, Statement};

use super::failure::Failure;
use super::history::{Attempt, Commit, Primary};
use super::session::{MISSING, NOW_US, Session, columns};
use super::url::Durability;

/// A request.
pub(super) enum Query {
    Insert {
        key: String,
        data: ObjectParts,
    },
    Read {
        key: String,
        position: u64,
        length: u64,
    },
    List {
        after: String,
        before: String,
        limit: usize,
    },
    Delete {
        keys: Vec<String>,
    },
    /// Moves a row to a key that no listing includes, without reading its data.
    Hide {
        key: String,
    },
}

impl Query {
    /// Returns the size of the object that the request sends.
    pub(super) fn bytes(&self) -> usize {
        if let Self::Insert { data, .. } = self { data.len() } else { 0 }
    }
}

/// The content of an object, which is concatenated only in the driver's buffer.
#[derive(Debug)]
pub(super) struct ObjectParts(pub(super) Vec<Bytes>);

impl ObjectParts {
    fn len(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }
}

impl ToSql for ObjectParts {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        // The connection keeps this buffer, and `reserve` would double it. The rest of the statement follows.
        let needed = out.len() + self.len() + 1024;
        if out.capacity() < needed {
            let mut exact = BytesMut::with_capacity(needed);
            exact.extend_from_slice(out);
            *out = exact;
        }
        self.0.iter().for_each(|part| out.extend_from_slice(part));
        Ok(IsNull::No)
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::BYTEA
    }

    to_sql_checked!();
}

/// The result of a [`Query`].
pub(super) enum Reply {
    Inserted(bool),
    Part {
        size: u64,
        row_version: String,
        data: Bytes,
    },
    Keys(Vec<String>),
    /// The object does not exist.
    Absent,
}

/// The response to a request, which the history has yet to accept.
pub(super) struct Response {
    pub(super) reply: Reply,
    pub(super) commit: Commit,
    /// Whether the server makes commits wait for a standby.
    pub(super) is_synchronous: bool,
}

pub(super) struct Connection {
    pub(super) session: Session,
    pub(super) primary: Primary,
    backend: Option<i32>,
    durability: Durability,
    insert: Statement,
    read: Statement,
    list: Statement,
    delete: Statement,
    hide: Statement,
}

impl Connection {
    pub(super) async fn prepare(
        session: Session,
        primary: Primary,
        durability: Durability,
    ) -> Result<Self, Failure> {
        // After a loss, nothing may change, so that the operator can still decide what to keep.
        let allowed = match durability {
            Durability::Standby => {
                "FROM state WHERE has_required AND loss IS NULL AND is_synchronous"
            }
            _ => "FROM state WHERE has_required AND loss IS NULL",
        };
        // Each receipt has a new key, because the versions of one key would pile up during a dump.
        let start = format!(
            "WITH state AS (SELECT id, greatest(last_loss_us, {NOW_US}) AS at_us,
                    NOT EXISTS ({MISSING}) AS has_required,
                    (SELECT reason FROM verdict_data_loss LIMIT 1) AS loss,
                    current_setting('synchronous_standby_names') <> '' AS is_synchronous,
                    current_setting('fsync')::bool AS syncs, pg_backend_pid() AS backend
                FROM verdict_database),
            receipt AS (INSERT INTO verdict_receipts SELECT $3, $4 {allowed}),
            earlier AS (DELETE FROM verdict_receipts
                WHERE counter = $3 AND number >= $5 AND number < $4 AND EXISTS (SELECT {allowed}))"
        );
        let insert = format!("/* PUT */ {start}, new AS (INSERT INTO verdict_objects SELECT $6, $7 {allowed}
                ON CONFLICT DO NOTHING RETURNING 1) SELECT *, EXISTS (TABLE new) AS is_new FROM state");
        let read = format!("/* GET */ {start} SELECT state.*, octet_length(data) AS size, object.xmin::text AS version,
                substr(data, $7, $8) AS part FROM state LEFT JOIN verdict_objects AS object ON key = $6");
        let list = format!(
            "/* LIST */ {start} SELECT *, ARRAY(SELECT key FROM verdict_objects WHERE key > $6 AND key < $7
                ORDER BY key LIMIT $8) AS keys FROM state"
        );
        let delete = format!("/* DELETE */ {start}, old AS (DELETE FROM verdict_objects WHERE key = ANY($6) AND EXISTS (SELECT {allowed}))
                TABLE state");
        let hide = format!(
            "/* HIDE */ {start}, old AS (UPDATE verdict_objects SET key = chr(127) || 'corrupt/' || xmin || '/' || key
                WHERE key = $6 AND EXISTS (SELECT {allowed})) TABLE state"
        );
        let client = &session.client;
        let (insert, read, list, delete, hide) = tokio::try_join!(
            client.prepare(&insert),
            client.prepare(&read),
            client.prepare(&list),
            client.prepare(&delete),
            client.prepare(&hide)
        )?;
        let backend = session.backend().await?;
        Ok(Self { session, primary, backend, durability, insert, read, list, delete, hide })
    }

    /// Runs a request and inserts its receipt, in one transaction.
    pub(super) async fn run(&self, attempt: &Attempt, query: &Query) -> Result<Response, Failure> {
        // An earlier warning, such as about a collation's version, says nothing about this commit.
        self.session.take_warning();
        let (row, reply) = match query {
            Query::Insert { key, data } => {
                let row = self.commit(&self.insert, attempt, &[key, data]).await?;
                let reply = Reply::Inserted(row.try_get("is_new")?);
                (row, reply)
            }
            Query::Read { key, position, length } => {
                // No object reaches 1 GiB, and the server rejects a range whose end overflows.
                let [first, length] =
                    [position.saturating_add(1), *length].map(|it| it.min((1 << 30) - 1) as i32);
                let row = self.commit(&self.read, attempt, &[key, &first, &length]).await?;
                let reply = match row.try_get::<_, Option<i32>>("size")? {
                    None => Reply::Absent,
                    Some(size) => Reply::Part {
                        size: size.unsigned_abs().into(),
                        row_version: row.try_get("version")?,
                        data: Bytes::copy_from_slice(row.try_get("part")?),
                    },
                };
                (row, reply)
            }
            Query::List { after, before, limit } => {
                let limit = i64::try_from(*limit).unwrap_or(i64::MAX);
                let row = self.commit(&self.list, attempt, &[after, before, &limit]).await?;
                let reply = Reply::Keys(row.try_get("keys")?);
                (row, reply)
            }
            Query::Delete { keys } => {
                (self.commit(&self.delete, attempt, &[keys]).await?, Reply::Absent)
            }
            Query::Hide { key } => (self.commit(&self.hide, attempt, &[key]).await?, Reply::Absent),
        };
        if self.backend != row.try_get("backend")? {
            return Err(Failure::TransactionPooler);
        }
        if self.durability != Durability::Storage && !row.try_get::<_, bool>("syncs")? {
            return Err(Failure::FsyncOff);
        }
        let commit = Commit {
            database: row.try_get("id")?,
            at_us: row.try_get("at_us")?,
            has_required: row.try_get("has_required")?,
            loss: row.try_get("loss")?,
            warning: self.session.take_warning(),
        };
        Ok(Response { reply, commit, is_synchronous: row.try_get("is_synchronous")? })
    }

    /// Returns the row of a statement only after its commit.
    async fn commit(
        &self,
        statement: &Statement,
        attempt: &Attempt,
        own: &[&(dyn ToSql + Sync)],
    ) -> Result<Row, Failure> {
        let (counters, numbers) = columns(&attempt.required);
        let common: [&(dyn ToSql + Sync); 5] = [
            &counters,
            &numbers,
            &attempt.receipt.counter,
            &attempt.receipt.number,
            &attempt.previous,
        ];
        Ok(self.session.client.query_one(statement, &[&common, own].concat()).await?)
    }
}
