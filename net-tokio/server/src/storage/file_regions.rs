//! Opens the file regions that a Fetch response refers to instead of copying.

use verdict_core::io::{FileOp, FileOutcome, FileRegion};
use verdict_core::wire::{FetchResponse, Response};

use crate::storage::{FileSystem, OpenRegion};

/// The open file regions of a response, in order.
pub(crate) type OpenRegions = Vec<OpenRegion>;

/// Opens the file regions of a response. Must be called before the node receives another input. If
/// any region cannot be opened, the response is cut to fit into `free_bytes` of memory and read instead.
pub(crate) fn open(
    files: &dyn FileSystem,
    response: &mut Response,
    free_bytes: impl FnOnce() -> usize,
) -> Result<OpenRegions, &'static str> {
    let opened: Option<OpenRegions> =
        response.files().iter().map(|(_, region)| files.open(region)).collect();
    if let Some(opened) = opened {
        return Ok(opened);
    }
    if let Response::Fetch(fetch) = response {
        fetch.truncate(FetchResponse::max_bytes_for(free_bytes()).unsigned_abs() as usize);
    }
    let read = response.read_files(|FileRegion { path, position, length }| {
        let length = u32::try_from(*length).ok()?;
        match files.perform(FileOp::Read { path: path.clone(), position: *position, length }) {
            Ok(FileOutcome::Bytes(bytes)) => Some(bytes),
            _ => None,
        }
    });
    read.map(|()| Vec::new()).map_err(|FileRegion { path, position, length }| {
        tracing::error!(
            %path,
            position,
            length,
            "failed to read records from a segment file for a Fetch response"
        );
        "failed to read records from a segment file"
    })
}
