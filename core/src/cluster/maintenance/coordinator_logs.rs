//! Reads what remains of the logs of `__transaction_state`.

use super::access::{BucketAccess, MaintenanceError};
use super::inspection::Inspection;
use super::pieces::LogPieces;
use super::salvage::Salvage;
use crate::txn::history::TxnHistory;
use crate::types::TRANSACTION_STATE_TOPIC;

pub(super) fn read_history(
    bucket: &mut BucketAccess<'_, '_>,
    inspection: &Inspection,
    salvage: &Salvage,
) -> Result<TxnHistory, MaintenanceError> {
    let mut history = TxnHistory::default();
    for (current, log) in &inspection.logs {
        let id = current.partition;
        if inspection.name(id).topic.as_str() != TRANSACTION_STATE_TOPIC {
            continue;
        }
        if let Some(salvaged) = salvage.logs.get(current) {
            let pieces = LogPieces::collect(bucket, id, salvaged, &inspection.interrupted)?;
            for piece in pieces.by_start.values() {
                piece.batches(bucket, id)?.iter().for_each(|batch| history.add(id, batch));
            }
            if salvaged.log.is_end_unknown || pieces.end() < salvaged.log.image.end() {
                history.add_gap();
            }
        } else {
            for segment in &log.image.prefix.segments {
                bucket.read_intact_segment(id, segment)?.iter().for_each(|it| history.add(id, it));
            }
            log.image.tail.iter().for_each(|batch| history.add(id, batch));
        }
        history.end_log();
    }
    Ok(history)
}
