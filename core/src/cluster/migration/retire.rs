//! Retires a bucket whose data has moved, so that a broker with the old configuration does not start a
//! second history.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::chain::envelope::{self, BucketObjectKind, ObjectHeader};
use crate::cluster::chain::evidence;
use crate::cluster::migration::BucketDownloadError;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, create_object, keys};

/// The reason why a bucket was not retired.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RetirementError {
    /// An operation has failed.
    #[error("{0}")]
    Bucket(String),
    /// The bucket has no readable metadata, or brokers have not left.
    #[error(transparent)]
    Cluster(#[from] BucketDownloadError),
    /// The marker exists, but a broker may not have seen it.
    #[error("the bucket is retired, but a broker has joined meanwhile; stop that broker")]
    JoinedMeanwhile,
}

/// Creates the marker, and then an empty metadata object. That takes the place of the `Join` entry of
/// any broker that has read the marker earlier, and makes it read the marker again.
///
/// # Errors
/// Returns the errors of `perform`, and fails unless all brokers have left.
pub fn retire(
    perform: &mut dyn FnMut(BucketOp) -> Result<BucketOutcome, String>,
    random: u128,
) -> Result<(), RetirementError> {
    let (state, _) =
        super::download::read_stopped(&mut |op| perform(op).map_err(RetirementError::Bucket))?;
    let text = Bytes::from_static(b"The data of this cluster has moved.\n");
    let marker = BucketOp::Create { key: keys::RETIRED_KEY.into(), data: Vec::from([text]) };
    create_object(perform, &marker).map_err(RetirementError::Bucket)?;
    let nonce = evidence::with_number(random, state.next());
    let header = ObjectHeader { kind: BucketObjectKind::Metadata, writer: Incarnation(0), nonce };
    let data = envelope::pack(header, Vec::new());
    for key in [keys::metadata(state.next()), keys::metadata_copy(state.next())] {
        let put = BucketOp::Create { key, data: data.clone() };
        if !create_object(perform, &put).map_err(RetirementError::Bucket)? {
            return Err(RetirementError::JoinedMeanwhile);
        }
    }
    Ok(())
}
