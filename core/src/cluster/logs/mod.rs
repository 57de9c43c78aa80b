//! Logs in the bucket: flushing batches from a journal to remote segments, and locating and reading
//! those segments.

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
