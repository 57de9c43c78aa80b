//! Offline migration of a standalone broker's logs into a bucket, and of a bucket's logs back out.
//! No broker may be serving the data during a migration.

mod arrival;
mod departure;

pub use self::arrival::{BucketUpload, UploadingLog, founded_by, founding_key};
pub use self::departure::{BucketDownload, BucketDownloadError, DownloadableLog};
