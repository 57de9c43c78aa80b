//! Authorized operations as bit masks of `AclOperation` codes. Without an authorizer every
//! operation that the resource type supports is allowed (`AuthHelper.authorizedOperations`,
//! `AclEntry.supportedOperations`).

/// The value returned when the client did not request the authorized operations.
pub(super) const OMITTED: i32 = i32::MIN;

/// READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS.
pub(super) const TOPIC_OPERATIONS: i32 = mask(&[3, 4, 5, 6, 7, 8, 10, 11]);
/// READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS.
pub(super) const GROUP_OPERATIONS: i32 = mask(&[3, 6, 8, 10, 11]);
/// CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE.
pub(super) const CLUSTER_OPERATIONS: i32 = mask(&[5, 7, 8, 9, 10, 11, 12]);

const fn mask(operations: &[u8]) -> i32 {
    let mut mask = 0;
    let mut at = 0;
    while at < operations.len() {
        mask |= 1 << operations[at];
        at += 1;
    }
    mask
}

/// Returns `operations` if the client requested them, and [`OMITTED`] otherwise.
pub(super) const fn if_requested(requested: bool, operations: i32) -> i32 {
    if requested { operations } else { OMITTED }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_match_kafka_without_an_authorizer() {
        assert_eq!((TOPIC_OPERATIONS, GROUP_OPERATIONS, CLUSTER_OPERATIONS), (3_576, 3_400, 8_096));
    }
}
