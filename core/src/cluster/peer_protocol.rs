//! Everything that brokers add to Kafka's protocol among themselves, and the release that introduced it.
//!
//! Each addition is encoded so that an earlier release ignores it. The encodings must never change.
//!
//! | message | encoding | since |
//! |---|---|---|
//! | [Ping](super::peer_ping) | ListOffsets of a replica for the metadata topic | 0.1.1 |
//! | "I cannot reach the bucket" | A topic without partitions in the response to a ping | 0.2.0 |
//! | [The sender's identity](super::peer_identity) | A prefix of the client id | 0.1.3 |
//! | [A follower's request](super::follower_protocol) | [`FOLLOWER_TAG`] | 0.1.2 |
//! | The id of a topic in a transaction | [`TOPIC_ID_TAG`] | 0.1.2 |
//! | The creation of a share partition | [`CREATE_TAG`] | 0.1.3 |
//! | The creation time of a share partition | [`CREATED_TAG`] | 0.2.0 |
//! | The origin of a marker | [`ORIGIN_TAG`], [`LEADER_EPOCH_TAG`] | 0.3.0 |
//! | Reports about clients | [`REPORTS_TAG`] | 0.3.0 |
//! | DescribeProducers for a replica | [`REPLICA_TAG`] | after 0.3.0 |
//! | The last deleted record of a partition | [`DELETED_RECORD_TAG`] | after 0.3.0 |
//! | A backup's pause | A `Load` entry of [`PAUSE_NODE`] | 0.1.2 |
//! | A broker's faults | A `Load` entry of [`HEALTH_NODE`] | 0.2.0 |
//! | The check of the journal bucket | `Load` entries of [`CHALLENGE_NODE`] and [`ANSWER_NODE`] | after 0.3.0 |
//!
//! A broker publishes its newest bucket format and its [`REVISION`] when it joins. The format implies which
//! dynamic configs it applies (`metadata/older_brokers.rs`).

use super::NodeId;
use super::follower_protocol::FollowerRequest;
use super::peer_ping::{self, Ping};
use kacrab_protocol::generated::ListOffsetsRequestData;

/// In a ListOffsets request or response without topics: a follower's message.
pub(crate) const FOLLOWER_TAG: u32 = 10_001;
/// In a topic of AddPartitionsToTxn, for which Kafka's schema has only the name: the leader's id for it.
pub(crate) const TOPIC_ID_TAG: u32 = 10_000;
/// In a partition of InitializeShareGroupState: empty, and creates the state only if there is none.
pub(crate) const CREATE_TAG: u32 = 10_002;
/// In a partition of a ReadShareGroupState response or a WriteShareGroupState request: the creation time.
/// An empty one in a ReadShareGroupState request asks for it.
pub(crate) const CREATED_TAG: u32 = 10_003;
/// In WriteTxnMarkers: the coordinator's process and the number of the request.
pub(crate) const ORIGIN_TAG: u32 = 10_000;
/// In a marker of WriteTxnMarkers: the leader epoch of its partition, as the coordinator knew it.
pub(crate) const LEADER_EPOCH_TAG: u32 = 10_000;
/// In ListTransactions: asks for the reports, and has them in the response.
pub(crate) const REPORTS_TAG: u32 = 10_200;
/// In DescribeProducers: empty, and marks the request that a replica sends to the leader.
pub(crate) const REPLICA_TAG: u32 = 10_000;
/// In ListOffsets: empty, and asks for the last deleted record. In a partition of the response: its offset.
pub(crate) const DELETED_RECORD_TAG: u32 = 10_002;

/// No broker has a negative id, so earlier releases ignore the `Load` entries of these nodes.
pub(super) const PAUSE_NODE: NodeId = -1;
pub(super) const HEALTH_NODE: NodeId = -2;
pub(super) const CHALLENGE_NODE: NodeId = -3;
pub(super) const ANSWER_NODE: NodeId = -4;

/// Counts the additions on which another broker must be able to rely, and that came without a bucket
/// format. Releases up to 0.3.0 have revision 0.
pub(super) const REVISION: u32 = 1;
/// The first revision that responds to the check of the journal bucket.
pub(super) const JOURNAL_CHECK_REVISION: u32 = 1;

/// A message of another broker that has the form of a ListOffsets request, which every listener accepts.
#[derive(Clone, Debug)]
pub(crate) enum PeerMessage {
    Ping(Ping),
    Follower(FollowerRequest),
}

impl PeerMessage {
    /// Returns `None` for an ordinary request.
    pub(crate) fn decode(request: &ListOffsetsRequestData) -> Option<Self> {
        if let Some(ping) = peer_ping::read(request) {
            return Some(Self::Ping(ping));
        }
        FollowerRequest::from_request(request).map(Self::Follower)
    }
}
