//! Kafka's error codes. The mapping from the state machines' errors to these codes is in
//! `error_codes.rs`.

pub use kacrab_protocol::generated::ErrorCode;

/// Returns whether Apache Kafka 4.4.0 maps a code to a `RetriableException`. The table of
/// `ErrorCode::is_retriable` differs, and for example lacks `KAFKA_STORAGE_ERROR`.
#[doc(hidden)]
#[must_use]
pub fn is_retriable(code: ErrorCode) -> bool {
    const CODES: [i16; 32] = [
        2, 3, 5, 6, 7, 9, 13, 14, 15, 16, 19, 20, 41, 51, 56, 70, 71, 72, 74, 75, 78, 80, 83, 84,
        88, 89, 100, 103, 106, 122, 123, 133,
    ];
    CODES.contains(&code.code())
}
