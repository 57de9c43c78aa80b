//! Authorization and quota state that is kept for a request until its response is sent.

use alloc::collections::BTreeSet;
use alloc::string::String;

use super::merge::merge;
use crate::io::ConnId;
use crate::wire::Response;

/// The authorization and quota results that still have to be applied to a request's response.
#[derive(Clone, Debug)]
pub(super) struct Watched {
    pub(super) conn: ConnId,
    pub(super) version: i16,
    /// The error response for the entries that were removed from the request.
    pub(super) refused: Option<Response>,
    /// Whether entries were removed from a request that has no response (Produce with `acks=0`).
    pub(super) refused_silently: bool,
    /// The throttle time to return, in ms.
    pub(super) wait_ms: i32,
    pub(super) asks: Asks,
}

/// Properties of the request that filtering needs but cannot derive from the response.
#[derive(Clone, Debug, Default)]
pub(super) struct Asks {
    /// The groups of an OffsetFetch request that did not list their topics.
    pub(super) all_of_groups: BTreeSet<String>,
    /// Whether the request is for all resources. Unauthorized resources are then omitted without an
    /// error.
    pub(super) all: bool,
    /// Whether topics were requested by id. The names of unauthorized topics are then withheld.
    pub(super) by_id: bool,
    /// Whether unknown topics are to be auto-created.
    pub(super) creation: bool,
}

impl Watched {
    /// Merges in the state from an earlier dispatch of the same request.
    pub(super) fn join(&mut self, before: Self) {
        self.refused_silently |= before.refused_silently;
        self.wait_ms = self.wait_ms.max(before.wait_ms);
        self.refuse(before.refused);
    }

    /// Adds the error response for further removed entries.
    pub(super) fn refuse(&mut self, part: Option<Response>) {
        match (&mut self.refused, part) {
            (Some(refused), Some(other)) => merge(refused, other),
            (refused @ None, other) => *refused = other,
            (Some(_), None) => {}
        }
    }

    /// Creates a state with no rejected entries and no throttle time.
    pub(super) fn new(conn: ConnId, version: i16) -> Self {
        let asks = Asks::default();
        Self { conn, version, refused: None, refused_silently: false, wait_ms: 0, asks }
    }
}
