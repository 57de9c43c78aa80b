//! The failures of requests to PostgreSQL, and their remedies.

use super::history::Rejection;
use std::error::Error as _;
use std::io;
use std::sync::Arc;

use tokio_postgres::error::SqlState;

use crate::cluster::bucket_error::{BucketError, FailureKind};

const USE_SESSION_MODE: &str =
    "connect to the server directly, or through a pooler in session mode";
pub(super) const CORRUPTION_REMEDY: &str = "the database is corrupt: promote a standby, which has its own copy, or follow \"A corrupt page\" in the manual";

/// The reason why a request has no result. It may still have taken effect.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{}", describe(.0))]
    Client(#[from] tokio_postgres::Error),
    #[error("{}; and with the other encryption that sslmode allows: {}", .0[0], .0[1])]
    BothEncryptions(Box<[Self; 2]>),
    #[error("cannot resolve the name of the host: {0}")]
    Lookup(io::Error),
    #[error("the server did not respond in time")]
    TimedOut,
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error("the object was replaced while it was read")]
    Replaced,
    #[error("it is a standby, or read-only")]
    ReadOnly,
    #[error("a table has no primary key, as during a restore")]
    Loading,
    #[error("{0} is a former primary, and its successor is unavailable")]
    FormerPrimary(String),
    #[error(
        "{0} has an empty or another database, without the acknowledged writes of this cluster"
    )]
    OtherDatabase(String),
    #[error("{} and {} are both primaries, and neither is the successor of the other", .0[0], .0[1])]
    Ambiguous([String; 2]),
    #[error("the connection leads to a pooler in transaction mode, such as PgBouncer")]
    TransactionPooler,
    #[error("the URL has durability=standby, but synchronous_standby_names is empty")]
    NoStandby,
    #[error("cannot read password_file: {0}")]
    PasswordFile(io::Error),
    #[error("the server has fsync=off")]
    FsyncOff,
    #[error("the server has synchronous_commit={0}")]
    AsynchronousCommit(String),

    /// The failure of a statement that several requests share.
    #[error(transparent)]
    Shared(Arc<Self>),
    #[error("no server can be used: {}", list(.0))]
    NoPrimary(Vec<HostFailure>),
}

/// The reason why one host of the URL cannot be used.
#[derive(Debug)]
pub(super) struct HostFailure {
    pub(super) host: String,
    pub(super) failure: Failure,
}

fn list(hosts: &[HostFailure]) -> String {
    let hosts: Vec<_> = hosts.iter().map(|it| format!("{}: {}", it.host, it.failure)).collect();
    hosts.join("; ")
}

/// Omits the details of a server's error, which can quote a row.
fn describe(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(error), _) => format!("{} (SQLSTATE {})", error.message(), error.code().code()),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

impl Failure {
    pub(super) fn into_error(self, bucket: &str, method: &str) -> BucketError {
        BucketError::unusable(bucket, format!("{method} failed: {self}"), self.kind())
    }

    /// Returns the SQLSTATE, if the server has sent one.
    pub(super) fn code(&self) -> Option<&SqlState> {
        match self {
            Self::Client(error) => error.code(),
            Self::BothEncryptions(attempts) => decisive(attempts).code(),
            _ => None,
        }
    }

    /// Returns whether a server that is running has rejected a connection.
    pub(super) fn is_refusal(&self) -> bool {
        let codes = [
            SqlState::INVALID_PASSWORD,
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            SqlState::TOO_MANY_CONNECTIONS,
        ];
        self.code().is_some_and(|code| codes.contains(code))
    }

    /// Returns whether the server has found a corrupt page, or a value with missing parts.
    pub(super) fn is_corruption(&self) -> bool {
        self.code() == Some(&SqlState::DATA_CORRUPTED)
    }

