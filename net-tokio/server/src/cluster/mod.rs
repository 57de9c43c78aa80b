//! What a member of a cluster needs beside files and clients: the bucket, and ways to the others.
//!
//! One thread serves both, so that neither holds up the node. The node tells it what to do by
//! queues without a bound of their own: the core bounds what it has under way.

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

/// How long the bucket may give no sign of life: the third part of a lease, so that there is time for
/// a second attempt, within these bounds.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
const PATIENCE_MAX: Duration = Duration::from_secs(10);

/// The ways out of a node that is one of several.
pub(crate) struct Ways {
    bucket: mpsc::UnboundedSender<(BucketTicket, BucketOp)>,
    peers: mpsc::UnboundedSender<Errand>,
    members: watch::Sender<Vec<Contact>>,
}

/// Where a broker that is one of several keeps its logs, and how it gets in to the others.
pub struct Plan {
    /// The object store that holds the cluster's data.
    pub bucket: Bucket,
    among: Among,
    /// How long other members have for an answer.
    patience: Duration,
}

impl Plan {
    /// What the settings say; `None` for a broker that is alone.
    ///
    /// # Errors
    /// Why the bucket cannot be used.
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
    /// Starts to serve a node.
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
            // The owner handles it: what else is under way here does not wait for the node.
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

    /// Who is there, from now on.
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

    /// Does what the node asks for.
    pub(crate) fn submit(&self, output: ClusterOutput) {
        // The other end is gone only when the broker is being killed; then nobody waits for an answer.
        match output {
            ClusterOutput::Bucket { ticket, op } => self.bucket.send((ticket, op)).unwrap_or(()),
            ClusterOutput::Request { id, to, version, request } => {
                self.peers.send(Errand { id, to, version, request }).unwrap_or(());
            }
            other => unreachable!("its part in the cluster does this: {other:?}"),
        }
    }
}
