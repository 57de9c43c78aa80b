//! Authorization and quota state that is kept for a request until its response is sent.

use alloc::string::String;

use verdict_collections::ChunkSet;

use super::merge::merge;
use crate::io::ConnId;
use crate::wire::Response;

/// The authorization and quota results that still have to be applied to a request's response.
#[derive(Clone, Debug)]
pub(super) struct PendingAuthorization {
    pub(super) conn: ConnId,
    pub(super) version: i16,
    /// The error response for the entries that were removed from the request.
    pub(super) rejected: Option<Response>,
    /// Whether entries were removed from a request that has no response (Produce with `acks=0`).
    pub(super) rejected_silently: bool,
    /// The throttle time to return, in ms.
    pub(super) throttle_time_ms: i32,
    pub(super) requested: RequestedDetails,
}

/// Properties of the request that filtering needs but cannot derive from the response.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestedDetails {
    /// The groups of an OffsetFetch request that did not list their topics.
    pub(super) all_topics_groups: ChunkSet<String>,
    /// Whether the request is for all resources. Unauthorized resources are then omitted without an
    /// error.
    pub(super) all: bool,
    /// Whether topics were requested by id. The names of unauthorized topics are then withheld.
    pub(super) by_id: bool,
    /// Whether unknown topics are to be auto-created.
    pub(super) auto_create: bool,
}

impl PendingAuthorization {
    /// Merges in the state from an earlier dispatch of the same request.
    pub(super) fn merge_earlier(&mut self, earlier: Self) {
        self.rejected_silently |= earlier.rejected_silently;
        self.throttle_time_ms = self.throttle_time_ms.max(earlier.throttle_time_ms);
        self.add_rejected(earlier.rejected);
    }

    /// Adds the error response for further removed entries.
    pub(super) fn add_rejected(&mut self, part: Option<Response>) {
        match (&mut self.rejected, part) {
            (Some(rejected), Some(other)) => merge(rejected, other),
            (rejected @ None, other) => *rejected = other,
            (Some(_), None) => {}
        }
    }

    /// Creates a state with no rejected entries and no throttle time.
    pub(super) fn new(conn: ConnId, version: i16) -> Self {
        let requested = RequestedDetails::default();
        Self {
            conn,
            version,
            rejected: None,
            rejected_silently: false,
            throttle_time_ms: 0,
            requested,
        }
    }
}
