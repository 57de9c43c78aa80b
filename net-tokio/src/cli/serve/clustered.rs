//! The parts of `verdict serve` that are specific to a clustered broker: it needs an explicit node
//! id, and its data directory is a cache, apart from the evidence of what PostgreSQL has acknowledged.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use verdict_server::cluster::{BucketAddress, ClusterIoConfig};
use verdict_server::config::ServerConfig;

use crate::cli::{CliError, EXIT_CONFIG, EXIT_DATA_DIR};

/// Validates the configuration of a clustered broker.
pub(super) fn check(config: &ServerConfig, is_ephemeral: bool) -> Result<(), CliError> {
    if is_ephemeral {
        let reason = "verdict.bucket cannot be combined with --ephemeral, because data in a bucket is \
             persistent";
        return Err(CliError::new(EXIT_CONFIG, reason));
    }
    if !config.has_node_id() {
        let reason = "a clustered broker requires a node id: set --node-id or node.id to a number that \
             is unique within the cluster, such as 1, 2 or 3";
        return Err(CliError::new(EXIT_CONFIG, reason));
    }
    // This only validates the configuration and sends no request to the bucket.
    ClusterIoConfig::read(config).map(drop).map_err(|error| CliError::new(EXIT_CONFIG, error))
}

/// Returns the cache directory: `--data`, else the configured data directory, else a directory for
/// this bucket and node id under the system's temporary directory.
pub(super) fn cache_dir(
    named: Option<&Path>,
    config: &ServerConfig,
    bucket: &str,
) -> Result<PathBuf, CliError> {
    if let Some(named) = named {
        return Ok(named.to_owned());
    }
    let configured = config.data_dir().map_err(|error| CliError::new(EXIT_CONFIG, error))?;
    if let Some(named) = configured {
        return Ok(named);
    }
    // The evidence for a journal bucket is also in the main bucket. That for the main bucket is only here.
    if BucketAddress::parse(bucket).is_ok_and(|address| address.is_database()) {
        let reason = "a broker whose bucket is PostgreSQL requires a data directory: set --data or log.dirs \
             to one that survives a restart of the machine or the container. The broker records there what the \
             database has acknowledged, and could otherwise not notice that the database has lost writes";
        return Err(CliError::new(EXIT_CONFIG, reason));
    }
    let user_dir = std::env::temp_dir().join(format!("verdict-{}", geteuid().as_raw()));
    create_private_dir(&user_dir).map_err(|error| {
        let reason = format!(
            "cannot use {} for the cache: {error}; specify another directory with --data",
            user_dir.display()
        );
        CliError::new(EXIT_DATA_DIR, reason)
    })?;
    let sanitize = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = BucketAddress::name_of(bucket).chars().map(sanitize).collect();
    let end = name.len().saturating_sub(NAME_MAX);
    Ok(user_dir.join(format!("{}-{}", name[end..].trim_matches('-'), config.broker.node_id)))
}

/// The maximum number of trailing characters of the bucket name to use in the cache directory's
/// name. File names are limited to 255 bytes.
const NAME_MAX: usize = 100;

/// Creates a directory that only this user can write to, or verifies an existing one. Its parent
/// may be world-writable.
fn create_private_dir(path: &Path) -> io::Result<()> {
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

    fn clustered_config(id: Option<&str>) -> ServerConfig {
        let mut config = ServerConfig::default();
        config.set("verdict.bucket", "/tmp").expect("known");
        if let Some(id) = id {
            config.set("node.id", id).expect("a number");
        }
        config
    }

    #[test]
    fn clustered_broker_requires_a_node_id() {
        assert!(check(&clustered_config(Some("1")), false).is_ok());
        assert!(
            check(&clustered_config(Some("1")), true).is_err(),
            "--ephemeral conflicts with a bucket"
        );
        let error = check(&clustered_config(None), false).expect_err("the node id is required");
        assert!(error.message.contains("--node-id"), "{}", error.message);
    }

    #[test]
    fn each_broker_has_its_own_cache_directory() {
        let cache_for = |id| {
            cache_dir(None, &clustered_config(Some(id)), "s3://orders/a")
                .expect("a cache directory")
        };
        assert_ne!(cache_for("1"), cache_for("2"));
        assert!(cache_for("1").ends_with("s3---orders-a-1"), "{:?}", cache_for("1"));
        let named = cache_dir(Some(Path::new("/srv/cache")), &clustered_config(Some("1")), "b");
        assert_eq!(named.ok(), Some(PathBuf::from("/srv/cache")));
    }

    #[test]
    fn private_directory_is_reused_and_symlink_is_rejected() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let path = root.path().join("own");
        assert!(
            create_private_dir(&path).is_ok() && create_private_dir(&path).is_ok(),
            "the directory is created, then reused"
        );
        fs::remove_dir(&path).expect("the directory is empty");
        std::os::unix::fs::symlink(root.path(), &path).expect("the symlink is created");
        assert!(create_private_dir(&path).is_err(), "a symlink is rejected");
    }
}
