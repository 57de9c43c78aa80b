//! Uploads the data directory of a standalone broker to a bucket, as the initial state of a new
//! cluster.
//!
//! Before the cluster's first metadata object is created, the nonce of that object is written to a
//! marker file in the directory. The marker prevents starting a standalone broker on the directory
//! by mistake, and lets later starts verify that the data was uploaded to this bucket. The original
//! files remain until the operator deletes them.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use verdict_core::cluster::BucketOp;
use verdict_core::cluster::migration::{BucketUpload, founded_by, founding_key};
use verdict_core::partition::snapshot;
use verdict_core::store::export::ExportedLog;
use verdict_core::store::import::data_dir_name;
use verdict_core::store::repeated_read::{UNSTABLE, read_until_confirmed};
use verdict_server::storage::{
    DataDir, DirNames, MOVED_MARKER_FILE, is_cache, is_verdict_dir, private_files,
};
use verdict_transport::clock::wall_ms;
use verdict_transport::entropy::entropy;

use super::{BucketRole, MigrationError, RetryingBucket};
use crate::export::{ExportFailure, OfflineDataDir, source_path};
use crate::import::{
    FileBatches, ImportFailure, ProgressReporter, TransferMethod, mark_pause_uploaded,
    retention_pause_ms, sync_dir, write_synced,
};

/// The subdirectory that the broker uses as its cache after the upload. It exists only once the
/// upload is complete.
const CACHE_DIR: &str = "cache";

/// Uploads `root` to `bucket` if it is a standalone broker's data directory that has not been
/// uploaded yet. Returns the directory to use as the broker's cache.
///
/// `journal` is the value of `verdict.bucket.journal`.
pub fn upload(root: &Path, bucket: &str, journal: Option<&str>) -> Result<PathBuf, MigrationError> {
    let marker = root.join(MOVED_MARKER_FILE);
    let cache = root.join(CACHE_DIR);
    let previous = match fs::read_to_string(&marker) {
        Ok(_) if cache.exists() => return Ok(cache),
        Ok(text) => Some(text),
        Err(_) if !is_verdict_dir(root) || is_cache(root) => return Ok(root.to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(ImportFailure::io(&marker)(error).into()),
    };
    let client = RetryingBucket::open(bucket, BucketRole::NewCluster(journal))?;
    let bucket = client.bucket.name();
    if previous.is_none() {
        DataDir::examine(root).map_err(ExportFailure::from)?;
    }
    let source = OfflineDataDir::open(root)?;
    let read_first_object = || client.read(&BucketOp::Get { key: founding_key() });
    let mut text = previous.clone().unwrap_or_default();
    if read_first_object()?.is_none() {
        tracing::info!(dir = %root.display(), %bucket, "uploading the data directory to the bucket");
        let nonce = entropy().map_err(ImportFailure::io(root))?;
        let now_ms = wall_ms();
        let paused_until = retention_pause_ms(root, now_ms)?.map(|left_ms| now_ms + left_ms);
        let upload =
            BucketUpload::new(nonce, source.leader_epoch).with_retention_paused_until(paused_until);
        let first_put = upload_logs(&source, root, &client, upload)?;
        // Keep the earlier nonces: the PUT of an interrupted upload may still succeed, and is
        // equally valid.
        text.push_str(&format!("{nonce:032x} {bucket}\n"));
        if cache.exists() {
            // Left over from an earlier migration that was reverted. `open_cache` rejects anything
            // that is not a cache.
            drop(DataDir::open_cache(&cache).map_err(ExportFailure::from)?);
            fs::remove_dir_all(&cache).map_err(ImportFailure::io(&cache))?;
        }
        write_synced(&marker, text.as_bytes())?;
        sync_dir(root)?;
        client.put_if_absent(&first_put)?;
    }
    let read_nonce = || read_first_object().map(|it| it.and_then(|object| founded_by(&object)));
    let unstable = || client.error(format_args!("{} {UNSTABLE}", founding_key()));
    let nonce = read_until_confirmed(read_nonce, Option::is_some, unstable)?;
    if !nonce.is_some_and(|nonce| text.contains(&format!("{nonce:032x}"))) {
        if previous.is_none() && marker.exists() {
            fs::remove_file(&marker).map_err(ImportFailure::io(&marker))?;
        }
        return Err(client.error(format_args!(
            "already contains a cluster, and {} contains the data of a different one; \
                 upload the data to an unused bucket, or specify an empty data directory to join \
                 this cluster",
            root.display()
        )));
    }
    mark_pause_uploaded(root)?;
    private_files::create_dir(&cache).map_err(ImportFailure::io(&cache))?;
    tracing::info!(
        partitions = source.logs.len(),
        dir = %root.display(),
        "upload complete; the partition directories in the data directory can be deleted"
    );
    Ok(cache)
}

/// Uploads all logs and the checkpoint. Returns the conditional PUT that creates the cluster.
fn upload_logs(
    source: &OfflineDataDir,
    root: &Path,
    client: &RetryingBucket,
    mut upload: BucketUpload,
) -> Result<BucketOp, MigrationError> {
    let mut progress = ProgressReporter::new(source.logs.len());
    let names = DirNames::read(root).map_err(ImportFailure::io(root))?;
    for log in &source.logs {
        let dir = names.full_path(&data_dir_name(&log.topic));
        let mut log_upload = upload.begin(log);
        for file in log.files.iter().filter(|file| file.size > 0 && file.target.ends_with(".log")) {
            let path = source_path(&dir, file);
            let mut batches = FileBatches::open(&path)?;
            let mut position = 0;
            while position < file.size {
                let truncated = || ImportFailure::Damaged { path: path.clone(), position };
                let batch = batches.next().ok_or_else(truncated)??;
                position += batch.size() as u64;
                log_upload.add(batch.into()).map_or(Ok(()), |op| client.create(&op))?;
            }
            log_upload.cut().map_or(Ok(()), |op| client.create(&op))?;
            progress.add(file.size, TransferMethod::Copied);
        }
        upload.end(log_upload, read_snapshot(&dir, log));
        progress.next_log();
    }
    let [checkpoint, first_put] = upload.finish(&source.metadata.kafka);
    client.create(&checkpoint)?;
    Ok(first_put)
}

/// Returns the producer state snapshot at the end of a log, if there is a valid one. Otherwise the
/// state is rebuilt from the batches, as during recovery.
fn read_snapshot(dir: &Path, log: &ExportedLog) -> Option<Bytes> {
    let file = log.files.iter().find(|file| file.target.ends_with(".snapshot"))?;
    let is_valid = |bytes: &Bytes| snapshot::decode(bytes).is_ok();
    let read = || fs::read(source_path(dir, file)).map(Bytes::from);
    read_until_confirmed(read, is_valid, || io::Error::other(UNSTABLE)).ok().filter(is_valid)
}
