//! The inputs and outputs of a node.
//!
//! [`Input`] and [`Output`] are the entire interface between the core and its driver. A file
//! operation is an [`Output::File`] with a [`Ticket`], and its result is an [`Input::FileDone`]
//! with the same ticket. The driver preserves the order of operations within a [`IoQueue`], but not
//! across queues.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::access::Principal;
use crate::clean::{CleanerJob, CleanerJobResult};
use crate::cluster::{ClusterInput, ClusterOutput};
use crate::partition::{RecompressionJob, RecompressionResult};
pub use crate::paths_and_regions::FilePath;
pub use crate::paths_and_regions::FileRegion;
pub use crate::paths_and_regions::RemoteFile;
use crate::types::RESERVED_PREFIX;
pub use crate::types::RequestId;
use crate::wire::{Request, Response};

/// The id of a client connection, assigned by the driver and unique within one run of a node. Ids
/// whose top 16 bits are `0xa000` are reserved, and the node rejects an input that has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

impl ConnId {
    /// The connection of the requests that a node sends to itself, which are not authorized.
    pub(crate) const INTERNAL: Self = Self(RESERVED_PREFIX << 48);

    pub(crate) const fn is_reserved(self) -> bool {
        self.0 >> 48 == RESERVED_PREFIX
    }
}

/// The id of a file operation or job, assigned by the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// An event that the driver passes to a node.
#[expect(
    clippy::large_enum_variant,
    reason = "requests are the most common input, and boxing would allocate for each one"
)]
#[derive(Clone, Debug)]
pub enum Input {
    /// Starts the node, which then reads its files. Sent once, as the first input of every run.
    Start,
    /// A request that has been read and decoded, and whose record batches have been validated.
    Request {
        /// The id that correlates the request with its response.
        id: RequestId,
        /// The connection it arrived on.
        conn: ConnId,
        /// The API version to encode the response in.
        version: i16,
        /// The client id from the request header, or "" if there was none.
        client_id: Arc<str>,
        /// The request body.
        request: Request,
    },
    /// A connection was accepted. If the driver does not send this, the client's host is unknown.
    ConnectionOpened {
        /// The connection.
        conn: ConnId,
        /// The client's address in Kafka's format: `/127.0.0.1`.
        host: Arc<str>,
    },
    /// A client authenticated or re-authenticated on a connection. If the driver does not send
    /// this, the connection stays [anonymous](Principal::anonymous).
    LoggedIn {
        /// The connection.
        conn: ConnId,
        /// The authenticated principal.
        principal: Principal,
    },
    /// Like [`Self::LoggedIn`], for a client that presented a delegation token. Such a client
    /// cannot manage tokens.
    TokenAuthenticated {
        /// The connection.
        conn: ConnId,
        /// The owner of the token.
        owner: Principal,
    },
    /// A connection was closed. Its pending requests no longer need a response.
    ConnectionClosed {
        /// The connection.
        conn: ConnId,
    },
    /// A file operation completed.
    FileDone {
        /// The operation's ticket.
        ticket: Ticket,
        /// The operation's result.
        result: FileResult,
    },
    /// A job completed.
    JobDone {
        /// The job's ticket.
        ticket: Ticket,
        /// The return value of [`CleanerJob::run`].
        done: CleanerJobResult,
    },
    /// The batches of a Produce request were recompressed.
    Recompressed {
        /// The request.
        id: RequestId,
        /// The return value of [`RecompressionJob::run`].
        done: RecompressionResult,
    },
    /// Time that the driver has spent on a request. The driver sends this only if
    /// `NodeView::is_metered` is true for the request, and before the next request.
    RequestTime {
        /// The request.
        id: RequestId,
        /// The time, in microseconds.
        micros: u64,
    },
    /// The deadline returned by `next_timeout` has passed.
    Tick,
    /// An event for a clustered broker.
    Cluster(alloc::boxed::Box<ClusterInput>),
    /// Starts a clean shutdown: a final checkpoint, then [`Output::Stopped`].
    Stop,
    /// Starts (`true`) or stops (`false`) holding back the markers of decided transactions.
    /// Stopping writes all held markers. While they are held, the decision is durable and
    /// acknowledged to the producer, but not visible to consumers. Drivers use this to test client
    /// behaviour in that state.
    HoldMarkers(bool),
}

