//! Marks a bucket whose data has moved, so that a broker with the old configuration does not start a second history.

use verdict_core::cluster::migration::{RetirementError, retire};
use verdict_core::cluster::{BucketOp, RETIRED_KEY};
use verdict_transport::entropy::entropy;

use super::{BucketRole, MigrationError, RetryingBucket};

/// Sets whether a bucket is retired, so that no broker joins it. All must have left first.
pub fn set_retired(bucket: &str, is_retired: bool) -> Result<(), MigrationError> {
    let client = RetryingBucket::open(bucket, BucketRole::Cluster)?;
    if !is_retired {
        return client.perform(&BucketOp::Delete { key: RETIRED_KEY.to_owned() }).map(drop);
    }
    let random = entropy().map_err(|error| client.error(error))?;
    let perform = &mut |op| client.perform(&op).map_err(|error| error.to_string());
    retire(perform, random).map_err(|error| match error {
        RetirementError::Bucket(reason) => MigrationError::Bucket(reason),
        RetirementError::Cluster(error) => error.into(),
        other => client.error(other),
    })
}
