//! A conditional PUT that is retried until its outcome is known.
//!
//! After any result other than `Done`, the object is read back. This writer's nonce means that the
//! PUT succeeded, and another nonce means that another writer won. If the object is absent, the
//! same bytes are sent again.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::object::{self, Kind, Stamp};
use crate::cluster::{Life, Pause};
use crate::time::Timestamp;

/// A conditional PUT in progress.
#[derive(Clone, Debug)]
pub(crate) struct Creation {
    key: String,
    data: Vec<Bytes>,
    nonce: u128,
    looks: bool,
    pause: Pause,
}

/// The next step of a conditional PUT, or its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Perform this operation immediately.
    Op(BucketOp),
    /// Wait until this time, then call [`Creation::op`] again.
    Later(Timestamp),
    /// This writer created the object.
    Own,
    /// Another writer created the object, with this content.
    Others(Bytes),
}

impl Creation {
    pub(crate) fn new(
        key: String,
        (kind, writer, nonce): (Kind, Life, u128),
        content: Vec<Bytes>,
    ) -> Self {
        let data = object::pack(Stamp { kind, writer, nonce }, content);
        Self { key, data, nonce, looks: false, pause: Pause::default() }
    }

    /// Returns the operation for the first attempt, or for a retry after a backoff.
    pub(crate) fn op(&self) -> BucketOp {
        let key = self.key.clone();
        if self.looks {
            BucketOp::Get { key }
        } else {
            BucketOp::Create { key, data: self.data.clone() }
        }
    }

    /// Handles the result of the last operation.
    pub(crate) fn answered(&mut self, now: Timestamp, result: BucketResult) -> Next {
        match (self.looks, result) {
            (false, Ok(BucketOutcome::Done)) => return Next::Own,
            (false, Ok(_)) => {
                self.looks = true;
                return Next::Op(self.op());
            }
            (false, Err(_)) => self.looks = true,
            (true, Ok(BucketOutcome::Bytes(bytes))) => {
                let own = object::unpack(&bytes).is_ok_and(|(stamp, _)| stamp.nonce == self.nonce);
                return if own { Next::Own } else { Next::Others(bytes) };
            }
            (true, Ok(_)) => self.looks = false,
            (true, Err(_)) => {}
        }
        Next::Later(self.pause.next(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;
    use crate::cluster::bucket::BucketSilent;

    fn creation() -> Creation {
        Creation::new("a".into(), (Kind::Journal, Life(3), 5), Vec::new())
    }

    #[test]
    fn put_succeeds_if_existing_object_has_own_nonce() {
        let mut creation = creation();
        let BucketOp::Create { data, .. } = creation.op() else { panic!("{creation:?}") };
        let next = creation.answered(Timestamp(0), Ok(BucketOutcome::Exists));
        assert_eq!(next, Next::Op(BucketOp::Get { key: "a".into() }));
        let found = Ok(BucketOutcome::Bytes(join(&data)));
        assert_eq!(creation.answered(Timestamp(0), found), Next::Own);
    }

    #[test]
    fn put_with_unknown_outcome_is_retried_only_if_object_is_absent() {
        let mut creation = creation();
        let first = creation.op();
        let Next::Later(at) = creation.answered(Timestamp(0), Err(BucketSilent)) else {
            panic!("{creation:?}")
        };
        assert!(at > Timestamp(0));
        assert_eq!(creation.op(), BucketOp::Get { key: "a".into() });
        assert!(matches!(creation.answered(at, Ok(BucketOutcome::Absent)), Next::Later(_)));
        assert_eq!(creation.op(), first, "the retry must send the same bytes");
        creation.answered(at, Ok(BucketOutcome::Exists));
        let others = Bytes::from_static(b"another's");
        let found = Ok(BucketOutcome::Bytes(others.clone()));
        assert_eq!(creation.answered(at, found), Next::Others(others));
    }
}
