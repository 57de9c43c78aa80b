//! Kafka's error codes as constants, for use in patterns. `ErrorCode::code` is not a `const fn`, so
//! a test compares each value with it.

use crate::error::ErrorCode;

macro_rules! error_codes {
    ($($name:ident = $code:literal => $variant:ident,)*) => {
        $(
            #[doc = concat!("`ErrorCode::", stringify!($variant), "`.")]
            pub(super) const $name: i16 = $code;
        )*

        #[test]
        fn constants_match_error_code() {
            $(assert_eq!($name, ErrorCode::$variant.code());)*
        }
    };
}

error_codes! {
    NONE = 0 => None,
    OFFSET_OUT_OF_RANGE = 1 => OffsetOutOfRange,
    UNKNOWN_TOPIC_OR_PARTITION = 3 => UnknownTopicOrPartition,
    NOT_LEADER_OR_FOLLOWER = 6 => NotLeaderOrFollower,
    MESSAGE_TOO_LARGE = 10 => MessageTooLarge,
    COORDINATOR_LOAD_IN_PROGRESS = 14 => CoordinatorLoadInProgress,
    COORDINATOR_NOT_AVAILABLE = 15 => CoordinatorNotAvailable,
    NOT_COORDINATOR = 16 => NotCoordinator,
    NOT_ENOUGH_REPLICAS = 19 => NotEnoughReplicas,
    INVALID_REQUIRED_ACKS = 21 => InvalidRequiredAcks,
    TOPIC_AUTHORIZATION_FAILED = 29 => TopicAuthorizationFailed,
    UNSUPPORTED_VERSION = 35 => UnsupportedVersion,
    INVALID_CONFIG = 40 => InvalidConfig,
    INVALID_REQUEST = 42 => InvalidRequest,
    OUT_OF_ORDER_SEQUENCE_NUMBER = 45 => OutOfOrderSequenceNumber,
    INVALID_PRODUCER_EPOCH = 47 => InvalidProducerEpoch,
    INVALID_TXN_STATE = 48 => InvalidTxnState,
    INVALID_PRODUCER_ID_MAPPING = 49 => InvalidProducerIdMapping,
    INVALID_TRANSACTION_TIMEOUT = 50 => InvalidTransactionTimeout,
    CONCURRENT_TRANSACTIONS = 51 => ConcurrentTransactions,
    TRANSACTIONAL_ID_AUTHORIZATION_FAILED = 53 => TransactionalIdAuthorizationFailed,
    OPERATION_NOT_ATTEMPTED = 55 => OperationNotAttempted,
    KAFKA_STORAGE_ERROR = 56 => KafkaStorageError,
    UNKNOWN_PRODUCER_ID = 59 => UnknownProducerId,
    UNSTABLE_OFFSET_COMMIT = 88 => UnstableOffsetCommit,
    PRODUCER_FENCED = 90 => ProducerFenced,
    UNKNOWN_TOPIC_ID = 100 => UnknownTopicId,
    TRANSACTIONAL_ID_NOT_FOUND = 105 => TransactionalIdNotFound,
    TRANSACTION_ABORTABLE = 120 => TransactionAbortable,
}