/// An action or event that a node passes to its driver.
#[derive(Clone, Debug)]
pub enum Output {
    /// The response to a request. Each request gets exactly one of `Respond`, `Silent` and
    /// `Disconnect`, unless its connection closes first.
    Respond {
        /// The request.
        id: RequestId,
        /// The response.
        response: Response,
    },
    /// The request is complete and the protocol defines no response for it (Produce with acks=0).
    Silent {
        /// The request.
        id: RequestId,
    },
    /// The request is complete and its connection must be closed without a response.
    Disconnect {
        /// The request.
        id: RequestId,
        /// The reason, for the driver's log.
        reason: &'static str,
    },
    /// A file operation to perform.
    File {
        /// The id to return with the result.
        ticket: Ticket,
        /// The operation.
        op: FileOp,
    },
    /// An output of a clustered broker. A standalone node never emits this.
    Cluster(ClusterOutput),
    /// Background work. The driver calls [`CleanerJob::run`] on any thread and returns the result as
    /// [`Input::JobDone`].
    Job {
        /// The id to return with the result.
        ticket: Ticket,
        /// The job.
        job: CleanerJob,
    },
    /// Work that a Produce request waits for. The driver calls [`RecompressionJob::run`] on any thread
    /// and returns the result as [`Input::Recompressed`]. The node emits this only if the driver has
    /// set `BrokerConfig::offloads_recompression`.
    Recompress {
        /// The request.
        id: RequestId,
        /// The job.
        job: RecompressionJob,
    },
    /// The node is ready to serve requests. Until then it responds as a broker that is still
    /// loading.
    Ready,
    /// The node hit a fatal error, such as a failed sync or a corrupt log that it cannot serve. It
    /// keeps responding with errors, and the driver logs the reason.
    Fault {
        /// A human-readable description of the error.
        reason: String,
    },
    /// The final checkpoint is durable. The driver must send no further input.
    Stopped,
}

/// The I/O queue of a file operation. Operations in one queue run sequentially, in the order they
/// were emitted. Queues run concurrently, so a journal fsync does not block reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IoQueue {
    /// Appends to the journal.
    Journal,
    /// Segments, indexes, snapshots, checkpoints, and all I/O during recovery.
    Data,
    /// Syncs other than those of journal writes. They can be slow and must not block reads.
    Sync,
}

/// One operation on the data directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FileOp {
    /// Lists a directory. Returns sorted [`FileOutcome::Names`], which is empty if the directory
    /// does not exist.
    List {
        /// The directory, or "" for the data directory itself.
        folder: FilePath,
    },
    /// Gets the length of a file. Returns [`FileOutcome::Length`], with `None` if the file does not
    /// exist.
    Length {
        /// The file.
        path: FilePath,
    },
    /// Reads from a file. Returns [`FileOutcome::Bytes`], which is shorter than requested only at
    /// the end of the file.
    Read {
        /// The file.
        path: FilePath,
        /// The position to read from.
        position: u64,
        /// The maximum number of bytes to read.
        length: u32,
    },
    /// Writes to a file, creating it if necessary. The data is durable only after the file is
    /// synced and, for a new file, its directory too.
    Write {
        /// The file.
        path: FilePath,
        /// The position to write at.
        position: u64,
        /// The buffers to write, in order.
        data: Vec<Bytes>,
        /// Whether the operation includes an `fdatasync` after the write.
        sync: bool,
        /// The I/O queue to use.
        lane: IoQueue,
    },
    /// Makes all previous writes to a file durable.
    Sync {
        /// The file.
        path: FilePath,
    },
    /// Makes file creations, renames and removals in a directory durable.
    SyncFolder {
        /// The directory, or "" for the data directory itself.
        folder: FilePath,
    },
    /// Syncs the given files and directories, covering all changes made before the operation was
    /// emitted. The driver may sync more than that, and a missing file is not an error. If the
    /// operation fails, none of the changes can be assumed durable.
    SyncAll {
        /// The files.
        files: Vec<FilePath>,
        /// The directories, with "" for the data directory itself.
        folders: Vec<FilePath>,
    },
    /// Truncates a file, or extends it with zeros.
    Truncate {
        /// The file.
        path: FilePath,
        /// Its new length in bytes.
        length: u64,
    },
    /// Preallocates space so that later writes below `length` need no new blocks. The new bytes
    /// read as zeros. Creates the file if necessary.
    Allocate {
        /// The file.
        path: FilePath,
        /// Its new length in bytes.
        length: u64,
    },
    /// Renames a file, replacing the target, or renames a directory to a name that does not exist
    /// yet.
    Rename {
        /// The old path.
        source: FilePath,
        /// The new path.
        target: FilePath,
    },
    /// Removes a file. Succeeds if the file does not exist.
    Remove {
        /// The file.
        path: FilePath,
    },
    /// Creates a directory. Succeeds if it already exists.
    CreateFolder {
        /// The directory.
        folder: FilePath,
    },
    /// Removes a directory and the files in it. Succeeds if it does not exist.
    RemoveFolder {
        /// The directory.
        folder: FilePath,
    },
}

