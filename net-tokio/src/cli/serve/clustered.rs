//! What `verdict serve` does differently for a broker that is one of several over a bucket: it has to be
//! told which one it is, and its data directory is a cache.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use verdict_server::cluster::Plan;
use verdict_server::config::Settings;

use crate::cli::{EXIT_CONFIG, EXIT_DATA_DIR, Failure};

/// Refuses settings that a member cannot have.
pub(super) fn check(settings: &Settings, is_ephemeral: bool) -> Result<(), Failure> {
    if is_ephemeral {
        let reason = "verdict.bucket: a bucket keeps everything, and --ephemeral nothing";
        return Err(Failure::new(EXIT_CONFIG, reason));
    }
    if !settings.has_node_id() {
        let reason = "which of the brokers over this bucket is this one? Say --node-id 1, and 2, 3 \
                      and so on for the others";
        return Err(Failure::new(EXIT_CONFIG, reason));
    }
    // Asks nothing of the bucket yet.
    Plan::read(settings).map(drop).map_err(|refusal| Failure::new(EXIT_CONFIG, refusal))
}

/// The cache of a member: what is named, or a folder of its own among the system's temporary files.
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
        let reason = format!("{}: {error}; name another folder by --data", own.display());
        Failure::new(EXIT_DATA_DIR, reason)
    })?;
    let letter = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = bucket.chars().map(letter).collect();
    let end = name.len().saturating_sub(NAME_MAX);
    Ok(own.join(format!("{}-{}", name[end..].trim_matches('-'), settings.broker.node_id)))
}

/// Letters of a bucket's name that are in that of the cache, from its end: a file's name has 255.
const NAME_MAX: usize = 100;

/// Makes a folder that nobody else can write; others may write beside it.
fn own_folder(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let found = fs::symlink_metadata(path)?;
    if !found.is_dir() || found.uid() != geteuid().as_raw() || found.mode() & 0o022 != 0 {
        return Err(io::Error::other("it belongs to somebody else, or others may write to it"));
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
    fn a_member_has_to_be_told_which_one_it_is() {
        assert!(check(&member(Some("1")), false).is_ok());
        assert!(check(&member(Some("1")), true).is_err(), "nothing and everything");
        let refused = check(&member(None), false).expect_err("all would be the same one");
        assert!(refused.message.contains("--node-id"), "{}", refused.message);
    }

    #[test]
    fn members_on_one_machine_have_a_cache_each() {
        let of = |id| cache_dir(None, &member(Some(id)), "s3://orders/a").expect("a folder");
        assert_ne!(of("1"), of("2"));
        assert!(of("1").ends_with("s3---orders-a-1"), "{:?}", of("1"));
        let named = cache_dir(Some(Path::new("/srv/cache")), &member(Some("1")), "b");
        assert_eq!(named.ok(), Some(PathBuf::from("/srv/cache")));
    }

    #[test]
    fn a_folder_that_others_can_write_is_no_place_for_a_cache() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let path = root.path().join("own");
        assert!(own_folder(&path).is_ok() && own_folder(&path).is_ok(), "made, then found");
        fs::remove_dir(&path).expect("it is empty");
        std::os::unix::fs::symlink(root.path(), &path).expect("a link");
        assert!(own_folder(&path).is_err(), "it leads elsewhere");
    }
}
