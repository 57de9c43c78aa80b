//! The audit log: administrative changes and deletions, each with its client or its cause.

use alloc::sync::Arc;
use core::fmt;

/// The log target of audit events. The driver must not limit their rate.
pub const AUDIT_TARGET: &str = "verdict_core::audit";

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ClientIdentity {
    pub(crate) user: Arc<str>,
    pub(crate) client_id: Arc<str>,
    pub(crate) address: Arc<str>,
}

impl fmt::Display for ClientIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {:?} of {} at {}", self.client_id, self.user, self.address)
    }
}

/// The reason for a change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Origin {
    Request(Arc<ClientIdentity>),
    /// The broker's own work, such as the creation of an internal or a declared topic.
    Broker,
    /// The broker that made the change has logged its reason.
    OtherBroker,
    Retention,
    Expiry,
    TopicDeletion,
}

impl Origin {
    pub(crate) const fn cause(&self) -> &'static str {
        match self {
            Self::Request(_) => "request",
            Self::Broker => "broker",
            Self::OtherBroker => "other_broker",
            Self::Retention => "retention",
            Self::Expiry => "expiry",
            Self::TopicDeletion => "topic_deletion",
        }
    }

    pub(crate) fn client(&self) -> Option<&ClientIdentity> {
        if let Self::Request(client) = self { Some(client) } else { None }
    }
}

/// Logs an event with its origin, its name, further fields and a message. Programs read the names and the
/// fields, which `docs/manual/reference/incidents.md` lists.
macro_rules! audit {
    ($origin:expr, $event:expr, $($rest:tt)+) => {{
        let origin: &$crate::audit::Origin = $origin;
        let client = origin.client();
        tracing::info!(
            target: $crate::audit::AUDIT_TARGET,
            audit = $event,
            cause = origin.cause(),
            by = client.map(|it| &*it.user),
            client_id = client.map(|it| &*it.client_id),
            peer = client.map(|it| &*it.address),
            $($rest)+
        );
    }};
}
pub(crate) use audit;
