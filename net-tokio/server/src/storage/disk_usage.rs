//! How large the volume is that the data is on, for DescribeLogDirs: the node knows its files only.

use verdict_core::wire::Response;

use crate::storage::Files;

/// Puts the sizes into an answer that has a place for them.
pub(crate) fn put_into(files: &dyn Files, response: &mut Response) {
    let Response::DescribeLogDirs(data) = response else { return };
    let Some(volume) = files.volume() else { return };
    // As Java tells file systems that are larger than its numbers.
    let told = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    for dir in data.results.iter_mut().filter(|dir| dir.error_code == 0) {
        dir.total_bytes = told(volume.total_bytes);
        dir.usable_bytes = told(volume.usable_bytes);
    }
}

#[cfg(test)]
mod tests {
    use kacrab_protocol::generated::DescribeLogDirsResponseData;
    use kacrab_protocol::generated::describe_log_dirs_response::DescribeLogDirsResult;

    use super::*;
    use crate::storage::{DataDir, DiskFiles, MemoryDisk};

    fn sizes(files: &dyn Files, error_code: i16) -> (i64, i64) {
        let dir = DescribeLogDirsResult::default().with_error_code(error_code);
        let data = DescribeLogDirsResponseData::default().with_results(vec![dir]);
        let mut response = Response::DescribeLogDirs(data);
        put_into(files, &mut response);
        let Response::DescribeLogDirs(data) = response else { unreachable!("it is what it was") };
        (data.results[0].total_bytes, data.results[0].usable_bytes)
    }

    #[test]
    fn the_volume_of_a_real_directory_has_a_size() {
        let folder = tempfile::tempdir().unwrap();
        let files = DiskFiles::new(DataDir::open(folder.path()).unwrap());
        let (total, usable) = sizes(&files, 0);
        assert!(0 < usable && usable <= total, "{usable} of {total}");
        assert_eq!(sizes(&files, 56), (-1, -1), "of a directory that fails nothing is known");
        assert_eq!(sizes(&MemoryDisk::new().boot(|| 0), 0), (-1, -1));
    }
}
