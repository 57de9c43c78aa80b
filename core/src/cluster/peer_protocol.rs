//! Everything that brokers add to Kafka's protocol among themselves, and the release that introduced it.
//!
//! Each addition is encoded so that an earlier release ignores it. The encodings must never change.
//!
//! | message | encoding | since |
//! |---|---|---|
//! | [Ping](super::peer_ping) | ListOffsets of a replica for the metadata topic | 0.1.1 |
//! | "I cannot reach the bucket" | A topic without partitions in the response to a ping | 0.2.0 |
//! | [The sender's identity](super::peer_identity) | A prefix of the client id | 0.1.3 |
//! | [A follower's request](super::follower_protocol) | [`PeerField::Follower`] | 0.1.2 |
//! | The id of a topic in a transaction | [`PeerField::TopicId`] | 0.1.2 |
//! | The creation of a share partition | [`PeerField::Create`] | 0.1.3 |
//! | The creation time of a share partition | [`PeerField::Created`] | 0.2.0 |
//! | The origin of a marker | [`PeerField::Origin`], [`PeerField::LeaderEpoch`] | 0.3.0 |
//! | Reports about clients | [`PeerField::Reports`] | 0.3.0 |
//! | DescribeProducers for a replica | [`PeerField::Replica`] | 0.4.0 |
//! | The last deleted record of a partition | [`PeerField::DeletedRecord`] | 0.4.0 |
//! | The time since which a committed offset is unchanged | [`PeerField::UnchangedSince`] | 0.5.0 |
//! | "I am shutting down" | [`PeerField::ShuttingDown`] | 0.5.0 |
//! | A backup's pause | A `Load` entry of [`PAUSE_NODE`] | 0.1.2 |
//! | A broker's faults | A `Load` entry of [`HEALTH_NODE`] | 0.2.0 |
//! | The check of the journal bucket | `Load` entries of [`CHALLENGE_NODE`] and [`ANSWER_NODE`] | 0.4.0 |
//!
//! A broker publishes its newest bucket format and its [`REVISION`] when it joins.

use bytes::Bytes;
use kacrab_protocol::generated::ListOffsetsRequestData;
use kacrab_protocol::tagged::RawTaggedField;

use super::NodeId;
use super::follower_protocol::FollowerRequest;
use super::peer_ping::{self, Ping};

/// A tagged field that brokers add to a message of Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerField {
    /// In a ListOffsets request or response without topics: a follower's message.
    Follower,
    /// In a topic of AddPartitionsToTxn, for which Kafka's schema has only the name: the leader's id for it.
    TopicId,
    /// In a partition of InitializeShareGroupState: empty, and creates the state only if there is none.
    Create,
    /// In a partition of a ReadShareGroupState response or a WriteShareGroupState request: the creation time.
    /// An empty one in a ReadShareGroupState request asks for it.
    Created,
    /// In WriteTxnMarkers: the coordinator's process and the number of the request.
    Origin,
    /// In a marker of WriteTxnMarkers: the leader epoch of its partition, as the coordinator knew it.
    LeaderEpoch,
    /// In ListTransactions: asks for the reports, and has them in the response.
    Reports,
    /// In DescribeProducers: empty, and marks the request that a replica sends to the leader.
    Replica,
    /// In ListOffsets: empty, and asks for the last deleted record. In a partition of the response: its offset.
    DeletedRecord,
    /// In OffsetFetch: empty, and asks since when the offsets are unchanged. In a partition of the response: that time.
    UnchangedSince,
    /// In the response to a ping: empty, and asks for no more partitions.
    ShuttingDown,
}

impl PeerField {
    /// Fields in different structures can have the same tag.
    const fn tag(self) -> u32 {
        match self {
            Self::TopicId | Self::Origin | Self::LeaderEpoch | Self::Replica => 10_000,
            Self::Follower => 10_001,
            Self::Create | Self::DeletedRecord => 10_002,
            Self::Created | Self::UnchangedSince => 10_003,
            Self::ShuttingDown => 10_004,
            Self::Reports => 10_200,
        }
    }

    /// Returns the field with this content.
    pub(crate) fn with(self, data: impl Into<Bytes>) -> RawTaggedField {
        RawTaggedField { tag: self.tag(), data: data.into() }
    }

    pub(crate) fn empty(self) -> RawTaggedField {
        self.with(Bytes::new())
    }

    /// Returns the content of the field, if it is among these.
    pub(crate) fn find(self, fields: &[RawTaggedField]) -> Option<&[u8]> {
        fields.iter().find(|field| field.tag == self.tag()).map(|field| &field.data[..])
    }

    /// Like [`Self::find`], for content of a fixed size.
    pub(crate) fn find_array<const N: usize>(self, fields: &[RawTaggedField]) -> Option<[u8; N]> {
        self.find(fields)?.try_into().ok()
    }

    pub(crate) fn is_in(self, fields: &[RawTaggedField]) -> bool {
        self.find(fields).is_some()
    }
}

/// No broker has a negative id, so earlier releases ignore the `Load` entries of these nodes.
pub(super) const PAUSE_NODE: NodeId = -1;
pub(super) const HEALTH_NODE: NodeId = -2;
pub(super) const CHALLENGE_NODE: NodeId = -3;
pub(super) const ANSWER_NODE: NodeId = -4;

/// Counts the additions on which another broker must be able to rely, and that came without a bucket
/// format. A broker of release 0.4.0 checks its journal bucket only against brokers with revision 1 or later.
pub(super) const REVISION: u32 = 1;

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_the_tags_that_earlier_releases_read() {
        use PeerField::*;
        let fields = [
            Follower,
            TopicId,
            Create,
            Created,
            Origin,
            LeaderEpoch,
            Reports,
            Replica,
            DeletedRecord,
            UnchangedSince,
            ShuttingDown,
        ];
        let tags = fields.map(|field| field.empty().tag - 10_000);
        assert_eq!(tags, [1, 0, 2, 3, 0, 0, 200, 0, 2, 3, 4]);
    }
}
