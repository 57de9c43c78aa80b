//! Reads the file regions of a response into memory, as a driver would when sending it.
//!
//! A zero-copy Fetch response refers to regions of segment files instead of containing the batches.
//! A driver opens those files before the node handles another input, so they are read and validated
//! at that point. The data must be readable but need not be durable.

use bytes::Bytes;
use verdict_core::batch::headers;
use verdict_core::io::FileRun;
use verdict_core::wire::Response;

use crate::disk::SimDisk;
use crate::history::parse_batches;

/// Replaces the file regions of a response with their contents. Returns an error if a region is
/// invalid.
pub(super) fn fill(response: &mut Response, disk: &SimDisk) -> Result<(), String> {
    response
        .read_files(|run| {
            let there = disk.as_read(&run.path, run.position, run.length)?;
            let there = Bytes::copy_from_slice(there);
            is_whole(run, &there).then_some(there)
        })
        .map_err(|FileRun { path, position, length }| {
            format!(
                "response refers to {length} bytes at position {position} of {path} that are \
                 not complete, valid batches"
            )
        })
}

/// Returns whether the bytes have the length of the region and consist of complete batches with
/// valid CRCs.
fn is_whole(run: &FileRun, there: &Bytes) -> bool {
    let sizes = headers(core::slice::from_ref(there)).map(|header| header.size() as u64);
    !there.is_empty()
        && there.len() as u64 == run.length
        && sizes.sum::<u64>() == run.length
        && parse_batches(there.clone()).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::records::{Writer, batch};

    #[test]
    fn file_region_must_contain_complete_valid_batches() {
        let writer = Writer { pid: 1, epoch: 0, sequence: 0, transactional: false };
        let batch = batch(writer, 5, &[1, 2]);
        let two = [&batch[..], &batch[..]].concat();
        let run = |length| FileRun { path: "a/0.log".into(), position: 0, length };
        let whole = |length: usize, there: &[u8]| {
            is_whole(&run(length as u64), &Bytes::copy_from_slice(there))
        };
        assert!(whole(batch.len(), &batch));
        assert!(whole(two.len(), &two));
        let mut damaged = two.clone();
        *damaged.last_mut().expect("the buffer is not empty") ^= 1;
        assert!(!whole(two.len(), &damaged));
        assert!(!whole(two.len(), &batch), "the file is shorter than the region");
        assert!(!whole(two.len() - 1, &two[..two.len() - 1]), "the region ends inside a batch");
        assert!(!whole(two.len() - 1, &two[1..]), "the region starts inside a batch");
        assert!(!whole(0, &[]));
    }
}
