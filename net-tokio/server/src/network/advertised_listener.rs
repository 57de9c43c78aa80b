//! What clients are told of where the nodes are, when they came by another listener than the first.
//!
//! The node speaks of one address of each. As in Apache Kafka a client hears the one of the listener
//! that it came by, since the others may lead nowhere from its network.

use kacrab_protocol::KafkaString;
use tokio::sync::watch;
use verdict_core::cluster::Contact;
use verdict_core::wire::Response;
use verdict_transport::listeners;
use verdict_transport::listeners::HostPort;

/// A listener's address for its clients.
#[derive(Clone, Debug)]
pub(crate) struct Advertised {
    listener: String,
    /// The members of the cluster, each with addresses of its own.
    members: watch::Receiver<Vec<Contact>>,
    node_id: i32,
    host: KafkaString,
    port: u16,
}

impl Advertised {
    pub(crate) fn new(
        (node_id, listener): (i32, &str),
        (host, port): HostPort,
        members: watch::Receiver<Vec<Contact>>,
    ) -> Self {
        let listener = listener.to_owned();
        Self { listener, members, node_id, host: KafkaString::from(host), port }
    }

    /// Puts the address into an answer wherever this node is named.
    pub(crate) fn put_into(&self, response: &mut Response) {
        match response {
            Response::Metadata(data) => {
                for one in &mut data.brokers {
                    self.replace(one.node_id, &mut one.host, &mut one.port);
                }
            }
            Response::DescribeCluster(data) => {
                for one in &mut data.brokers {
                    self.replace(one.broker_id, &mut one.host, &mut one.port);
                }
            }
            Response::FindCoordinator(data) => {
                self.replace(data.node_id, &mut data.host, &mut data.port);
                for one in &mut data.coordinators {
                    self.replace(one.node_id, &mut one.host, &mut one.port);
                }
            }
            Response::Produce(data) => {
                for one in &mut data.node_endpoints {
                    self.replace(one.node_id, &mut one.host, &mut one.port);
                }
            }
            Response::Fetch(fetch) => {
                for one in &mut fetch.data.node_endpoints {
                    self.replace(one.node_id, &mut one.host, &mut one.port);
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
        // An answer without an address stays so: in some versions it has no room for one.
        if host.is_empty() {
            return;
        }
        if id == self.node_id {
            (*host, *port) = (self.host.clone(), i32::from(self.port));
            return;
        }
        let members = self.members.borrow();
        let other = members.iter().find(|member| member.id == id);
        if let Some(told) =
            other.and_then(|other| listeners::told(&other.listeners, &self.listener))
        {
            (*host, *port) = (KafkaString::from(told.0), i32::from(told.1));
        }
    }
}

#[cfg(test)]
mod tests {
    use kacrab_protocol::generated::find_coordinator_response::Coordinator;
    use kacrab_protocol::generated::metadata_response::MetadataResponseBroker;
    use kacrab_protocol::generated::{FindCoordinatorResponseData, MetadataResponseData};

    use super::*;

    fn outside() -> Advertised {
        let member = |id, listeners: &str| Contact {
            id,
            host: "inside".to_owned(),
            port: 9092,
            listeners: listeners.to_owned(),
        };
        let members =
            vec![member(1, "IN://inside:9092"), member(2, "IN://inside:9092,OUT://two:8")];
        let (_, members) = watch::channel(members);
        Advertised::new((0, "OUT"), ("outside".to_owned(), 7), members)
    }

    #[test]
    fn each_node_is_found_at_the_address_of_the_listener_that_the_client_came_by() {
        let broker = |node_id, host| MetadataResponseBroker {
            node_id,
            host: KafkaString::from_static(host),
            port: 9092,
            ..Default::default()
        };
        let brokers = vec![broker(0, "inside"), broker(1, "other"), broker(2, "inside")];
        let mut response =
            Response::Metadata(MetadataResponseData { brokers, ..Default::default() });
        outside().put_into(&mut response);
        let Response::Metadata(data) = response else { unreachable!("it stays what it is") };
        let told = data.brokers.iter().map(|one| (one.host.as_str(), one.port));
        assert_eq!(told.collect::<Vec<_>>(), [("outside", 7), ("other", 9092), ("two", 8)]);
    }

    #[test]
    fn a_coordinator_is_told_in_the_form_of_each_version() {
        let coordinator = Coordinator {
            node_id: 0,
            host: KafkaString::from_static("inside"),
            port: 9092,
            ..Default::default()
        };
        let data =
            FindCoordinatorResponseData { coordinators: vec![coordinator], ..Default::default() };
        let mut response = Response::FindCoordinator(data);
        outside().put_into(&mut response);
        let Response::FindCoordinator(data) = response else { unreachable!("it stays what it is") };
        assert_eq!((data.host.as_str(), data.port), ("", 0), "v4 has no room for them");
        assert_eq!(data.coordinators[0].host.as_str(), "outside");
    }
}
