//! The body of the fuzz target for backup manifests. It is compiled in every build and run by a
//! test.

use super::manifest::{Manifest, digest};

/// Decodes `data` as a manifest, then as the body of a manifest with a valid digest.
///
/// # Panics
///
/// Panics if a decoded manifest does not survive a round trip or has a path that leaves its root.
pub fn read_any_manifest(data: &[u8]) {
    let _ = Manifest::decode(data);
    let mut framed = [b"VDBK\0\x01", data].concat();
    framed.extend(digest(&framed).to_be_bytes());
    let Ok(manifest) = Manifest::decode(&framed) else { return };
    for file in &manifest.files {
        let escapes = file.path.starts_with('/') || file.path.split('/').any(|name| name == "..");
        assert!(!escapes, "path leaves the destination: {}", file.path);
    }
    assert_eq!(
        Manifest::decode(&manifest.encode()),
        Ok(manifest),
        "manifest changed when re-encoded"
    );
}
