//! The client libraries whose habits the broker relies on. Every decision that depends on a client's
//! software comes from the table in this module.
//!
//! A listed library uses one connection to a broker for each purpose, and opens the next only after it has
//! abandoned the last. Other libraries can have a pool of connections (kafka-go), or fail when a connection
//! closes (KafkaJS), so the broker closes none of theirs.

use alloc::format;
use alloc::sync::Arc;

use super::client_activity::shortened;
use crate::cluster::DepartedBroker;
use crate::wire::ApiVersionsRequest;

/// The [stale requests](super::stale_requests) that the broker recognizes for a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
#[non_exhaustive]
pub enum ClientProtection {
    /// Those that are followed by the end of their connection.
    Unlisted,
    /// Those whose connection the client has certainly abandoned.
    Partial,
    /// Also a suspect InitProducerId or EndTxn. The client retries both if the suspicion was wrong.
    Full,
}

#[derive(Debug)]
struct Library {
    /// Recognizes the software name and version of ApiVersions.
    is_named: fn(&str, &str) -> bool,
    /// Recognizes the default client id, for a version that states no software.
    has_client_id: fn(&str) -> bool,
    protection: ClientProtection,
    /// Whether Metadata responses must list a crashed broker for a while.
    needs_departed_brokers: bool,
    /// Whether it can take the -1 beside UNSTABLE_OFFSET_COMMIT for a missing offset.
    resets_at_unstable_offset: bool,
}

const LIBRARIES: &[Library] = &[
    // Java 3.9.1 and 4.4.0. Its default client ids, such as `producer-1`, could be those of any client.
    Library {
        is_named: |name, _| name == "apache-kafka-java",
        has_client_id: |_| false,
        protection: ClientProtection::Full,
        needs_departed_brokers: false,
        resets_at_unstable_offset: false,
    },
    // librdkafka 2.16.0. Its bindings replace its name, and Karafka has it in the version.
    Library {
        is_named: |name, version| {
            name.starts_with("confluent-kafka")
                || name.contains("rdkafka")
                || version.contains("rdkafka")
        },
        has_client_id: |id| id == "rdkafka",
        protection: ClientProtection::Full,
        needs_departed_brokers: true,
        resets_at_unstable_offset: true,
    },
    // franz-go 1.22.3 does not retry the first request of a connection.
    Library {
        is_named: |name, _| name == "kgo",
        has_client_id: |id| id == "kgo",
        protection: ClientProtection::Partial,
        needs_departed_brokers: false,
        resets_at_unstable_offset: false,
    },
    // Sarama 1.45.2 and 1.61.1.
    Library {
        is_named: |name, _| name == "sarama",
        has_client_id: |id| id == "sarama",
        protection: ClientProtection::Full,
        needs_departed_brokers: false,
        resets_at_unstable_offset: false,
    },
    // kafka-python 3.0.13.
    Library {
        is_named: |name, _| name == "kafka-python",
        has_client_id: |id| id.starts_with("kafka-python-"),
        protection: ClientProtection::Full,
        needs_departed_brokers: false,
        resets_at_unstable_offset: false,
    },
    // aiokafka 0.14.0.
    Library {
        is_named: |name, _| name == "aiokafka",
        has_client_id: |id| id.starts_with("aiokafka-"),
        protection: ClientProtection::Full,
        needs_departed_brokers: false,
        resets_at_unstable_offset: false,
    },
];

/// The software at the other end of a connection.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientSoftware {
    /// The name and version, if the client has stated them.
    pub(super) stated: Option<Arc<str>>,
    library: Option<&'static Library>,
}

impl ClientSoftware {
    /// Returns `None` if the request names no software, as before version 3.
    pub(super) fn stated_in(request: &ApiVersionsRequest) -> Option<Self> {
        let name = request.client_software_name.as_str();
        let version = request.client_software_version.as_str();
        if name.is_empty() {
            return None;
        }
        Some(Self {
            stated: Some(format!("{} {}", shortened(name), shortened(version)).into()),
            library: LIBRARIES.iter().find(|library| (library.is_named)(name, version)),
        })
    }

    fn library(&self, client_id: &str) -> Option<&'static Library> {
        if self.stated.is_some() {
            return self.library;
        }
        LIBRARIES.iter().find(|library| (library.has_client_id)(client_id))
    }

    pub(super) fn protection(&self, client_id: &str) -> ClientProtection {
        self.library(client_id).map_or(ClientProtection::Unlisted, |library| library.protection)
    }

    pub(super) fn resets_at_unstable_offset(&self, client_id: &str) -> bool {
        self.library(client_id).is_some_and(|library| library.resets_at_unstable_offset)
    }

    /// Returns whether a response to this version of Metadata must list a crashed broker.
    ///
    /// Before 2.10, librdkafka forgets no broker, and would replace the address of a bootstrap server with an
    /// unreachable one for good. Its bindings state their versions in many ways, but from 2.11 on it sends
    /// version 13.
    pub(super) fn needs_departed_broker(&self, broker: &DepartedBroker, version: i16) -> bool {
        let forgets_brokers =
            || version >= 13 || self.stated.as_ref().is_some_and(|it| it.contains("2.10."));
        self.library.is_some_and(|library| library.needs_departed_brokers)
            && (broker.has_address() || forgets_brokers())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn protection(name: &'static str, version: &'static str, client_id: &str) -> ClientProtection {
        let request = ApiVersionsRequest {
            client_software_name: kacrab_protocol::KafkaString::from_static(name),
            client_software_version: kacrab_protocol::KafkaString::from_static(version),
            ..Default::default()
        };
        ClientSoftware::stated_in(&request).unwrap_or_default().protection(client_id)
    }

    #[test]
    fn bindings_of_librdkafka_are_recognized() {
        for (name, version) in [
            ("librdkafka", "2.16.0"),
            ("confluent-kafka-dotnet", "2.16.0"),
            ("karafka", "v2.5.0-rdkafka-ruby-v0.21.0"),
        ] {
            assert_eq!(protection(name, version, "billing"), ClientProtection::Full, "{name}");
        }
    }

    #[test]
    fn client_without_a_software_name_is_recognized_by_its_default_id() {
        for id in ["sarama", "aiokafka-producer-1", "kafka-python-2.0.2"] {
            assert_eq!(protection("", "", id), ClientProtection::Full, "{id}");
        }
        for id in ["", "kafkajs", "producer-1", "sarama-bridge"] {
            assert_eq!(protection("", "", id), ClientProtection::Unlisted, "{id}");
        }
    }

    #[test]
    fn software_name_overrides_the_client_id() {
        assert_eq!(protection("other", "1", "sarama"), ClientProtection::Unlisted);
        assert_eq!(protection("kgo", "1", "sarama"), ClientProtection::Partial);
    }
}
