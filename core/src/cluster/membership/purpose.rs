//! Tags that identify the purpose of each in-flight bucket operation.

use alloc::string::String;

use crate::cluster::Life;
use crate::cluster::logs::image::Led;
use crate::cluster::logs::reads::BlockId;
use crate::cluster::logs::{rewrite, takeover};

/// The purpose of a bucket operation.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    Nothing,
    Probe,
    Predecessor,
    Seal,
    Metadata,
    Journal(Life, u64),
    Watch(Life),
    /// One attempt of the retried operation with this id.
    Errand(u64),
}

/// The purpose of an operation that is retried until its outcome is known.
#[derive(Clone, Debug)]
pub(super) enum Errand {
    /// A read of a metadata object or bundle at startup.
    Ahead(u64),
    Volume,
    Read(BlockId),
    Sweep(String),
    Takeover(u64, takeover::Part),
    Checkpoint,
    Rewrite(rewrite::Part),
    Garbage,
    Strays(Led),
}

impl Errand {
    /// Returns whether the operation is cancelled when the incarnation that started it ends.
    pub(super) const fn is_of_a_life(&self) -> bool {
        !matches!(self, Self::Ahead(_) | Self::Volume | Self::Read(_) | Self::Sweep(_))
    }
}
