//! Creates, fills and reads the topics of a test broker. Its requests are exempt from faults.

mod client;
mod read;
mod record_json;
mod record_output;
pub(crate) mod test_api;
mod write;

pub(crate) use self::client::KitClient;
pub(crate) use self::read::{
    GroupOffsets, ScannedRecord, TopicReader, TxnOutcome, first_unconsumed,
};
pub use self::record_json::{InputError, TestRecord};
#[doc(hidden)]
pub use self::record_output::RecordOrigin;
pub(crate) use self::write::{OpenTransaction, TopicWriter, WriteError};

/// The `client.id` of the test kit's own requests, which are exempt from faults.
pub(crate) const INJECTOR_CLIENT_ID: &str = "verdict-rig";
