//! The last epochs of a transactional id, and the producer id that follows them.

use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::{Owner, TIMEOUT_MS, init};
use crate::world::exams::desk::{answer, holds, same};
use crate::world::exams::{Desk, Graded};

/// The last epoch that a producer is given.
const LAST_EPOCH: i16 = i16::MAX - 1;

impl Owner {
    fn resuming(&self) -> k::InitProducerIdRequestData {
        let (producer_id, producer_epoch) = (self.pid, self.epoch);
        let request = init(Some(&self.id), TIMEOUT_MS);
        k::InitProducerIdRequestData { producer_id, producer_epoch, ..request }
    }

    /// Asks for its next epoch, by InitProducerId or by an abort of version 5.
    fn next(&self, desk: &mut Desk<'_>, aborts: bool) -> Graded<(i64, i16)> {
        let (code, next) = if aborts {
            let request = k::EndTxnRequestData {
                transactional_id: super::text(&self.id),
                producer_id: self.pid,
                producer_epoch: self.epoch,
                ..Default::default()
            };
            let told = answer!(desk, 5, EndTxn(request));
            (told.error_code, (told.producer_id, told.producer_epoch))
        } else {
            let told = answer!(desk, 4, InitProducerId(self.resuming()));
            (told.error_code, (told.producer_id, told.producer_epoch))
        };
        same("the next epoch", (self.epoch, aborts, code), (self.epoch, aborts, 0)).map(|()| next)
    }
}

/// Epochs go up one by one into a new producer id, and who has lost an answer is told the same again.
pub(crate) fn life(desk: &mut Desk<'_>) -> Graded {
    let id = desk.name("epochs");
    let mut owner = Owner::new(desk, &id, TIMEOUT_MS)?;
    for (pid, epoch, right) in
        [(-1, 0, 42), (owner.pid, -1, 42), (owner.pid + 1, 0, 90), (owner.pid, 1, 90)]
    {
        let other = Owner { pid, epoch, ..owner.clone() };
        desk.code(4, Request::InitProducerId(other.resuming()), right)?;
    }
    let features = answer!(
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
            same("what follows", next, (owner.pid, owner.epoch + 1))?;
        } else {
            holds("a new producer id follows", next.0 != owner.pid && next.1 == 0)?;
            // Only the records of version 2 say who was before.
            if is_new {
                desk.reopen(10)?;
            }
        }
        // Apache Kafka, too, cannot repeat the InitProducerId that gave out the last epoch.
        if aborts || next.1 < LAST_EPOCH {
            same("what is told again", owner.next(desk, aborts)?, next)?;
        }
        (owner.pid, owner.epoch) = next;
    }
    Ok(())
}
