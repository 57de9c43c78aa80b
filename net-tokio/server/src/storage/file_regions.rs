//! Opens the file regions that a Fetch response refers to instead of copying.

use verdict_core::io::{FileOp, FileOutcome, FileRun};
use verdict_core::wire::Response;

use crate::storage::{Files, OpenRun};

/// What an answer left in files, in its order.
pub(crate) type Opened = Vec<OpenRun>;

/// Opens the files in which an answer left bytes. To be called before the node is given anything
/// else. When one of them cannot be opened, what is in all of them is read into the answer.
pub(crate) fn open(files: &dyn Files, response: &mut Response) -> Result<Opened, &'static str> {
    let opened: Option<Opened> = response.files().iter().map(|(_, run)| files.open(run)).collect();
    if let Some(opened) = opened {
        return Ok(opened);
    }
    let read = response.read_files(|FileRun { path, position, length }| {
        let length = u32::try_from(*length).ok()?;
        match files.perform(FileOp::Read { path: path.clone(), position: *position, length }) {
            Ok(FileOutcome::Bytes(bytes)) => Some(bytes),
            _ => None,
        }
    });
    read.map(|()| Vec::new()).map_err(|FileRun { path, position, length }| {
        tracing::error!(%path, position, length, "a segment does not hold what it should");
        "records cannot be read"
    })
}
