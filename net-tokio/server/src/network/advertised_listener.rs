//! Rewrites the broker addresses in responses to clients of any listener other than the first.
//!
//! The node knows only one address per broker. As in Apache Kafka, a client must receive the
//! addresses for the listener that it connected to, because the others may be unreachable from its
//! network.

use kacrab_protocol::KafkaString;
use tokio::sync::watch;
use verdict_core::cluster::BrokerRegistration;
use verdict_core::wire::Response;
use verdict_transport::listeners;
use verdict_transport::listeners::HostPort;

/// The advertised address of a listener.
#[derive(Clone, Debug)]
pub(crate) struct AdvertisedListener {
    listener: String,
    /// The brokers of the cluster, each with its advertised listeners.
    brokers: watch::Receiver<Vec<BrokerRegistration>>,
    node_id: i32,
    host: KafkaString,
    port: u16,
}

impl AdvertisedListener {
    pub(crate) fn new(
        node_id: i32,
        listener: &str,
        (host, port): HostPort,
        members: watch::Receiver<Vec<BrokerRegistration>>,
    ) -> Self {
        let listener = listener.to_owned();
        Self { listener, brokers: members, node_id, host: KafkaString::from(host), port }
    }

    /// Replaces each broker address in a response with that broker's address for this listener.
    pub(crate) fn rewrite(&self, response: &mut Response) {
        match response {
            Response::Metadata(data) => {
                for entry in &mut data.brokers {
                    self.replace(entry.node_id, &mut entry.host, &mut entry.port);
                }
            }
            Response::DescribeCluster(data) => {
                for entry in &mut data.brokers {
                    self.replace(entry.broker_id, &mut entry.host, &mut entry.port);
                }
            }
            Response::FindCoordinator(data) => {
                self.replace(data.node_id, &mut data.host, &mut data.port);
                for entry in &mut data.coordinators {
                    self.replace(entry.node_id, &mut entry.host, &mut entry.port);
                }
            }
            Response::Produce(data) => {
                for entry in &mut data.node_endpoints {
                    self.replace(entry.node_id, &mut entry.host, &mut entry.port);
                }
            }
            Response::Fetch(fetch) => {
                for entry in &mut fetch.data.node_endpoints {
                    self.replace(entry.node_id, &mut entry.host, &mut entry.port);
                }
            }
            Response::DescribeQuorum(data) => {
                for node in &mut data.nodes {
                    for listener in &mut node.listeners {
                        let mut port = i32::from(listener.port);
                        self.replace(node.node_id, &mut listener.host, &mut port);
                        listener.port = u16::try_from(port).unwrap_or(listener.port);
                    }
                }
            }
            _ => {}
        }
    }

    fn replace(&self, id: i32, host: &mut KafkaString, port: &mut i32) {
        // Leave an empty address unchanged, because some response versions cannot encode the field.
        if host.is_empty() {
            return;
        }
        if id == self.node_id {
            (*host, *port) = (self.host.clone(), i32::from(self.port));
            return;
        }
        // The node gives a broker this port to keep clients away from it. The list of brokers is published
        // after the response, and may still have the real addresses.
        if *port == 0 {
            return;
        }
        let members = self.brokers.borrow();
        let other = members.iter().find(|member| member.id == id);
        if let Some(advertised) =
            other.and_then(|other| listeners::advertised_address(&other.listeners, &self.listener))
        {
            (*host, *port) = (KafkaString::from(advertised.0), i32::from(advertised.1));
        }
    }
}

#[cfg(test)]
mod tests {
    use kacrab_protocol::generated::find_coordinator_response::Coordinator;
    use kacrab_protocol::generated::metadata_response::MetadataResponseBroker;
    use kacrab_protocol::generated::{FindCoordinatorResponseData, MetadataResponseData};

    use super::*;

    fn outside() -> AdvertisedListener {
        let member = |id, listeners: &str| BrokerRegistration {
            id,
            host: "inside".to_owned(),
            port: 9092,
            listeners: listeners.to_owned(),
        };
        let members =
            vec![member(1, "IN://inside:9092"), member(2, "IN://inside:9092,OUT://two:8")];
        let (_, members) = watch::channel(members);
        AdvertisedListener::new(0, "OUT", ("outside".to_owned(), 7), members)
    }

    #[test]
    fn unreachable_broker_stays_unreachable() {
        let (mut host, mut port) = (KafkaString::from_static("inside"), 0);
        outside().replace(2, &mut host, &mut port);
        assert_eq!(port, 0);
    }

    #[test]
    fn metadata_advertises_the_addresses_of_the_clients_listener() {
        let broker = |node_id, host| MetadataResponseBroker {
            node_id,
            host: KafkaString::from_static(host),
            port: 9092,
            ..Default::default()
        };
        let brokers = vec![broker(0, "inside"), broker(1, "other"), broker(2, "inside")];
        let mut response =
            Response::Metadata(MetadataResponseData { brokers, ..Default::default() });
        outside().rewrite(&mut response);
        let Response::Metadata(data) = response else {
            unreachable!("the response type does not change")
        };
        let advertised = data.brokers.iter().map(|entry| (entry.host.as_str(), entry.port));
        assert_eq!(advertised.collect::<Vec<_>>(), [("outside", 7), ("other", 9092), ("two", 8)]);
    }

    #[test]
    fn find_coordinator_rewrites_only_the_fields_of_its_version() {
        let coordinator = Coordinator {
            node_id: 0,
            host: KafkaString::from_static("inside"),
            port: 9092,
            ..Default::default()
        };
        let data =
            FindCoordinatorResponseData { coordinators: vec![coordinator], ..Default::default() };
        let mut response = Response::FindCoordinator(data);
        outside().rewrite(&mut response);
        let Response::FindCoordinator(data) = response else {
            unreachable!("the response type does not change")
        };
        assert_eq!((data.host.as_str(), data.port), ("", 0), "v4 has no top-level host and port");
        assert_eq!(data.coordinators[0].host.as_str(), "outside");
    }
}
