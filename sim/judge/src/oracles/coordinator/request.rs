//! A transactional request, and what its response implies about its effect.

use super::state::{RequestParams, TxnReply};
use crate::history::{ClientId, TxnRequestKind};

/// A request and its outcome.
#[derive(Clone, Debug)]
pub(super) struct TrackedRequest {
    /// The number of the attempt in the history.
    pub(super) number: u64,
    pub(super) params: RequestParams,
    pub(super) client: ClientId,
    pub(super) sent_us: u64,
    pub(super) response: Option<(u64, TxnReply)>,
    /// A successful response from a replaced coordinator. If the request was applied, this was its
    /// result.
    pub(super) stale_reply: Option<TxnReply>,
    /// When the sender switched to another connection.
    pub(super) abandoned_us: u64,
    /// Whether the request never reached the broker.
    pub(super) lost: bool,
    /// Whether an exemption has replaced the response with an unknown outcome.
    pub(super) is_exempt: bool,
}

/// The effect of a request, as implied by its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestEffect {
    /// The request was applied or rejected exactly once, before the response.
    Decided,
    /// The request may have been applied, or may still be applied later.
    Unknown,
    /// The request changed nothing, for a reason that is not checked.
    NoEffect,
}

impl TrackedRequest {
    pub(super) fn effect(&self) -> RequestEffect {
        if self.lost {
            return RequestEffect::NoEffect;
        }
        let data = matches!(
            self.params.kind,
            TxnRequestKind::Produce { .. } | TxnRequestKind::CommitOffsets { .. }
        );
        match self.response.map_or(7, |(_, reply)| reply.code) {
            // A write that was accepted, or rejected for an unrelated reason, may have added its
            // partition.
            0 if data => RequestEffect::Unknown,
            0 | 47..=49 | 51 | 90 => RequestEffect::Decided,
            120 if data => RequestEffect::Decided,
            // The request included unknown partitions, or used a version that the cluster does not
            // support.
            3 | 35 | 55 if !data => RequestEffect::NoEffect,
            7 | 13..=16 | 19 | 20 | 56 => RequestEffect::Unknown,
            _ if data => RequestEffect::Unknown,
            _ => RequestEffect::Decided,
        }
    }

    /// Returns whether the request may still arrive after its sender has switched connections.
    pub(super) const fn is_protected(&self) -> bool {
        match self.params.kind {
            TxnRequestKind::Init { .. } | TxnRequestKind::Produce { .. } => true,
            TxnRequestKind::End { bumps, .. } => bumps,
            TxnRequestKind::CommitOffsets { adds, .. } => adds,
            TxnRequestKind::AddPartitions { .. } | TxnRequestKind::AddOffsets { .. } => false,
        }
    }

    pub(super) const fn adds_implicitly(&self) -> bool {
        matches!(
            self.params.kind,
            TxnRequestKind::Produce { adds: true, .. }
                | TxnRequestKind::CommitOffsets { adds: true, .. }
        )
    }

    pub(super) const fn is_data(&self) -> bool {
        matches!(
            self.params.kind,
            TxnRequestKind::Produce { .. } | TxnRequestKind::CommitOffsets { .. }
        )
    }

    /// Returns whether this is an InitProducerId without a producer id. Each such request bumps the
    /// epoch.
    pub(super) const fn is_bare_init(&self) -> bool {
        matches!(self.params.kind, TxnRequestKind::Init { .. }) && self.params.pid < 0
    }
}
