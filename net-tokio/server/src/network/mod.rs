//! Client connections: accepting them, enforcing quotas, authenticating, reading requests and
//! sending responses.

pub(crate) mod acceptor;
pub(crate) mod advertised_listener;
pub(crate) mod buffer_chain;
pub(crate) mod connection;
pub(crate) mod connection_quotas;
pub(crate) mod credential_reload;
pub(crate) mod listener_state;
pub(crate) mod reconfiguration;
pub(crate) mod response_send;
pub(crate) mod slow_peer;
pub(crate) mod stream;
