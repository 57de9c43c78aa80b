//! Validation of transaction markers on the partition leader (`docs/protocol.md` §6.4; KIP-98,
//! KIP-1228).

use super::error::AppendError;
use super::producers::ProducerStateEntry;
use crate::types::{ProducerEpoch, TxnMarker};

/// The first transaction version in which a marker's epoch must be above that of its transaction.
const STRICT_TRANSACTION_VERSION: i8 = 2;

/// Validates a marker against the producer's entry, following the table in `docs/protocol.md` §6.4
/// from top to bottom. A marker with a negative producer id or epoch is rejected first; Kafka
/// returns UNKNOWN_SERVER_ERROR for it and writes nothing.
pub(super) fn validate_marker(
    marker: &TxnMarker,
    entry: &ProducerStateEntry,
) -> Result<(), AppendError> {
    if marker.producer_id < 0 || marker.producer_epoch < 0 {
        return Err(AppendError::MarkerOfNobody {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
        });
    }
    let stale = AppendError::InvalidProducerEpoch {
        producer_id: marker.producer_id,
        producer_epoch: marker.producer_epoch,
        current: entry.producer_epoch,
    };
    // Rows 1 to 3.
    if marker.producer_epoch < entry.producer_epoch {
        crate::mark!(MarkerEpochBelow);
        return Err(stale);
    }
    // Rows 4 and 5: a marker with the producer's current epoch is a late marker of the previous
    // transaction, unless no transaction is open (a retry) or the epoch could not be bumped
    // further.
    //
    // For example, records at epoch 4 get a marker at 5, and the next transaction writes at 5. A
    // copy of that marker must not end it. Before that transaction opens, the copy must succeed,
    // because a reloaded coordinator would otherwise give up and never complete the first one.
    if marker.transaction_version >= STRICT_TRANSACTION_VERSION
        && marker.producer_epoch == entry.producer_epoch
    {
        let repeat = entry.current_txn_first_offset.is_none();
        if !repeat && marker.producer_epoch != ProducerEpoch::MAX {
            crate::mark!(MarkerLateForNextTransaction);
            return Err(stale);
        }
        crate::mark!(MarkerRepeated);
    }
    // Row 6.
    if marker.coordinator_epoch < entry.coordinator_epoch {
        crate::mark!(MarkerCoordinatorFenced);
        return Err(AppendError::CoordinatorFenced {
            coordinator_epoch: marker.coordinator_epoch,
            current: entry.coordinator_epoch,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::TxnDecision;

    /// Returns the expected result, as a literal transcription of the table in `docs/protocol.md`
    /// §6.4.
    fn expected_error(
        version: i8,
        epoch: i16,
        coordinator: i32,
        entry: &ProducerStateEntry,
    ) -> Option<&'static str> {
        if epoch < 0 {
            return Some("no producer");
        }
        let open = entry.current_txn_first_offset.is_some();
        let open_of_this_epoch = open && entry.producer_epoch == epoch;
        if !open_of_this_epoch && epoch < entry.producer_epoch {
            return Some("epoch");
        }
        if version < 2 && epoch < entry.producer_epoch {
            return Some("epoch");
        }
        if version >= 2 && epoch < entry.producer_epoch {
            return Some("epoch");
        }
        if version >= 2 && epoch == entry.producer_epoch && (!open || epoch == 32767) {
            return (coordinator < entry.coordinator_epoch).then_some("coordinator");
        }
        if version >= 2 && epoch == entry.producer_epoch && open {
            return Some("epoch");
        }
        (coordinator < entry.coordinator_epoch).then_some("coordinator")
    }

    #[test]
    fn marker_validation_matches_every_table_row() {
        let epochs = [-1, 0, 1, 2, 32766, 32767];
        let coordinators = [-1, 0, 1, 2];
        let mut checked = 0;
        for entry_epoch in epochs {
            for entry_coordinator in coordinators {
                for open in [None, Some(4)] {
                    let entry = ProducerStateEntry {
                        producer_epoch: entry_epoch,
                        coordinator_epoch: entry_coordinator,
                        current_txn_first_offset: open,
                        ..ProducerStateEntry::UNKNOWN
                    };
                    for epoch in epochs {
                        for coordinator in coordinators {
                            for version in [0, 1, 2, 3] {
                                let marker = TxnMarker {
                                    producer_id: 7,
                                    producer_epoch: epoch,
                                    decision: TxnDecision::Commit,
                                    coordinator_epoch: coordinator,
                                    transaction_version: version,
                                };
                                let got =
                                    validate_marker(&marker, &entry).err().map(
                                        |error| match error {
                                            AppendError::InvalidProducerEpoch { .. } => "epoch",
                                            AppendError::MarkerOfNobody { .. } => "no producer",
                                            _ => "coordinator",
                                        },
                                    );
                                let want = expected_error(version, epoch, coordinator, &entry);
                                assert_eq!(got, want, "{marker:?} on {entry:?}");
                                checked += 1;
                            }
                        }
                    }
                }
            }
        }
        assert_eq!(checked, 6 * 4 * 2 * 6 * 4 * 4);
    }
}
