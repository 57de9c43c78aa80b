//! The handlers for ACLs and credentials.

pub(super) mod acls;
pub(super) mod delegation_tokens;
pub(super) mod sasl_not_enabled;
pub(super) mod scram;
