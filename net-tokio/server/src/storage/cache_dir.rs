//! A data directory for what may be lost: each start empties it. The lock file says that it is one, so
//! that nothing else is ever emptied.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::disk::LOCK_FILE;

/// What the lock file says.
const MARK: &[u8] = b"emptied at each start by a member of a cluster\n";

/// In the directory of a broker whose records have moved into a bucket.
pub const MOVED: &str = "verdict-moved";

/// Whether a directory was taken as one.
pub fn is_one(root: &Path) -> bool {
    fs::read(root.join(LOCK_FILE)).is_ok_and(|text| text == MARK)
}

/// Whether it was, or there is nothing in it to be lost.
pub(super) fn may_be_emptied(root: &Path) -> io::Result<bool> {
    Ok(is_one(root) || others(root)?.is_empty())
}

/// Marks it, and empties it.
pub(super) fn begin(root: &Path, lock: &File) -> io::Result<()> {
    lock.set_len(0)?;
    lock.write_all_at(MARK, 0)?;
    for entry in others(root)? {
        // A link is removed, and not what it leads to.
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// What is in it beside the lock file.
fn others(root: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let entries = match fs::read_dir(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let is_other = |entry: &io::Result<fs::DirEntry>| !matches!(entry, Ok(one) if one.file_name() == LOCK_FILE);
    entries.filter(is_other).collect()
}

#[cfg(test)]
mod tests {
    use super::super::DataDir;
    use super::*;

    #[test]
    fn only_what_was_taken_for_a_cache_is_ever_emptied() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let [cache, data] = ["cache", "data"].map(|name| root.path().join(name));
        for _ in 0..2 {
            let dir = DataDir::open_cache(&cache).expect("new, or taken before");
            assert!(others(&cache).expect("readable").is_empty());
            fs::create_dir(cache.join("orders-0")).expect("created");
            fs::write(cache.join("orders-0/0.log"), "x").expect("written");
            assert!(DataDir::open_cache(&cache).is_err(), "somebody uses it");
            assert!(cache.join("orders-0/0.log").exists());
            drop(dir);
        }
        let refused = DataDir::examine(&cache).expect_err("a broker that is alone would lose it");
        assert!(refused.to_string().contains("its bucket"), "{refused}");
        drop(DataDir::open(&data).expect("new"));
        fs::write(data.join("precious"), "x").expect("written");
        let refused = DataDir::open_cache(&data).expect_err("it holds something");
        assert!(refused.to_string().contains("holds something"), "{refused}");
        assert!(data.join("precious").exists());
    }
}
