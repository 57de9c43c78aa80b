//! Adds the size of the data volume to DescribeLogDirs responses. The node knows only the sizes of
//! its own files.

use verdict_core::wire::Response;

use crate::storage::FileSystem;

/// Sets the total and usable bytes in a DescribeLogDirs response. Other responses are unchanged.
pub(crate) fn fill_in(files: &dyn FileSystem, response: &mut Response) {
    let Response::DescribeLogDirs(data) = response else { return };
    let Some(volume) = files.volume() else { return };
    // Saturate, as Apache Kafka does for file systems whose size overflows a Java `long`.
    let saturate = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    for dir in data.results.iter_mut().filter(|dir| dir.error_code == 0) {
        dir.total_bytes = saturate(volume.total_bytes);
        dir.usable_bytes = saturate(volume.usable_bytes);
    }
}

#[cfg(test)]
mod tests {
    use kacrab_protocol::generated::DescribeLogDirsResponseData;
    use kacrab_protocol::generated::describe_log_dirs_response::DescribeLogDirsResult;

    use super::*;
    use crate::storage::{DataDir, DiskFiles, MemoryDisk};

    fn sizes(files: &dyn FileSystem, error_code: i16) -> (i64, i64) {
        let dir = DescribeLogDirsResult::default().with_error_code(error_code);
        let data = DescribeLogDirsResponseData::default().with_results(vec![dir]);
        let mut response = Response::DescribeLogDirs(data);
        fill_in(files, &mut response);
        let Response::DescribeLogDirs(data) = response else {
            unreachable!("the response type does not change")
        };
        (data.results[0].total_bytes, data.results[0].usable_bytes)
    }

    #[test]
    fn describe_log_dirs_reports_the_volume_size() {
        let dir = tempfile::tempdir().unwrap();
        let files = DiskFiles::new(DataDir::open(dir.path()).unwrap());
        let (total, usable) = sizes(&files, 0);
        assert!(0 < usable && usable <= total, "{usable} of {total}");
        assert_eq!(sizes(&files, 56), (-1, -1), "a failed directory has no sizes");
        assert_eq!(sizes(&MemoryDisk::new().boot(|| 0), 0), (-1, -1));
    }
}
