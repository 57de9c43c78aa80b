//! A conditional PUT that is retried until its outcome is known.
//!
//! After any result other than `Done`, the object is read back. This writer's nonce means that the
//! PUT succeeded, and another nonce means that another writer won. If the object is absent, the
//! same bytes are sent again. An object with a wrong checksum is read until two reads agree, because it may be this
//! writer's own.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::Backoff;
use crate::cluster::bad_reads::{Agreement, BadReads, ReadDigest};
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::envelope;
use crate::cluster::chain::envelope::ObjectHeader;
use crate::time::Timestamp;

/// A conditional PUT in progress.
#[derive(Clone, Debug)]
pub(crate) struct ConditionalPut {
    key: String,
    data: Vec<Bytes>,
    nonce: u128,
    verify_by_get: bool,
    bad_reads: BadReads,
    backoff: Backoff,
}

/// The next step of a conditional PUT, or its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PutStep {
    /// Perform this operation immediately.
    Op(BucketOp),
    /// Wait until this time, then call [`ConditionalPut::op`] again.
    RetryAt(Timestamp),
    /// This writer created the object.
    Won,
    /// Another writer created the object, with this content.
    Lost(Bytes),
}

impl ConditionalPut {
    pub(crate) fn new(key: String, header: ObjectHeader, content: Vec<Bytes>) -> Self {
        Self::of_packed(key, header.nonce, envelope::pack(header, content))
    }

    /// Creates the PUT of an object whose envelope has this nonce.
    pub(crate) fn of_packed(key: String, nonce: u128, data: Vec<Bytes>) -> Self {
        Self {
            key,
            data,
            nonce,
            verify_by_get: false,
            bad_reads: BadReads::default(),
            backoff: Backoff::default(),
        }
    }

    /// Returns the whole object.
    pub(crate) fn bytes(&self) -> Bytes {
        crate::batch::join(&self.data)
    }

    /// Returns the operation for the first attempt, or for a retry after a backoff.
    pub(crate) fn op(&self) -> BucketOp {
        let key = self.key.clone();
        if self.verify_by_get {
            BucketOp::Get { key }
        } else {
            BucketOp::Create { key, data: self.data.clone() }
        }
    }

    /// Handles the result of the last operation.
    pub(crate) fn on_result(&mut self, now: Timestamp, result: BucketResult) -> PutStep {
        match (self.verify_by_get, result) {
            (false, Ok(BucketOutcome::Done)) => return PutStep::Won,
            (false, Ok(_)) => {
                self.verify_by_get = true;
                return PutStep::Op(self.op());
            }
            (false, Err(_)) => self.verify_by_get = true,
            (true, Ok(BucketOutcome::Bytes(bytes))) => {
                return match envelope::unpack(&bytes) {
                    Ok((header, _)) if header.nonce == self.nonce => PutStep::Won,
                    Ok(_) => PutStep::Lost(bytes),
                    Err(_) => match self.bad_reads.add(ReadDigest::of(Some(&bytes))) {
                        Agreement::Confirmed => PutStep::Lost(bytes),
                        Agreement::ReadAgain => PutStep::Op(self.op()),
                        Agreement::Unstable => PutStep::RetryAt(self.backoff.next(now)),
                    },
                };
            }
            (true, Ok(_)) => self.verify_by_get = false,
            (true, Err(_)) => {}
        }
        PutStep::RetryAt(self.backoff.next(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;
    use crate::cluster::Incarnation;
    use crate::cluster::bucket::UnknownOutcome;
    use crate::cluster::chain::envelope::BucketObjectKind;

    fn new_put() -> ConditionalPut {
        ConditionalPut::new(
            "a".into(),
            ObjectHeader { kind: BucketObjectKind::Journal, writer: Incarnation(3), nonce: 5 },
            Vec::new(),
        )
    }

    #[test]
    fn put_succeeds_if_existing_object_has_own_nonce() {
        let mut put = new_put();
        let BucketOp::Create { data, .. } = put.op() else { panic!("{put:?}") };
        let next = put.on_result(Timestamp(0), Ok(BucketOutcome::Exists));
        assert_eq!(next, PutStep::Op(BucketOp::Get { key: "a".into() }));
        let found = Ok(BucketOutcome::Bytes(join(&data)));
        assert_eq!(put.on_result(Timestamp(0), found), PutStep::Won);
    }

    #[test]
    fn put_with_unknown_outcome_is_retried_only_if_object_is_absent() {
        let mut put = new_put();
        let first = put.op();
        let PutStep::RetryAt(at) = put.on_result(Timestamp(0), Err(UnknownOutcome)) else {
            panic!("{put:?}")
        };
        assert!(at > Timestamp(0));
        assert_eq!(put.op(), BucketOp::Get { key: "a".into() });
        assert!(matches!(put.on_result(at, Ok(BucketOutcome::Absent)), PutStep::RetryAt(_)));
        assert_eq!(put.op(), first, "the retry must send the same bytes");
        put.on_result(at, Ok(BucketOutcome::Exists));
        let others = Bytes::from_static(b"another's");
        let found = Ok(BucketOutcome::Bytes(others.clone()));
        assert_eq!(put.on_result(at, found.clone()), PutStep::Op(put.op()));
        assert_eq!(put.on_result(at, found), PutStep::Lost(others));
    }

    #[test]
    fn differing_bad_reads_of_the_own_object_do_not_lose_the_put() {
        let mut put = new_put();
        put.on_result(Timestamp(0), Ok(BucketOutcome::Exists));
        for read in 1..=10 {
            let bad = Ok(BucketOutcome::Bytes(put.bytes().slice(read..)));
            match put.on_result(Timestamp(0), bad) {
                PutStep::RetryAt(at) => assert!(read % 5 == 0 && at > Timestamp(0)),
                step => assert_eq!((read % 5 == 0, step), (false, PutStep::Op(put.op()))),
            }
        }
        let good = Ok(BucketOutcome::Bytes(put.bytes()));
        assert_eq!(put.on_result(Timestamp(0), good), PutStep::Won);
    }
}