impl FileOp {
    /// Returns the I/O queue of this operation.
    #[must_use]
    pub const fn lane(&self) -> IoQueue {
        match self {
            Self::Write { lane, .. } => *lane,
            Self::Sync { .. } | Self::SyncFolder { .. } | Self::SyncAll { .. } => IoQueue::Sync,
            _ => IoQueue::Data,
        }
    }

    /// All names that [`FileOp::name`] can return.
    pub const NAMES: [&'static str; 14] = [
        "List",
        "Length",
        "Read",
        "WriteSync",
        "Write",
        "Sync",
        "SyncFolder",
        "SyncAll",
        "Truncate",
        "Allocate",
        "Rename",
        "Remove",
        "CreateFolder",
        "RemoveFolder",
    ];

    /// Returns the operation's name as used in scenarios and traces.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::List { .. } => "List",
            Self::Length { .. } => "Length",
            Self::Read { .. } => "Read",
            Self::Write { sync: true, .. } => "WriteSync",
            Self::Write { .. } => "Write",
            Self::Sync { .. } => "Sync",
            Self::SyncFolder { .. } => "SyncFolder",
            Self::SyncAll { .. } => "SyncAll",
            Self::Truncate { .. } => "Truncate",
            Self::Allocate { .. } => "Allocate",
            Self::Rename { .. } => "Rename",
            Self::Remove { .. } => "Remove",
            Self::CreateFolder { .. } => "CreateFolder",
            Self::RemoveFolder { .. } => "RemoveFolder",
        }
    }

    /// Returns the path that the operation applies to, or "" if it applies to several.
    #[must_use]
    pub fn path(&self) -> &str {
        match self {
            Self::SyncAll { .. } => "",
            Self::List { folder }
            | Self::SyncFolder { folder }
            | Self::CreateFolder { folder }
            | Self::RemoveFolder { folder } => folder.as_str(),
            Self::Length { path }
            | Self::Read { path, .. }
            | Self::Write { path, .. }
            | Self::Sync { path }
            | Self::Truncate { path, .. }
            | Self::Allocate { path, .. }
            | Self::Remove { path } => path.as_str(),
            Self::Rename { source, .. } => source.as_str(),
        }
    }
}

/// The output of a successful file operation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FileOutcome {
    /// Success, with no data.
    Done,
    /// The sorted names returned by [`FileOp::List`].
    Names(Vec<String>),
    /// The length returned by [`FileOp::Length`].
    Length(Option<u64>),
    /// The bytes returned by [`FileOp::Read`].
    Bytes(Bytes),
}

/// The error of a failed file operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum FileError {
    /// The file does not exist.
    #[error("no such file")]
    NotFound,
    /// The disk is full. A write may have partially completed.
    #[error("no space left on the device")]
    NoSpace,
    /// The device or the file system failed. A write may have partially completed. After a failed
    /// sync, the unsynced data is permanently lost.
    #[error("input/output error")]
    Io,
}

/// The result of a file operation.
pub type FileResult = Result<FileOutcome, FileError>;

// Names of earlier releases.
renamed! {
    FileRun => FileRegion,
    Elsewhere => RemoteFile,
}
#[doc(hidden)]
pub use self::IoQueue as Lane;
