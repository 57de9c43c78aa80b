//! The member id type and the consumer protocol type, shared by both group protocols.

use alloc::sync::Arc;

/// A member id: `<client id>-<uuid>`, or `<instance id>-<uuid>` for a static member.
pub type MemberId = Arc<str>;

/// The protocol type of consumer groups, and of classic groups that can be upgraded to one.
pub(super) const CONSUMER: &str = "consumer";
