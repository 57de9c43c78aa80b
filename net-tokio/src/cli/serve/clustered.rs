//! The parts of `verdict serve` that are specific to a clustered broker: it needs an explicit node
//! id, and its data directory is a cache.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use verdict_server::cluster::Plan;
use verdict_server::config::Settings;

use crate::cli::{EXIT_CONFIG, EXIT_DATA_DIR, Failure};

/// Validates the configuration of a clustered broker.
pub(super) fn check(settings: &Settings, is_ephemeral: bool) -> Result<(), Failure> {
    if is_ephemeral {
        let reason = "verdict.bucket cannot be combined with --ephemeral, because data in a bucket is \
             persistent";
        return Err(Failure::new(EXIT_CONFIG, reason));
    }
    if !settings.has_node_id() {
        let reason = "a clustered broker requires a node id: set --node-id or node.id to a number that \
             is unique within the cluster, such as 1, 2 or 3";
        return Err(Failure::new(EXIT_CONFIG, reason));
    }
    // This only validates the configuration and sends no request to the bucket.
    Plan::read(settings).map(drop).map_err(|refusal| Failure::new(EXIT_CONFIG, refusal))
}

/// Returns the cache directory: `--data`, else the configured data directory, else a directory for
/// this bucket and node id under the system's temporary directory.
pub(super) fn cache_dir(
    named: Option<&Path>,
    settings: &Settings,
    bucket: &str,
) -> Result<PathBuf, Failure> {
    if let Some(named) = named {
        return Ok(named.to_owned());
    }
    let of_settings = settings.data_dir().map_err(|error| Failure::new(EXIT_CONFIG, error))?;
    if let Some(named) = of_settings {
        return Ok(named);
    }
    let own = std::env::temp_dir().join(format!("verdict-{}", geteuid().as_raw()));
    own_folder(&own).map_err(|error| {
        let reason = format!(
            "cannot use {} for the cache: {error}; specify another directory with --data",
            own.display()
        );
        Failure::new(EXIT_DATA_DIR, reason)
    })?;
    let letter = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = bucket.chars().map(letter).collect();
    let end = name.len().saturating_sub(NAME_MAX);
    Ok(own.join(format!("{}-{}", name[end..].trim_matches('-'), settings.broker.node_id)))
}

/// The maximum number of trailing characters of the bucket name to use in the cache directory's
/// name. File names are limited to 255 bytes.
const NAME_MAX: usize = 100;

/// Creates a directory that only this user can write to, or verifies an existing one. Its parent
/// may be world-writable.
fn own_folder(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let found = fs::symlink_metadata(path)?;
    if !found.is_dir() || found.uid() != geteuid().as_raw() || found.mode() & 0o022 != 0 {
        return Err(io::Error::other(
            "it is not a directory owned by this user, or it is writable by other users",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: Option<&str>) -> Settings {
        let mut settings = Settings::default();
        settings.set("verdict.bucket", "/tmp").expect("known");
        if let Some(id) = id {
            settings.set("node.id", id).expect("a number");
        }
        settings
    }

    #[test]
    fn clustered_broker_requires_a_node_id() {
        assert!(check(&member(Some("1")), false).is_ok());
        assert!(check(&member(Some("1")), true).is_err(), "--ephemeral conflicts with a bucket");
        let refused = check(&member(None), false).expect_err("the node id is required");
        assert!(refused.message.contains("--node-id"), "{}", refused.message);
    }

    #[test]
    fn each_broker_has_its_own_cache_directory() {
        let of =
            |id| cache_dir(None, &member(Some(id)), "s3://orders/a").expect("a cache directory");
        assert_ne!(of("1"), of("2"));
        assert!(of("1").ends_with("s3---orders-a-1"), "{:?}", of("1"));
        let named = cache_dir(Some(Path::new("/srv/cache")), &member(Some("1")), "b");
        assert_eq!(named.ok(), Some(PathBuf::from("/srv/cache")));
    }

    #[test]
    fn private_directory_is_reused_and_symlink_is_rejected() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let path = root.path().join("own");
        assert!(
            own_folder(&path).is_ok() && own_folder(&path).is_ok(),
            "the directory is created, then reused"
        );
        fs::remove_dir(&path).expect("the directory is empty");
        std::os::unix::fs::symlink(root.path(), &path).expect("the symlink is created");
        assert!(own_folder(&path).is_err(), "a symlink is rejected");
    }
}
