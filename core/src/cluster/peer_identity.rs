//! Distinguishes the brokers of a cluster from those that run on a copy of its bucket.
//!
//! A copy has the same cluster id and broker addresses, so nothing that was stored before the copy
//! identifies it. However, a broker writes a `Join` entry before it sends any request, and every
//! metadata object has a random nonce. The client id of an inter-broker request therefore names the
//! newest object with a `Join` entry that the sender has read. The receiver accepts the request if
//! it has read the same object and had joined by then. Both processes then joined the same chain.
//!
//! Earlier releases send an empty client id and ignore this one, so their requests are not checked.

use alloc::format;
use alloc::sync::Arc;

use verdict_collections::ChunkSet;

const CLIENT_ID_PREFIX: &str = "__verdict-broker-";
/// The number of joins by which a sender may lag. Its requests are rejected until it catches up.
const JOINS_MAX: usize = 256;

/// Identifies a metadata object with a `Join` entry among all copies of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JoinId {
    pub(super) number: u64,
    pub(super) nonce: u128,
}

impl JoinId {
    /// Returns `None` unless the client id is that of a broker.
    #[inline]
    pub(crate) fn from_client_id(client_id: &str) -> Option<Self> {
        Self::parse(client_id.strip_prefix(CLIENT_ID_PREFIX)?)
    }

    fn parse(text: &str) -> Option<Self> {
        let (number, nonce) = text.split_once('-')?;
        Some(Self { number: number.parse().ok()?, nonce: u128::from_str_radix(nonce, 16).ok()? })
    }
}

/// The relation of a request's sender to the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerStatus {
    /// Both have joined the same metadata chain.
    Verified,
    /// The sender names an object that the receiver has not read. It may not exist.
    Ahead,
    /// The sender has not read the receiver's `Join` entry, so it is addressing an earlier process.
    Behind,
    /// The sender has another object under the same number.
    OtherCopy,
}

/// The joins that a process has read, beginning with its own first one.
#[derive(Clone, Debug, Default)]
pub(super) struct JoinHistory {
    joins: ChunkSet<JoinId>,
    client_id: Arc<str>,
}

impl JoinHistory {
    pub(super) fn record(&mut self, join: JoinId) {
        self.client_id = format!("{CLIENT_ID_PREFIX}{}-{:x}", join.number, join.nonce).into();
        self.joins.insert(join);
        if self.joins.len() > JOINS_MAX {
            self.joins.pop_first();
        }
    }

    pub(super) fn client_id(&self) -> Arc<str> {
        Arc::clone(&self.client_id)
    }

    /// `metadata_end` is the number of the first object that the process has not read.
    pub(super) fn status(&self, sender: JoinId, metadata_end: u64) -> PeerStatus {
        if self.joins.contains(&sender) {
            PeerStatus::Verified
        } else if sender.number >= metadata_end {
            PeerStatus::Ahead
        } else if self.joins.first().is_none_or(|first| sender.number < first.number) {
            PeerStatus::Behind
        } else {
            PeerStatus::OtherCopy
        }
    }
}
