//! The cluster id and broker registration.
//!
//! The id is configured or generated on the first start, and stored as a cluster-wide ConfigRecord named
//! [`CLUSTER_ID_CONFIG`]. Each start writes a RegisterBrokerRecord whose broker epoch counts the
//! starts from 1. The leader epoch of every partition is the broker epoch minus one. It therefore
//! starts at 0 and increases with every restart, which distinguishes the batches written by
//! different runs.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::features::{SUPPORTED_FEATURES, TRANSACTION_VERSION};
use super::records::{MetadataRecord, RegisterBrokerRecord};
use super::{MetadataImage, RESOURCE_TYPE_BROKER};

/// The name of the config that stores the cluster id.
pub const CLUSTER_ID_CONFIG: &str = "verdict.cluster.id";

/// Kafka's id of the PLAINTEXT security protocol.
const PLAINTEXT: i16 = 0;

impl MetadataImage {
    /// Returns the records for this start, which must be appended in one batch before serving
    /// requests. On the first start they begin with the features, as in every metadata log,
    /// followed by the cluster id.
    pub(crate) fn plan_boot(&mut self) -> Vec<Bytes> {
        let mut records = self.bootstrap_records();
        let incarnation = self.ids.next_id().0;
        // Backups use this id to distinguish a new directory from a lost one with its cluster id.
        let directory_id = match self.config.directory_id {
            0 => self.directory_id.unwrap_or(incarnation),
            configured => configured,
        };
        records.push(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: self.config.node_id,
            incarnation,
            broker_epoch: self.broker_epoch.saturating_add(1),
            endpoints: vec![(
                Arc::from("PLAINTEXT"),
                self.config.advertised_host.clone(),
                self.config.advertised_port,
                PLAINTEXT,
            )],
            features: SUPPORTED_FEATURES
                .iter()
                .map(|f| (Arc::from(f.name), f.min, f.max))
                .collect(),
            fenced: false,
            log_dirs: vec![directory_id],
        }));
        records.iter().map(|record| self.encode(record)).collect()
    }

    /// Returns the bootstrap records of a new cluster: the feature levels and the cluster id.
    pub(crate) fn plan_bootstrap(&mut self) -> Vec<Bytes> {
        self.bootstrap_records().iter().map(|record| self.encode(record)).collect()
    }

    fn bootstrap_records(&mut self) -> Vec<MetadataRecord> {
        let mut records = vec![];
        if self.features.is_empty() {
            records.extend(self.initial_features());
        }
        if self.cluster_id.is_none() {
            let configured = self.config.static_configs.get(CLUSTER_ID_CONFIG);
            let id = match configured.map(|id| id.trim()).filter(|id| !id.is_empty()) {
                Some(id) => Arc::from(id),
                None => Arc::from(self.ids.next_id().to_kafka().to_string()),
            };
            records.push(MetadataRecord::Config {
                resource_type: RESOURCE_TYPE_BROKER,
                resource: Arc::from(""),
                name: Arc::from(CLUSTER_ID_CONFIG),
                value: Some(id),
            });
        }
        records
    }

    fn initial_features(&self) -> impl Iterator<Item = MetadataRecord> {
        let transaction_version = self.config.transaction_version;
        let levels = SUPPORTED_FEATURES.iter().map(move |feature| {
            let is_transaction = feature.name == TRANSACTION_VERSION;
            (feature.name, if is_transaction { transaction_version } else { feature.initial })
        });
        levels
            .filter(|(_, level)| *level > 0)
            .map(|(name, level)| MetadataRecord::FeatureLevel { name: Arc::from(name), level })
    }

    /// Returns the cluster id, or `None` until the bootstrap records are persisted.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Returns the broker epoch, which counts the starts from 1. It is 0 until the first
    /// registration is persisted.
    #[must_use]
    pub const fn broker_epoch(&self) -> i64 {
        self.broker_epoch
    }

    /// Returns the leader epoch of all partitions in this run. It is 0 in the first run.
    #[must_use]
    pub fn leader_epoch(&self) -> i32 {
        i32::try_from(self.broker_epoch.saturating_sub(1).max(0)).unwrap_or(i32::MAX)
    }
}
