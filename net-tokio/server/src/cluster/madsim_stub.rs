//! Stub of the cluster I/O for `madsim` builds, which have no object store. `verdict-sim` simulates
//! clusters with its own bucket.

use std::convert::Infallible;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use verdict_core::cluster::{BrokerRegistration, ClusterOutput};
use verdict_transport::runtime::WorkerHandle;

use crate::config::ServerConfig;
use crate::dispatch::combiner::{Combiner, StateMachine};
use crate::dispatch::events::NodeNotice;
use crate::error::ServeError;
use crate::lifecycle::LifecycleState;
use crate::metrics::ServerMetrics;

/// Stub that cannot be constructed.
pub(crate) struct ClusterIo(Infallible);

/// Stub that cannot be constructed.
pub(crate) struct ClusterIoConfig(Infallible);

impl ClusterIoConfig {
    pub(crate) fn read(settings: &ServerConfig) -> Result<Option<Self>, ServeError> {
        match settings.bucket() {
            None => Ok(None),
            Some(_) => {
                Err(ServeError::Unusable("buckets are not supported in madsim builds".to_owned()))
            }
        }
    }
}

impl ClusterIo {
    pub(crate) fn start<M: StateMachine>(
        config: ClusterIoConfig,
        _: &Arc<Combiner<M>>,
        _: &watch::Receiver<LifecycleState>,
        _: Arc<ServerMetrics>,
        _: mpsc::UnboundedSender<NodeNotice>,
        _: watch::Sender<Vec<BrokerRegistration>>,
    ) -> std::io::Result<(Self, WorkerHandle)> {
        match config.0 {}
    }

    pub(crate) fn set_brokers(&self, _: &[BrokerRegistration]) {
        match self.0 {}
    }

    pub(crate) fn submit(&self, _: ClusterOutput) {
        match self.0 {}
    }
}
