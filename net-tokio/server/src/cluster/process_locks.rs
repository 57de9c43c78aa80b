//! Locks that prove that the previous process of a broker is dead, so that a restart on the same host
//! need not wait for its lease.
//!
//! A broker publishes the names of its locks in the bucket. Each name identifies one object in one
//! running kernel, which releases the lock only when its holder has ended.

use std::ffi::OsStr;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;

use crate::platform::platform;
use crate::storage::FileSystem;

/// The locks of a clustered broker. They must be dropped only after its node.
pub(crate) struct ProcessLocks {
    pub(crate) names: Vec<String>,
    /// Holds the lock on the cache directory, which a restarted container usually keeps.
    _files: Arc<dyn FileSystem>,
    /// An abstract socket, for a restart in the same network namespace with another directory.
    _socket: Option<UnixDatagram>,
}

impl ProcessLocks {
    /// Returns the lock of a broker in a test cluster, which starts a broker only after its predecessor has ended.
    pub(crate) fn in_process(files: &Arc<dyn FileSystem>) -> Self {
        Self { names: vec!["test cluster".to_owned()], _files: Arc::clone(files), _socket: None }
    }

    /// Takes the locks that are available. Without any, a restart is only slower.
    pub(crate) fn acquire(bucket: &str, node_id: i32, files: &Arc<dyn FileSystem>) -> Self {
        let mut locks = Self { names: Vec::new(), _files: Arc::clone(files), _socket: None };
        // Simulated hosts share one kernel.
        if cfg!(madsim) {
            return locks;
        }
        let Some(boot) = platform().boot_id() else { return locks };
        locks.names.extend(files.lock_id().map(|file| format!("{boot}/file/{file}")));
        let bucket = BuildHasherDefault::<DefaultHasher>::new().hash_one(bucket);
        let name = format!("@verdict-{bucket:016x}-{node_id}");
        if let Some(namespace) = platform().network_namespace()
            && let Ok(address) = platform().unix_address(OsStr::new(&name))
            && let Ok(socket) = UnixDatagram::bind_addr(&address)
        {
            locks.names.push(format!("{boot}/net/{namespace}/{name}"));
            locks = Self { _socket: Some(socket), ..locks };
        }
        locks
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::storage::{DataDir, DiskFiles};

    fn acquire(root: &Path, dir: &str) -> ProcessLocks {
        let dir = DataDir::open_cache(&root.join(dir)).unwrap();
        let files: Arc<dyn FileSystem> = Arc::new(DiskFiles::new(dir));
        ProcessLocks::acquire(root.to_str().unwrap(), 1, &files)
    }

    #[test]
    fn two_running_brokers_share_no_lock() {
        let root = tempfile::tempdir().unwrap();
        let first = acquire(root.path(), "a");
        let second = acquire(root.path(), "b");
        assert!(first.names.iter().all(|name| !second.names.contains(name)), "{:?}", first.names);
    }

    #[test]
    fn restart_in_the_same_directory_holds_the_same_lock() {
        if platform().boot_id().is_none() {
            return println!("SKIPPED: this system has no boot id");
        }
        let root = tempfile::tempdir().unwrap();
        let before = acquire(root.path(), "a").names;
        assert_eq!(acquire(root.path(), "a").names[0], before[0]);
    }
}
