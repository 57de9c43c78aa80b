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
use verdict_core::cluster::moving::{Arrival, founded_by, founding_key};
use verdict_core::partition::snapshot;
use verdict_core::store::export::ExportedLog;
use verdict_core::store::import::folder_name;
use verdict_server::storage::{DataDir, MOVED, is_cache, is_verdicts};
use verdict_transport::entropy::entropy;

use super::{MoveFailure, Patient};
use crate::export::{ExportFailure, Stopped, source_of};
use crate::import::{FileBatches, ImportFailure, Progress, Way, sync_folder, write_synced};

/// The subdirectory that the broker uses as its cache after the upload. It exists only once the
/// upload is complete.
const CACHE: &str = "cache";

/// Uploads `root` to `bucket` if it is a standalone broker's data directory that has not been
/// uploaded yet. Returns the directory to use as the broker's cache.
pub fn move_in(root: &Path, bucket: &str) -> Result<PathBuf, MoveFailure> {
    let (mark, cache) = (root.join(MOVED), root.join(CACHE));
    let before = match fs::read_to_string(&mark) {
        Ok(_) if cache.exists() => return Ok(cache),
        Ok(text) => Some(text),
        Err(_) if !is_verdicts(root) || is_cache(root) => return Ok(root.to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(ImportFailure::io(&mark)(error).into()),
    };
    let patient = Patient::open(bucket)?;
    if before.is_none() {
        DataDir::examine(root).map_err(ExportFailure::from)?;
    }
    let source = Stopped::open(root)?;
    let founder = || patient.read(&BucketOp::Get { key: founding_key() });
    let mut text = before.clone().unwrap_or_default();
    if founder()?.is_none() {
        tracing::info!(dir = %root.display(), %bucket, "uploading the data directory to the bucket");
        let nonce = entropy().map_err(ImportFailure::io(root))?;
        let founding = bring(&source, root, &patient, nonce)?;
        // Keep the earlier nonces: the PUT of an interrupted upload may still succeed, and is
        // equally valid.
        text.push_str(&format!("{nonce:032x} {bucket}\n"));
        if cache.exists() {
            // Left over from an earlier migration that was reverted. `open_cache` rejects anything
            // that is not a cache.
            drop(DataDir::open_cache(&cache).map_err(ExportFailure::from)?);
            fs::remove_dir_all(&cache).map_err(ImportFailure::io(&cache))?;
        }
        write_synced(&mark, text.as_bytes())?;
        sync_folder(root)?;
        patient.create(&founding)?;
    }
    let nonce = founder()?.and_then(|object| founded_by(&object));
    if !nonce.is_some_and(|nonce| text.contains(&format!("{nonce:032x}"))) {
        if before.is_none() && mark.exists() {
            fs::remove_file(&mark).map_err(ImportFailure::io(&mark))?;
        }
        return Err(patient.refusal(format_args!(
            "already contains a cluster, and {} contains the data of a different one; \
                 upload the data to an unused bucket, or specify an empty data directory to join \
                 this cluster",
            root.display()
        )));
    }
    fs::create_dir(&cache).map_err(ImportFailure::io(&cache))?;
    tracing::info!(
        partitions = source.logs.len(),
        dir = %root.display(),
        "upload complete; the partition directories in the data directory can be deleted"
    );
    Ok(cache)
}

/// Uploads all logs and the checkpoint. Returns the conditional PUT that creates the cluster.
fn bring(
    source: &Stopped,
    root: &Path,
    patient: &Patient,
    nonce: u128,
) -> Result<BucketOp, MoveFailure> {
    let mut arrival = Arrival::new(nonce, source.leader_epoch);
    let mut progress = Progress::new(source.logs.len());
    for log in &source.logs {
        let folder = root.join(folder_name(&log.topic));
        let mut arriving = arrival.begin(log);
        for file in log.files.iter().filter(|file| file.size > 0 && file.target.ends_with(".log")) {
            let path = source_of(&folder, file);
            let (mut batches, mut position) = (FileBatches::open(&path)?, 0);
            while position < file.size {
                let short = || ImportFailure::Damaged { path: path.clone(), position };
                let batch = batches.next().ok_or_else(short)??;
                position += batch.size() as u64;
                arriving.add(batch.into()).map_or(Ok(()), |op| patient.create(&op))?;
            }
            arriving.cut().map_or(Ok(()), |op| patient.create(&op))?;
            progress.add(file.size, Way::Copied);
        }
        arrival.end(arriving, snapshot_of(&folder, log));
        progress.next_log();
    }
    let [checkpoint, founding] = arrival.finish(&source.metadata.kafka);
    patient.create(&checkpoint)?;
    Ok(founding)
}

/// Returns the producer state snapshot at the end of a log, if there is a valid one. Otherwise the
/// state is rebuilt from the batches, as during recovery.
fn snapshot_of(folder: &Path, log: &ExportedLog) -> Option<Bytes> {
    let file = log.files.iter().find(|file| file.target.ends_with(".snapshot"))?;
    let bytes = Bytes::from(fs::read(source_of(folder, file)).ok()?);
    snapshot::decode(&bytes).is_ok().then_some(bytes)
}
