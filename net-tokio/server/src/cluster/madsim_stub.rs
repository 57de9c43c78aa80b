//! Stub of the cluster I/O for `madsim` builds, which have no object store. `verdict-sim` simulates
//! clusters with its own bucket.

use std::convert::Infallible;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use verdict_core::cluster::{ClusterOutput, Contact};
use verdict_transport::runtime::Worker;

use crate::config::Settings;
use crate::dispatch::combiner::{Driven, Machine};
use crate::dispatch::events::Notice;
use crate::error::ServeError;
use crate::lifecycle::Phase;
use crate::metrics::Meters;

/// Stub that cannot be constructed.
pub(crate) struct ClusterIo(Infallible);

/// Stub that cannot be constructed.
pub(crate) struct ClusterIoConfig(Infallible);

impl ClusterIoConfig {
    pub(crate) fn read(settings: &Settings) -> Result<Option<Self>, ServeError> {
        match settings.bucket() {
            None => Ok(None),
            Some(_) => {
                Err(ServeError::Unusable("buckets are not supported in madsim builds".to_owned()))
            }
        }
    }
}

impl ClusterIo {
    pub(crate) fn start<M: Machine>(
        config: ClusterIoConfig,
        _: &Arc<Driven<M>>,
        _: &watch::Receiver<Phase>,
        _: (Arc<Meters>, mpsc::UnboundedSender<Notice>),
        _: watch::Sender<Vec<Contact>>,
    ) -> std::io::Result<(Self, Worker)> {
        match config.0 {}
    }

    pub(crate) fn set_brokers(&self, _: &[Contact]) {
        match self.0 {}
    }

    pub(crate) fn submit(&self, _: ClusterOutput) {
        match self.0 {}
    }
}
