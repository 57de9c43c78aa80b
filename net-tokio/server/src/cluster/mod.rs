//! The I/O of a clustered broker: bucket operations and requests to other brokers.
//!
//! A dedicated thread performs both, so that neither blocks the node. The queues from the node are
//! unbounded, because the core limits the operations that it has in flight.

mod address;
#[cfg_attr(madsim, path = "madsim_backends.rs")]
mod backends;
mod bucket_client;
mod bucket_error;
mod bucket_worker;
#[cfg(not(madsim))]
mod credentials;
#[cfg(not(madsim))]
mod directory_threads;
#[cfg(not(madsim))]
mod directory_writer;
mod inter_broker_config;
mod journal_bucket;
mod listing;
mod object_bucket;
mod peers;
#[cfg(not(madsim))]
mod postgres;
pub(crate) mod process_locks;
mod rejected_puts;
mod request;
pub(crate) mod short_lease;
mod store;
#[cfg(not(madsim))]
mod stored_evidence;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use verdict_core::cluster::{
    BrokerRegistration, BucketOp, BucketQueue, BucketTicket, ClusterInput, ClusterOutput,
};
use verdict_core::node::NodeView;
use verdict_transport::runtime;
use verdict_transport::runtime::WorkerHandle;

pub use self::address::{BucketAddress, InvalidAddress};
#[cfg(madsim)]
pub use self::backends::register_store;
pub use self::bucket_client::{BucketClient, OpenBucketError};
pub use self::bucket_error::BucketError;
use self::bucket_worker::BucketWorker;
pub(crate) use self::inter_broker_config::InterBrokerConfig;
use self::peers::{OutboundRequest, PeerContext};
#[cfg(not(madsim))]
pub use self::postgres::{fuzz_database_evidence, fuzz_database_url};
use crate::config::ServerConfig;
use crate::dispatch::combiner::{Combiner, StateMachine};
use crate::dispatch::events::{NodeNotice, UrgentInput};
use crate::error::ServeError;
use crate::lifecycle::{LifecycleState, reached};
use crate::metrics::ServerMetrics;

/// No value is right for every server, and a check of the server would depend on the moment of the start.
#[cfg(not(madsim))]
const MISSING_DURABILITY: &str = "a broker needs the option durability in the URL. \
    Add ?durability=standby if the server always has a synchronous standby: all requests then wait while it has none. \
    Add ?durability=storage if its storage is replicated, as in Aurora or an RDS Multi-AZ instance: acknowledged records \
    are then lost if that storage loses them, or if an asynchronous replica is promoted. \
    Add ?durability=any for a single server, or if only synchronous standbys are ever promoted: brokers then continue \
    without a standby, and acknowledged records are lost with the server's disk, or if an asynchronous standby is promoted";

/// The node's handle to the cluster I/O thread.
pub(crate) struct ClusterIo {
    bucket: mpsc::UnboundedSender<(BucketTicket, BucketOp)>,
    peers: mpsc::UnboundedSender<OutboundRequest>,
    brokers: watch::Sender<Vec<BrokerRegistration>>,
}

/// The bucket of a clustered broker and its configuration for connecting to other brokers.
pub struct ClusterIoConfig {
    /// The object store that holds the cluster's data.
    pub bucket: BucketClient,
    queue: BucketQueue,
    node_id: i32,
    inter_broker: InterBrokerConfig,
    /// The timeout for requests to other brokers.
    request_timeout: Duration,
}

impl ClusterIoConfig {
    /// Reads the configuration. Returns `None` for a standalone broker.
    ///
    /// # Errors
    /// Fails if the bucket cannot be opened or the inter-broker configuration is invalid.
    pub fn read(settings: &ServerConfig) -> Result<Option<Self>, ServeError> {
        let Some(name) = settings.bucket() else { return Ok(None) };
        let broker = &settings.broker;
        let bucket = match &settings.test_bucket {
            Some(bucket) => Ok(BucketClient::in_memory(bucket)),
            None => BucketClient::open_cluster(name, settings.journal_bucket()),
        };
        let bucket = bucket.map_err(|error| ServeError::Unusable(error.to_string()))?;
        #[cfg(not(madsim))]
        for store in std::iter::once(&bucket.main).chain(&bucket.journal) {
            let Some(database) = store.database() else { continue };
            if !database.has_durability() {
                let reason = format!("cannot use bucket {}: {MISSING_DURABILITY}", store.name);
                return Err(ServeError::Unusable(reason));
            }
            if let Some(bytes) = settings.memory_limit() {
                database.limit_memory(bytes);
            }
        }
        let request_timeout = u64::try_from(broker.request_timeout_ms).unwrap_or(0);
        Ok(Some(Self {
            bucket,
            queue: BucketQueue::new(broker),
            node_id: broker.node_id,
            inter_broker: InterBrokerConfig::read(settings)
                .map_err(|error| ServeError::Unusable(error.to_string()))?,
            request_timeout: Duration::from_millis(request_timeout),
        }))
    }

