//! Which requests give way, and which are given way.

use verdict_core::wire::Request;

/// Bytes from which a request is large.
pub(super) const LARGE_BYTES: u64 = 64 << 10;
/// Requests of a connection after a large one that do not count as small.
const HEAVY_REQUESTS: u8 = 8;

/// What a request is to the traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Weight {
    /// It waits for a write of few bytes.
    Small,
    /// The same, in a transaction whose next step may follow at once.
    Step,
    /// A Produce of so many bytes.
    Large(u64),
    /// It neither gives way nor is given way.
    Other,
}

impl Weight {
    pub(crate) const fn is_small(self) -> bool {
        matches!(self, Self::Small | Self::Step)
    }
}

/// Weighs the requests of one connection. A writer of large batches is not slowed down for the sake of
/// its own commits and leftovers.
#[derive(Default)]
pub(crate) struct Scales {
    heavy_for: u8,
}

impl Scales {
    pub(crate) fn weigh(&mut self, request: &Request, bytes: u64) -> Weight {
        match request {
            Request::Produce(_) if bytes >= LARGE_BYTES => {
                self.heavy_for = HEAVY_REQUESTS;
                Weight::Large(bytes)
            }
            _ if self.heavy_for > 0 => {
                self.heavy_for -= 1;
                Weight::Other
            }
            Request::Produce(produce) if produce.transactional_id.is_none() => Weight::Small,
            Request::EndTxn(_) | Request::OffsetCommit(_) => Weight::Small,
            Request::Produce(_)
            | Request::AddPartitionsToTxn(_)
            | Request::AddOffsetsToTxn(_)
            | Request::TxnOffsetCommit(_) => Weight::Step,
            _ => Weight::Other,
        }
    }
}
