//! Bodies of the fuzz targets in `core/fuzz/`. They are compiled in every build and run by tests.

use alloc::vec::Vec;

use crate::store::files::checkpoint::Image;
use crate::store::files::{
    leader_epochs, parse_folder, parse_leader_epochs, parse_partition_metadata, partition_metadata,
};
use crate::store::journal::frame::{HEADER_BYTES, Scan, Scanned, Stamp, encode, seal};

/// Scans `data` as a journal file, then as the body of a frame with a valid header. A decoded frame
/// must re-encode to the same bytes.
pub fn scan_any_journal(data: &[u8]) {
    let mut scan = Scan::default();
    // Feed the data in chunks, as a file read does.
    for piece in data.chunks(61) {
        scan.push(piece.to_vec().into());
        while let Scanned::Frame(_) = scan.next() {}
    }
    let stamp = Stamp { generation: 1, sequence: 1, previous: 0 };
    let fitting = [&seal(stamp, &[data.to_vec().into()])[..], data].concat();
    let mut scan = Scan::default();
    scan.push(fitting.clone().into());
    if let Scanned::Frame(frame) = scan.next() {
        let mut again = Vec::new();
        encode(frame.stamp, &frame.entries, &mut again);
        assert_eq!(
            again.concat().len(),
            fitting.len(),
            "frame length must be {HEADER_BYTES} bytes plus the body"
        );
        assert_eq!(again.concat(), fitting, "frame changed when re-encoded");
    }
}

/// Decodes `data` as a checkpoint, then as the body of a checkpoint with a valid CRC. A decoded
/// checkpoint must survive a round trip.
pub fn read_any_checkpoint(data: &[u8]) {
    let _ = Image::decode(data);
    let mut fitting = Image::default().encode()[..6].to_vec();
    fitting.extend_from_slice(&crc32c::crc32c(data).to_be_bytes());
    fitting.extend_from_slice(data);
    if let Some(image) = Image::decode(&fitting) {
        let again = Image::decode(&image.encode());
        assert_eq!(again, Some(image), "checkpoint changed when re-encoded");
    }
}

/// Parses `data` as the name of a partition directory and as each of its small text files.
pub fn read_any_folder(data: &[u8]) {
    if let Some(id) = parse_partition_metadata(data) {
        assert_eq!(parse_partition_metadata(partition_metadata(id).as_bytes()), Some(id));
    }
    if let Some(epochs) = parse_leader_epochs(data) {
        let again = parse_leader_epochs(leader_epochs(&epochs).as_bytes());
        assert_eq!(again, Some(epochs), "leader epochs changed when re-encoded");
    }
    if let Some(folder) = core::str::from_utf8(data).ok().and_then(parse_folder) {
        assert!(!folder.topic.as_str().is_empty(), "directory name has an empty topic");
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::noise;

    #[test]
    fn fuzz_targets_accept_random_inputs() {
        noise(4_000, super::scan_any_journal);
        noise(4_000, super::read_any_checkpoint);
        noise(4_000, super::read_any_folder);
    }
}
