//! The racks of brokers and consumers. If a world with a bucket sets `broker.rack`, the brokers and
//! the consumers without a group alternate between two racks with that prefix.

use verdict_core::wire::Request;

use super::SimCluster;
use crate::env::Env;
use crate::history::ClientId;

const RACKS: usize = 2;

/// Returns the rack of the broker or client with the given index.
pub(crate) fn rack_name(prefix: &str, index: usize) -> String {
    format!("{prefix}{}", index % RACKS)
}

impl SimCluster {
    pub(crate) fn with_racks(mut self, prefix: Option<&str>) -> Self {
        self.rack_prefix = prefix.map(str::to_owned);
        self
    }

    /// Returns whether a broker may serve a request without being the leader.
    pub(crate) fn may_follow(&self, broker: usize, request: &Request) -> bool {
        let (Some(prefix), Request::Fetch(fetch)) = (&self.rack_prefix, request) else {
            return false;
        };
        fetch.rack_id.as_str() == rack_name(prefix, broker)
    }
}

impl Env {
    /// Returns the `client.rack` of a consumer.
    pub(crate) fn rack_of(&self, client: ClientId) -> Option<String> {
        Some(rack_name(self.cluster.as_ref()?.rack_prefix.as_ref()?, client.into()))
    }

    /// Returns the replication factor that gives each rack a replica. It is the default one, because
    /// a topic may be created before all brokers have joined.
    pub(crate) fn replication_factor(&self) -> i16 {
        if self.rack_of(0).is_some() { -1 } else { 1 }
    }
}
