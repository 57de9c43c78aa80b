//! What the operations on the bucket that are under way are for.

use alloc::string::String;

use crate::cluster::Life;
use crate::cluster::logs::image::Led;
use crate::cluster::logs::reads::BlockId;
use crate::cluster::logs::{rewrite, takeover};

/// What an operation is for.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    Nothing,
    Probe,
    Predecessor,
    Seal,
    Metadata,
    Journal(Life, u64),
    Watch(Life),
    /// One try of the errand with this number.
    Errand(u64),
}

/// What an operation is for that is tried until it ends.
#[derive(Clone, Debug)]
pub(super) enum Errand {
    /// An object or a volume of the metadata, at a start.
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
    /// Whether it ends with the life that began it.
    pub(super) const fn is_of_a_life(&self) -> bool {
        !matches!(self, Self::Ahead(_) | Self::Volume | Self::Read(_) | Self::Sweep(_))
    }
}
