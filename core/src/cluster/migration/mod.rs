//! Offline migration of a standalone broker's logs into a bucket, and of a bucket's logs back out.
//! No broker may be serving the data during a migration.

mod download;
mod retire;
mod upload;

pub use self::download::{BucketDownload, BucketDownloadError, DownloadableLog};
#[doc(hidden)]
pub use self::retire::{RetirementError, retire};
pub use self::upload::{BucketUpload, UploadingLog, founded_by, founding_key};
