//! Classifies requests for the scheduler: large requests yield to small ones.

use verdict_core::wire::Request;

/// The minimum size of a large request, in bytes.
pub(super) const LARGE_BYTES: u64 = 64 << 10;
/// The number of requests after a large one, on the same connection, that are not classified as
/// small.
const COOLDOWN_REQUESTS: u8 = 8;

/// The scheduling class of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SizeClass {
    /// A request that waits for a small write.
    Small,
    /// A small request in a transaction, whose next request may follow immediately.
    TxnStep,
    /// A large Produce request and its size in bytes.
    Large(u64),
    /// A request that neither yields nor has priority.
    Other,
}

impl SizeClass {
    pub(crate) const fn is_small(self) -> bool {
        matches!(self, Self::Small | Self::TxnStep)
    }
}

/// Classifies the requests of one connection. A producer of large batches is not slowed down in
/// favour of its own commits and occasional small batches.
#[derive(Default)]
pub(crate) struct SizeClassifier {
    cooldown: u8,
}

impl SizeClassifier {
    pub(crate) fn classify(&mut self, request: &Request, bytes: u64) -> SizeClass {
        match request {
            Request::Produce(_) if bytes >= LARGE_BYTES => {
                self.cooldown = COOLDOWN_REQUESTS;
                SizeClass::Large(bytes)
            }
            _ if self.cooldown > 0 => {
                self.cooldown -= 1;
                SizeClass::Other
            }
            Request::Produce(produce) if produce.transactional_id.is_none() => SizeClass::Small,
            Request::EndTxn(_) | Request::OffsetCommit(_) => SizeClass::Small,
            Request::Produce(_)
            | Request::AddPartitionsToTxn(_)
            | Request::AddOffsetsToTxn(_)
            | Request::TxnOffsetCommit(_) => SizeClass::TxnStep,
            _ => SizeClass::Other,
        }
    }
}