    /// Returns the property for the journal bucket, which the environment can name too. It has no password.
    pub(crate) fn journal(&self) -> Option<(String, String)> {
        Some(("verdict.bucket.journal".into(), self.bucket.journal.as_ref()?.name.clone()))
    }
}

impl ClusterIo {
    /// Starts the cluster I/O thread for a node.
    pub(crate) fn start<M: StateMachine<Urgent = UrgentInput, Event: Send> + Send + 'static>(
        ClusterIoConfig { bucket, queue, node_id, inter_broker, request_timeout }: ClusterIoConfig,
        node: &Arc<Combiner<M>>,
        phase: &watch::Receiver<LifecycleState>,
        files: Arc<dyn crate::storage::FileSystem>,
        metrics: Arc<ServerMetrics>,
        notices: mpsc::UnboundedSender<NodeNotice>,
        brokers: watch::Sender<Vec<BrokerRegistration>>,
    ) -> std::io::Result<(Self, WorkerHandle)> {
        let (ops, op_rx) = mpsc::unbounded_channel();
        let (peers, request_rx) = mpsc::unbounded_channel();
        let peer_context = PeerContext {
            inter_broker,
            request_timeout,
            brokers: brokers.subscribe(),
            metrics: Arc::clone(&metrics),
        };
        let submit_to = |node: &Arc<Combiner<M>>| {
            let node = Arc::clone(node);
            // The owner thread handles the input, so that other I/O on this thread does not wait
            // for the node.
            move |input: ClusterInput| {
                node.submit_to_owner(UrgentInput::Cluster(Box::new(input))).is_ok()
            }
        };
        #[cfg(not(madsim))]
        metrics.databases.get_or_init(|| {
            [&bucket.main]
                .into_iter()
                .chain(&bucket.journal)
                .filter_map(|store| Some(store.database()?.monitor()))
                .collect()
        });
        let submit = submit_to(node);
        let bucket_part = async move {
            let work = Box::pin(
                BucketWorker::new(queue, metrics, notices).run(&bucket, node_id, op_rx, submit),
            );
            #[cfg(not(madsim))]
            stored_evidence::EvidenceWriter {
                main: &bucket.main,
                journal: bucket.journal.as_ref(),
                files: &files,
                wanted: &bucket.evidence_wanted,
                node_id,
            }
            .during(work)
            .await;
            #[cfg(madsim)]
            work.await;
        };
        let peer_part = peers::run(peer_context, request_rx, submit_to(node));
        let mut phase = phase.clone();
        let worker = runtime::dedicated_with_io("cluster", async move {
            tokio::select! {
                biased;
                () = reached(&mut phase, LifecycleState::Kill) => {}
                _ = async { tokio::join!(bucket_part, peer_part) } => {}
            }
        })?;
        Ok((Self { bucket: ops, peers, brokers }, worker))
    }

    /// Updates the list of brokers in the cluster.
    pub(crate) fn set_brokers(&self, brokers: &[BrokerRegistration]) {
        self.brokers.send_if_modified(|known| {
            let changed = *known != brokers;
            if changed {
                known.clear();
                known.extend_from_slice(brokers);
            }
            changed
        });
    }

    /// Queues a bucket operation or a request to another broker.
    pub(crate) fn submit(&self, output: ClusterOutput, node: NodeView<'_>) {
        // A send fails only while the broker is being killed, when the result is no longer needed.
        match output {
            ClusterOutput::Bucket { ticket, op } => {
                let _ = self.bucket.send((ticket, op));
            }
            ClusterOutput::Request { id, to, version, request } => {
                self.set_brokers(node.advertised_brokers());
                let generation = node.connection_generation(to);
                let client_id = node.inter_broker_client_id();
                let _ = self.peers.send(OutboundRequest {
                    id,
                    to,
                    generation,
                    version,
                    client_id,
                    request,
                });
            }
            other => unreachable!("the node handles this cluster output internally: {other:?}"),
        }
    }
}
