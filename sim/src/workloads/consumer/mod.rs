//! Consumers without a group. The [model of reads](crate::env::reads) checks their responses.

pub(crate) mod fetch_session;
pub(crate) mod simple;
