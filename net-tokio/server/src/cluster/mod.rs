//! The I/O of a clustered broker: bucket operations and requests to other brokers.
//!
//! A dedicated thread performs both, so that neither blocks the node. The queues from the node are
//! unbounded, because the core limits the operations that it has in flight.

mod bucket_client;
mod bucket_worker;
mod inter_broker_config;
mod peers;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use verdict_core::cluster::{BucketOp, BucketTicket, ClusterInput, ClusterOutput, Contact};
use verdict_transport::runtime;
use verdict_transport::runtime::Worker;

pub use self::bucket_client::Bucket;
use self::inter_broker_config::Among;
use self::peers::{Errand, Others};
use crate::config::Settings;
use crate::dispatch::combiner::{Driven, Machine};
use crate::dispatch::events::{Notice, Urgent};
use crate::error::ServeError;
use crate::lifecycle::{Phase, reached};
use crate::metrics::Meters;

/// Bounds of the bucket timeout. The timeout is a third of the lease, which leaves time for a
/// retry.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
const PATIENCE_MAX: Duration = Duration::from_secs(10);

/// The node's handle to the cluster I/O thread.
pub(crate) struct Ways {
    bucket: mpsc::UnboundedSender<(BucketTicket, BucketOp)>,
    peers: mpsc::UnboundedSender<Errand>,
    members: watch::Sender<Vec<Contact>>,
}

/// The bucket of a clustered broker and its configuration for connecting to other brokers.
pub struct Plan {
    /// The object store that holds the cluster's data.
    pub bucket: Bucket,
    among: Among,
    /// The timeout for requests to other brokers.
    patience: Duration,
}

impl Plan {
    /// Reads the configuration. Returns `None` for a standalone broker.
    ///
    /// # Errors
    /// Fails if the bucket cannot be opened or the inter-broker configuration is invalid.
    pub fn read(settings: &Settings) -> Result<Option<Self>, ServeError> {
        let Some(name) = settings.bucket() else { return Ok(None) };
        let broker = &settings.broker;
        let of_bucket = Duration::from_millis(broker.verdict_lease_ms / 3);
        let bucket = Bucket::open(name, of_bucket.clamp(PATIENCE_MIN, PATIENCE_MAX));
        let patience = u64::try_from(broker.request_timeout_ms).unwrap_or(0);
        Ok(Some(Self {
            bucket: bucket.map_err(ServeError::Unusable)?,
            among: Among::read(settings)
                .map_err(|error| ServeError::Unusable(error.to_string()))?,
            patience: Duration::from_millis(patience),
        }))
    }
}

impl Ways {
    /// Starts the cluster I/O thread for a node.
    pub(crate) fn start<M: Machine<Urgent = Urgent, Event: Send> + Send + 'static>(
        Plan { bucket, among, patience }: Plan,
        node: &Arc<Driven<M>>,
        phase: &watch::Receiver<Phase>,
        (meters, notices): (Arc<Meters>, mpsc::UnboundedSender<Notice>),
        members: watch::Sender<Vec<Contact>>,
    ) -> std::io::Result<(Self, Worker)> {
        let (ops, to_do) = mpsc::unbounded_channel();
        let (peers, errands) = mpsc::unbounded_channel();
        let others = Others { among, patience, members: members.subscribe() };
        let tell = |node: &Arc<Driven<M>>| {
            let node = Arc::clone(node);
            // The owner thread handles the input, so that other I/O on this thread does not wait
            // for the node.
            move |input: ClusterInput| node.urge_owner(Urgent::Cluster(Box::new(input))).is_ok()
        };
        let of_bucket = bucket_worker::run((bucket, meters), to_do, tell(node), notices);
        let of_peers = peers::run(others, errands, tell(node));
        let mut phase = phase.clone();
        let worker = runtime::serving("cluster", async move {
            tokio::select! {
                biased;
                () = reached(&mut phase, Phase::Kill) => {}
                _ = async { tokio::join!(of_bucket, of_peers) } => {}
            }
        })?;
        Ok((Self { bucket: ops, peers, members }, worker))
    }

    /// Updates the list of brokers in the cluster.
    pub(crate) fn know(&self, members: &[Contact]) {
        self.members.send_if_modified(|known| {
            let is_news = *known != members;
            if is_news {
                known.clear();
                known.extend_from_slice(members);
            }
            is_news
        });
    }

    /// Queues a bucket operation or a request to another broker.
    pub(crate) fn submit(&self, output: ClusterOutput) {
        // A send fails only while the broker is being killed, when the result is no longer needed.
        match output {
            ClusterOutput::Bucket { ticket, op } => {
                let _ = self.bucket.send((ticket, op));
            }
            ClusterOutput::Request { id, to, version, request } => {
                let _ = self.peers.send(Errand { id, to, version, request });
            }
            other => unreachable!("the node handles this cluster output internally: {other:?}"),
        }
    }
}
