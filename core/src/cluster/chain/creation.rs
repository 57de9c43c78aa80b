//! Creating an object, whatever the bucket says of it.
//!
//! After any other answer than "done" the object is read: our nonce says that it is ours, another's
//! that somebody was faster, and when it is absent the same bytes go again.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::object::{self, Kind, Stamp};
use crate::cluster::{Life, Pause};
use crate::time::Timestamp;

/// An object that is being created.
#[derive(Clone, Debug)]
pub(crate) struct Creation {
    key: String,
    data: Vec<Bytes>,
    nonce: u128,
    looks: bool,
    pause: Pause,
}

/// What follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// This operation.
    Op(BucketOp),
    /// Nothing before this time, then [`Creation::op`] again.
    Later(Timestamp),
    /// It is there, and ours.
    Own,
    /// Another's is there.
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

    /// The operation to begin with, or to go on with after a pause.
    pub(crate) fn op(&self) -> BucketOp {
        let key = self.key.clone();
        if self.looks {
            BucketOp::Get { key }
        } else {
            BucketOp::Create { key, data: self.data.clone() }
        }
    }

    /// Takes the answer to the last operation.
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
    fn an_own_success_that_looks_like_a_loss_is_a_success() {
        let mut creation = creation();
        let BucketOp::Create { data, .. } = creation.op() else { panic!("{creation:?}") };
        let next = creation.answered(Timestamp(0), Ok(BucketOutcome::Exists));
        assert_eq!(next, Next::Op(BucketOp::Get { key: "a".into() }));
        let found = Ok(BucketOutcome::Bytes(join(&data)));
        assert_eq!(creation.answered(Timestamp(0), found), Next::Own);
    }

    #[test]
    fn after_silence_the_object_is_read_and_created_again_only_when_it_is_absent() {
        let mut creation = creation();
        let first = creation.op();
        let Next::Later(at) = creation.answered(Timestamp(0), Err(BucketSilent)) else {
            panic!("{creation:?}")
        };
        assert!(at > Timestamp(0));
        assert_eq!(creation.op(), BucketOp::Get { key: "a".into() });
        assert!(matches!(creation.answered(at, Ok(BucketOutcome::Absent)), Next::Later(_)));
        assert_eq!(creation.op(), first, "the same bytes");
        creation.answered(at, Ok(BucketOutcome::Exists));
        let others = Bytes::from_static(b"another's");
        let found = Ok(BucketOutcome::Bytes(others.clone()));
        assert_eq!(creation.answered(at, found), Next::Others(others));
    }
}
