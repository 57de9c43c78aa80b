//! Logs in the bucket: flushing batches from a journal to remote segments, and locating and reading
//! those segments.

pub(super) mod assembly;
pub(super) mod block_cache;
pub(super) mod checkpoint;
pub(super) mod checkpoint_format;
pub(super) mod checkpoint_layers;
pub(super) mod download_cache;
pub(super) mod handover_object;
pub(super) mod image;
pub(super) mod journal_reader;
pub(super) mod log_state;
pub(super) mod remote_segment;
pub(super) mod repack;
pub(super) mod rewrite;
pub(super) mod segment_download;
pub(super) mod shared_object;
pub(super) mod shared_registry;
pub(super) mod size_policy;
pub(super) mod takeover;
pub(super) mod takeover_queue;
pub(super) mod verification;
