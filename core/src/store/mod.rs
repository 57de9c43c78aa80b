//! The storage engine for a node's logs: the supported part of the crate `verdict-store`.

pub mod maintenance;

// The rest of the core also uses the engine's other items.
pub(crate) use verdict_store::*;
pub use verdict_store::{
    BatchSummary, CleanableRange, Durability, LogSnapshot, ReadBatches, ReadId, ReadOutcome,
    ReadRequest, RecoveredLog, SegmentRange, StorageError, Store, StoreConfig, StoreEvent,
    StorePressure, TurnId, export, fuzz, import, recovered, summary_of,
};
#[doc(hidden)]
pub use verdict_store::{files::JOURNAL as JOURNAL_FILES, repeated_read};
