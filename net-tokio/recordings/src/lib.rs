//! Conformance tests that compare Verdict's responses with responses recorded from Apache Kafka.
//!
//! A [`Recording`] is a text file of requests on named connections, each with the response from
//! Apache Kafka 4.4.0. [`run()`] replays it against a [`peer::Peer`]: either an in-process node in
//! virtual time or a broker reached over TCP.
//!
//! * Each line describes what is sent on the wire. The only other requests are those listed in
//!   [`mod@run`]: coordinator lookups, waits for topic creation and transaction completion, and
//!   retries while the broker is busy.
//! * Values that vary between runs (ids, times, hosts, coordinator epochs, error messages) are
//!   replaced by symbolic names ([`names`]) or omitted.
//! * Responses are compared as text, so the file shows exactly what is compared.
//!
//! `docs/recordings.md` describes the file format.
//!
//! This crate is internal to Verdict, and can change in any release.

pub mod args;
pub mod format;
pub mod names;
pub mod peer;
pub mod run;
pub mod settings;
pub mod steps;

pub use self::format::Recording;
pub use self::run::run;
