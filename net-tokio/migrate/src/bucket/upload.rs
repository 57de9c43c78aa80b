//! The data directory of a broker that was alone becomes the beginning of a cluster.
//!
//! The directory gets a mark before the cluster is founded, with the number that the founding object will
//! have. So nobody serves it alone by mistake, and each later start can tell that this bucket is where it
//! went. Its files stay until the operator deletes them.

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

/// The member's cache, in a directory that has moved. It is there once the move is over.
const CACHE: &str = "cache";

/// Moves a directory into a bucket, if it is a broker's and has not moved yet. Gives back the folder that
/// is to be the member's cache.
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
        tracing::info!("{} moves into {bucket}", root.display());
        let nonce = entropy().map_err(ImportFailure::io(root))?;
        let founding = bring(&source, root, &patient, nonce)?;
        // What a move that was cut off has sent may still arrive, and is as good.
        text.push_str(&format!("{nonce:032x} {bucket}\n"));
        if cache.exists() {
            // Of an earlier move that was taken back; anything else is refused.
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
            "holds a cluster already, and {} the data of another. They can move only into a bucket that \
             nobody has served; to join this cluster, name an empty data directory",
            root.display()
        )));
    }
    fs::create_dir(&cache).map_err(ImportFailure::io(&cache))?;
    let (partitions, root) = (source.logs.len(), root.display());
    tracing::info!(
        "{partitions} partitions are in the bucket; their folders in {root} may be deleted"
    );
    Ok(cache)
}

/// Writes all logs; what founds the cluster with them.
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

/// The producers at a log's end. Without a snapshot that is whole they follow from the batches, as at a
/// start.
fn snapshot_of(folder: &Path, log: &ExportedLog) -> Option<Bytes> {
    let file = log.files.iter().find(|file| file.target.ends_with(".snapshot"))?;
    let bytes = Bytes::from(fs::read(source_of(folder, file)).ok()?);
    snapshot::decode(&bytes).is_ok().then_some(bytes)
}
