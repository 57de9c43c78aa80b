//! Files of the data directory by name, and stretches of them.

use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;

use crate::types::Offset;

/// A file's path below the data directory, parts separated by `/`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FilePath(Arc<str>);

impl FilePath {
    /// The path as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The folder the file is in; "" for one at the top.
    #[must_use]
    pub fn parent(&self) -> &str {
        self.0.rsplit_once('/').map_or("", |(folder, _)| folder)
    }

    /// Whether this folder is the one the file is in; "" for the top.
    #[must_use]
    pub fn is_in(&self, folder: &str) -> bool {
        let within = match folder {
            "" => Some(&*self.0),
            _ => self.0.strip_prefix(folder).and_then(|rest| rest.strip_prefix('/')),
        };
        within.is_some_and(|name| !name.as_bytes().contains(&b'/'))
    }

    /// The file's name in its folder.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.rsplit_once('/').map_or(&self.0, |(_, name)| name)
    }
}

/// Ordered as its text is, so that a map of paths can be asked with text.
impl core::borrow::Borrow<str> for FilePath {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl From<&str> for FilePath {
    fn from(path: &str) -> Self {
        Self(Arc::from(path))
    }
}

impl From<String> for FilePath {
    fn from(path: String) -> Self {
        Self(Arc::from(path))
    }
}

impl fmt::Display for FilePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for FilePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Bytes of a file that belong to an answer and were left there.
///
/// They are there when the answer leaves the node, until the node is given its next input; and for
/// as long as whoever opened the file by then keeps it open.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FileRun {
    /// The file.
    pub path: FilePath,
    /// Where they begin in it.
    pub position: u64,
    /// How many they are.
    pub length: u64,
}

/// A file of whole batches.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Elsewhere {
    /// No record in it is below.
    pub base: Offset,
    /// The offset behind its last batch.
    pub end: Offset,
    /// How many bytes of it are batches.
    pub bytes: u64,
    /// Largest record timestamp in ms, -1 when there is none.
    pub max_timestamp: i64,
    /// Last offset of the first batch that has it.
    pub max_timestamp_offset: Offset,
    /// What a read of the data directory is told to read.
    pub path: FilePath,
}
