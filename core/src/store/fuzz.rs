//! Bodies of the fuzz targets in `core/fuzz/`. They are compiled in every build and run by tests.

use alloc::vec::Vec;

use crate::store::files::checkpoint::CheckpointImage;
use crate::store::files::{
    leader_epochs, parse_dir_name, parse_leader_epochs, parse_partition_metadata,
    partition_metadata,
};
use crate::store::journal::frame::{
    FrameScanResult, FrameScanner, FrameStamp, HEADER_BYTES, encode, encode_header,
};

/// Scans `data` as a journal file, then as the body of a frame with a valid header. A decoded frame
/// must re-encode to the same bytes.
pub fn scan_any_journal(data: &[u8]) {
    let mut scan = FrameScanner::default();
    // Feed the data in chunks, as a file read does.
    for chunk in data.chunks(61) {
        scan.push(chunk.to_vec().into());
        while let FrameScanResult::JournalFrame(_) = scan.next() {}
    }
    let stamp = FrameStamp { generation: 1, sequence: 1, previous: 0 };
    let framed = [&encode_header(stamp, &[data.to_vec().into()])[..], data].concat();
    let mut scan = FrameScanner::default();
    scan.push(framed.clone().into());
    if let FrameScanResult::JournalFrame(frame) = scan.next() {
        let mut reencoded = Vec::new();
        encode(frame.stamp, &frame.entries, &mut reencoded);
        assert_eq!(
            reencoded.concat().len(),
            framed.len(),
            "frame length must be {HEADER_BYTES} bytes plus the body"
        );
        assert_eq!(reencoded.concat(), framed, "frame changed when re-encoded");
    }
}

/// Decodes `data` as a checkpoint, then as the body of a checkpoint with a valid CRC. A decoded
/// checkpoint must survive a round trip.
pub fn read_any_checkpoint(data: &[u8]) {
    let _ = CheckpointImage::decode(data);
    let mut framed = CheckpointImage::default().encode()[..6].to_vec();
    framed.extend_from_slice(&crc32c::crc32c(data).to_be_bytes());
    framed.extend_from_slice(data);
    if let Some(image) = CheckpointImage::decode(&framed) {
        let reencoded = CheckpointImage::decode(&image.encode());
        assert_eq!(reencoded, Some(image), "checkpoint changed when re-encoded");
    }
}

/// Parses `data` as the name of a partition directory and as each of its small text files.
pub fn read_any_folder(data: &[u8]) {
    if let Some(id) = parse_partition_metadata(data) {
        assert_eq!(parse_partition_metadata(partition_metadata(id).as_bytes()), Some(id));
    }
    if let Some(epochs) = parse_leader_epochs(data) {
        let reencoded = parse_leader_epochs(leader_epochs(&epochs).as_bytes());
        assert_eq!(reencoded, Some(epochs), "leader epochs changed when re-encoded");
    }
    if let Some(dir) = core::str::from_utf8(data).ok().and_then(parse_dir_name) {
        assert!(!dir.topic.as_str().is_empty(), "directory name has an empty topic");
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::for_random_inputs;

    #[test]
    fn fuzz_targets_accept_random_inputs() {
        for_random_inputs(4_000, super::scan_any_journal);
        for_random_inputs(4_000, super::read_any_checkpoint);
        for_random_inputs(4_000, super::read_any_folder);
    }
}
