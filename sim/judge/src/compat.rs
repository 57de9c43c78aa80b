//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

/// Released names in `verdict_judge::history`.
pub(crate) mod history {
    pub use crate::history::{
        DeliveredRecord as Delivered, HistoryEntry as Entry, HistoryParseError as BadLine,
        ObservedBatch as Batch, ObservedFetch as Fetch, OpOutcome as Outcome,
        PartitionNumber as Part, TxnNumber as Txn, TxnRequestKind as TxnAsk,
    };
}

/// Released names in `verdict_judge::oracles`.
pub(crate) mod oracles {
    pub use crate::oracles::{HistoryIndex as Facts, check_history as judge};
}
