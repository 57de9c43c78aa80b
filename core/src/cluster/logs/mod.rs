//! Logs in the bucket: flushing batches from a journal to remote segments, and locating and reading
//! those segments.

pub(super) mod assembly;
pub(super) mod block_cache;
pub(crate) mod checkpoint;
pub(super) mod checkpoint_format;
pub(crate) mod checkpoint_layers;
pub(super) mod download_cache;
pub(super) mod handover_object;
pub(crate) mod image;
pub(super) mod journal_reader;
pub(crate) mod log_state;
pub(crate) mod remote_segment;
pub(crate) mod repack;
pub(super) mod rewrite;
pub(super) mod segment_download;
pub(crate) mod shared_object;
pub(super) mod shared_registry;
pub(super) mod size_policy;
pub(crate) mod takeover;
pub(super) mod takeover_queue;
pub(super) mod verification;
