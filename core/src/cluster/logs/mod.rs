//! Logs in the bucket: how their batches get from a journal into objects of their own, and how
//! they are found and read there.

pub(super) mod checkpoint;
pub(super) mod described;
pub(super) mod image;
pub(super) mod known;
pub(super) mod piece;
pub(super) mod reads;
pub(super) mod rewrite;
pub(super) mod rules;
pub(super) mod source;
pub(super) mod takeover;
