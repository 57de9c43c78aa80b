//! Reads the file regions of a response into memory, as a driver would when sending it.
//!
//! A zero-copy Fetch response refers to regions of segment files instead of containing the batches.
//! A driver opens those files before the node handles another input, so they are read and validated
//! at that point. The data must be readable but need not be durable.

use bytes::Bytes;
use verdict_core::batch::headers;
use verdict_core::io::FileRegion;
use verdict_core::wire::Response;

use crate::env::disk::SimDisk;

/// Replaces the file regions of a response with their contents. Returns an error if a region is
/// invalid.
pub(crate) fn read_regions(response: &mut Response, disk: &SimDisk) -> Result<(), String> {
    response
        .read_files(|region| {
            let contents = disk.as_read(&region.path, region.position, region.length)?;
            let contents = Bytes::copy_from_slice(contents);
            is_valid_region(region, &contents).then_some(contents)
        })
        .map_err(|FileRegion { path, position, length }| {
            format!(
                "response refers to {length} bytes at position {position} of {path} that are \
                 not complete, valid batches"
            )
        })
}

/// Returns whether the bytes have the length of the region and consist of complete batches with
/// valid CRCs.
fn is_valid_region(region: &FileRegion, contents: &Bytes) -> bool {
    let mut rest = &contents[..];
    for header in headers(core::slice::from_ref(contents)) {
        match rest.split_off(..header.size()) {
            // The CRC covers the batch from its attributes on.
            Some(batch) if crc32c::crc32c(&batch[21..]).to_be_bytes() == batch[17..21] => {}
            _ => return false,
        }
    }
    !contents.is_empty() && contents.len() as u64 == region.length && rest.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::client::records::{BatchProducer, batch};

    #[test]
    fn file_region_must_contain_complete_valid_batches() {
        let writer = BatchProducer { pid: 1, epoch: 0, sequence: 0, transactional: false };
        let batch = batch(writer, 5, &[1, 2]);
        let two = [&batch[..], &batch[..]].concat();
        let region = |length| FileRegion { path: "a/0.log".into(), position: 0, length };
        let is_valid = |length: usize, contents: &[u8]| {
            is_valid_region(&region(length as u64), &Bytes::copy_from_slice(contents))
        };
        assert!(is_valid(batch.len(), &batch));
        assert!(is_valid(two.len(), &two));
        let mut damaged = two.clone();
        *damaged.last_mut().expect("the buffer is not empty") ^= 1;
        assert!(!is_valid(two.len(), &damaged));
        assert!(!is_valid(two.len(), &batch), "the file is shorter than the region");
        assert!(!is_valid(two.len() - 1, &two[..two.len() - 1]), "the region ends inside a batch");
        assert!(!is_valid(two.len() - 1, &two[1..]), "the region starts inside a batch");
        assert!(!is_valid(0, &[]));
    }
}
