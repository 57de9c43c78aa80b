//! Kafka's error codes. The mapping from the state machines' errors to these codes is in
//! `error_codes.rs`.

pub use kacrab_protocol::generated::ErrorCode;
