//! A transactional request, and what its response implies about its effect.

use super::state::{Asking, Reply};
use crate::history::{ClientId, TxnAsk};

/// A request and its outcome.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) asking: Asking,
    pub(super) client: ClientId,
    pub(super) asked_us: u64,
    pub(super) answered: Option<(u64, Reply)>,
    /// A successful response from a replaced coordinator. If the request was applied, this was its
    /// result.
    pub(super) rumour: Option<Reply>,
    /// When the sender switched to another connection.
    pub(super) given_up_us: u64,
    /// Whether the request never reached the broker.
    pub(super) lost: bool,
}

/// The effect of a request, as implied by its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Means {
    /// The request was applied or rejected exactly once, before the response.
    Decided,
    /// The request may have been applied, or may still be applied later.
    Open,
    /// The request changed nothing, for a reason that is not checked.
    Nothing,
}

impl Request {
    pub(super) fn means(&self) -> Means {
        if self.lost {
            return Means::Nothing;
        }
        let data = matches!(self.asking.ask, TxnAsk::Produce { .. } | TxnAsk::CommitOffsets { .. });
        match self.answered.map_or(7, |(_, reply)| reply.code) {
            // A write that was accepted, or rejected for an unrelated reason, may have added its
            // partition.
            0 if data => Means::Open,
            0 | 47..=49 | 51 | 90 => Means::Decided,
            120 if data => Means::Decided,
            // The request included unknown partitions, or used a version that the cluster does not
            // support.
            3 | 35 | 55 if !data => Means::Nothing,
            7 | 13..=16 | 19 | 20 | 56 => Means::Open,
            _ if data => Means::Open,
            _ => Means::Decided,
        }
    }

    /// Returns whether the request may still arrive after its sender has switched connections.
    pub(super) const fn is_protected(&self) -> bool {
        match self.asking.ask {
            TxnAsk::Init { .. } | TxnAsk::Produce { .. } => true,
            TxnAsk::End { bumps, .. } => bumps,
            TxnAsk::CommitOffsets { adds, .. } => adds,
            TxnAsk::AddPartitions { .. } | TxnAsk::AddOffsets { .. } => false,
        }
    }

    pub(super) const fn adds_by_itself(&self) -> bool {
        matches!(
            self.asking.ask,
            TxnAsk::Produce { adds: true, .. } | TxnAsk::CommitOffsets { adds: true, .. }
        )
    }

    pub(super) const fn is_data(&self) -> bool {
        matches!(self.asking.ask, TxnAsk::Produce { .. } | TxnAsk::CommitOffsets { .. })
    }

    /// Returns whether this is an InitProducerId without a producer id. Each such request bumps the
    /// epoch.
    pub(super) const fn is_bare_init(&self) -> bool {
        matches!(self.asking.ask, TxnAsk::Init { .. }) && self.asking.pid < 0
    }
}
