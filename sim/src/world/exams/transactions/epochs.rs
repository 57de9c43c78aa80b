//! Producer epoch exhaustion: the last epochs of a transactional id, and the producer id that
//! replaces them.

use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::{Owner, TIMEOUT_MS, init};
use crate::world::exams::desk::{holds, request, same};
use crate::world::exams::{Desk, Graded};

/// The highest epoch that is given to a producer.
const LAST_EPOCH: i16 = i16::MAX - 1;

impl Owner {
    fn resuming(&self) -> k::InitProducerIdRequestData {
        let (producer_id, producer_epoch) = (self.pid, self.epoch);
        let request = init(Some(&self.id), TIMEOUT_MS);
        k::InitProducerIdRequestData { producer_id, producer_epoch, ..request }
    }

    /// Bumps the epoch with InitProducerId, or by aborting with EndTxn v5. Returns the new producer
    /// id and epoch.
    fn next(&self, desk: &mut Desk<'_>, aborts: bool) -> Graded<(i64, i16)> {
        let (code, next) = if aborts {
            let request = k::EndTxnRequestData {
                transactional_id: super::text(&self.id),
                producer_id: self.pid,
                producer_epoch: self.epoch,
                ..Default::default()
            };
            let told = request!(desk, 5, EndTxn(request));
            (told.error_code, (told.producer_id, told.producer_epoch))
        } else {
            let told = request!(desk, 4, InitProducerId(self.resuming()));
            (told.error_code, (told.producer_id, told.producer_epoch))
        };
        same(
            "epoch, abort flag and error code of an epoch bump",
            (self.epoch, aborts, code),
            (self.epoch, aborts, 0),
        )
        .map(|()| next)
    }
}

/// Checks that epochs increase by one until a new producer id is allocated, and that a retry gets
/// the same response.
pub(crate) fn life(desk: &mut Desk<'_>) -> Graded {
    let id = desk.name("epochs");
    let mut owner = Owner::new(desk, &id, TIMEOUT_MS)?;
    for (pid, epoch, right) in
        [(-1, 0, 42), (owner.pid, -1, 42), (owner.pid + 1, 0, 90), (owner.pid, 1, 90)]
    {
        let other = Owner { pid, epoch, ..owner.clone() };
        desk.code(4, Request::InitProducerId(other.resuming()), right)?;
    }
    let features = request!(
        desk,
        3,
        ApiVersions(verdict_core::wire::ApiVersionsRequest {
            node_id: -1,
            client_software_name: super::text("exam"),
            client_software_version: super::text("1"),
            ..Default::default()
        })
    );
    let mut features = features.finalized_features.iter();
    let is_new =
        features.any(|it| it.name.as_str() == "transaction.version" && it.max_version_level == 2);
    desk.age_epochs()?;
    owner.epoch = owner.described(desk)?.producer_epoch;
    while owner.epoch > 0 {
        let aborts = is_new && desk.pick(2) == 1;
        let next = owner.next(desk, aborts)?;
        if owner.epoch < LAST_EPOCH {
            same("producer id and epoch after a bump", next, (owner.pid, owner.epoch + 1))?;
        } else {
            holds(
                "an exhausted epoch must be followed by a new producer id with epoch 0",
                next.0 != owner.pid && next.1 == 0,
            )?;
            // Only transaction version 2 persists the previous producer id.
            if is_new {
                desk.reopen(10)?;
            }
        }
        // Apache Kafka also cannot handle a retry of the InitProducerId that returned the last
        // epoch.
        if aborts || next.1 < LAST_EPOCH {
            same("response to a retried epoch bump", owner.next(desk, aborts)?, next)?;
        }
        (owner.pid, owner.epoch) = next;
    }
    Ok(())
}