    pub(super) fn leaves_connection_usable(&self) -> bool {
        let codes = [
            SqlState::QUERY_CANCELED,
            SqlState::LOCK_NOT_AVAILABLE,
            SqlState::T_R_DEADLOCK_DETECTED,
            SqlState::DISK_FULL,
            SqlState::DATA_CORRUPTED,
        ];
        matches!(self, Self::NoStandby | Self::Rejected(Rejection::Unconfirmed(_)))
            || self.code().is_some_and(|code| codes.contains(code))
    }

    fn kind(&self) -> FailureKind {
        match self {
            Self::Client(error) => {
                remedy(error).map_or(FailureKind::Transient, FailureKind::Permanent)
            }
            Self::FsyncOff => FailureKind::Permanent(
                "set fsync=on, without which a power loss corrupts the database, or durability=storage in the URL if the service has made the storage durable",
            ),
            Self::AsynchronousCommit(_) => FailureKind::Permanent(
                "set synchronous_commit=on for the server, the database or the role",
            ),
            Self::Shared(failure) => failure.kind(),
            Self::BothEncryptions(attempts) => decisive(attempts).kind(),
            Self::FormerPrimary(_) => FailureKind::Permanent(
                "start the newer primary; if it is lost, restart with only this host in the URL",
            ),
            Self::OtherDatabase(_) => FailureKind::Permanent(
                "correct the URL; to start anew instead, delete verdict-acknowledged-* in the data directory, and acknowledged/ in a main bucket",
            ),
            Self::Ambiguous(_) => {
                FailureKind::Permanent("list only one primary and its standbys in the URL")
            }
            Self::TransactionPooler => FailureKind::Permanent(USE_SESSION_MODE),
            Self::PasswordFile(_) => FailureKind::Permanent("make the file readable"),
            Self::Rejected(Rejection::DataLost(_)) => FailureKind::DataLost,
            Self::NoPrimary(hosts) => {
                let mut kinds = hosts.iter().map(|it| it.failure.kind());
                kinds.find(|kind| *kind != FailureKind::Transient).unwrap_or(FailureKind::Transient)
            }
            Self::TimedOut
            | Self::Lookup(_)
            | Self::Rejected(_)
            | Self::Replaced
            | Self::Loading
            | Self::NoStandby
            | Self::ReadOnly => FailureKind::Transient,
        }
    }
}

/// Returns the attempt whose encryption `pg_hba.conf` allows, if there is one.
fn decisive([first, second]: &[Failure; 2]) -> &Failure {
    if second.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) {
        first
    } else {
        second
    }
}

fn remedy(error: &tokio_postgres::Error) -> Option<&'static str> {
    let Some(code) = error.code() else {
        return match error.source()?.downcast_ref::<io::Error>().map(io::Error::kind) {
            Some(io::ErrorKind::InvalidData) => {
                Some("check the server's certificate, and sslmode and sslrootcert in the URL")
            }
            Some(_) => None,
            // The client library has rejected the server's reply to the URL's options.
            None => Some("check the password, sslmode and channel_binding in the URL"),
        };
    };
    Some(match *code {
        SqlState::INVALID_PASSWORD => {
            "correct the password in the URL, in PGPASSWORD or in its file"
        }
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION => "check the user, sslmode and pg_hba.conf",
        SqlState::INVALID_CATALOG_NAME => "create the database, or correct its name",
        SqlState::INSUFFICIENT_PRIVILEGE | SqlState::INVALID_SCHEMA_NAME => {
            "make the user the owner of the database, or of an existing schema that the URL or its search_path names"
        }
        SqlState::DUPLICATE_PSTATEMENT | SqlState::UNDEFINED_PSTATEMENT => {
            "a pooler in transaction mode causes this; connect directly, or use session mode"
        }
        SqlState::UNTRANSLATABLE_CHARACTER => {
            "use a prefix that the encoding of the database can hold"
        }
        SqlState::PROGRAM_LIMIT_EXCEEDED => "keep keys below 2 kB and objects below 1 GB",
        SqlState::DATA_CORRUPTED | SqlState::INDEX_CORRUPTED => CORRUPTION_REMEDY,
        _ => return None,
    })
}
