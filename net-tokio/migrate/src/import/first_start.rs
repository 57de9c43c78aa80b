//! Pauses retention on a migrated or restored directory, whose broker may have a shorter one than its source had.

use std::path::Path;
use std::{fs, io};

use super::error::ImportFailure;
use super::output_files::write_synced;

/// Is empty until the first start, and then has the time at which the pause ends.
const MARKER: &str = "verdict-retention-paused";
/// Exists beside the marker once the cluster stores the pause. Release 0.3.0 did not upload it.
const UPLOADED: &str = "verdict-retention-pause-uploaded";
const PAUSE_MS: i64 = 24 * 3_600_000;

/// The notice that a command prints for a directory that it has created.
pub const FIRST_START_NOTICE: &str = "retention deletes old records from 24 hours after the first start; until then, the broker logs what it would delete";

pub(super) fn request_pause(root: &Path) -> Result<(), ImportFailure> {
    write_synced(&root.join(MARKER), b"")
}

pub(crate) fn mark_pause_uploaded(root: &Path) -> Result<(), ImportFailure> {
    if root.join(MARKER).exists() { write_synced(&root.join(UPLOADED), b"") } else { Ok(()) }
}

/// Returns whether the cluster to which a directory was converted has taken over its pause.
#[doc(hidden)]
#[must_use]
pub fn is_pause_uploaded(root: &Path) -> bool {
    root.join(UPLOADED).exists()
}

/// Returns the rest of a directory's pause in ms, if it has one. The first call starts it.
pub fn retention_pause_ms(root: &Path, now_ms: i64) -> Result<Option<i64>, ImportFailure> {
    let path = root.join(MARKER);
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text.map_err(ImportFailure::io(&path))?,
    };
    let Ok(end_ms) = text.parse::<i64>() else {
        write_synced(&path, (now_ms + PAUSE_MS).to_string().as_bytes())?;
        return Ok(Some(PAUSE_MS));
    };
    if end_ms <= now_ms {
        fs::remove_file(&path).map_err(ImportFailure::io(&path))?;
    }
    Ok((end_ms > now_ms).then(|| (end_ms - now_ms).min(PAUSE_MS)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_counts_from_the_first_start_across_restarts() {
        let dir = tempfile::tempdir().unwrap();
        request_pause(dir.path()).unwrap();
        let left = [7, PAUSE_MS, PAUSE_MS + 7, 0]
            .map(|now_ms| retention_pause_ms(dir.path(), now_ms).unwrap());
        assert_eq!(left, [Some(PAUSE_MS), Some(7), None, None]);
    }
}
