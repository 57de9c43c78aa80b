//! Several brokers over one bucket, where there is none: in a simulated network. The simulator has a
//! bucket of its own.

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

/// There is nobody else.
pub(crate) struct Ways(Infallible);

/// Nor a bucket.
pub(crate) struct Plan(Infallible);

impl Plan {
    pub(crate) fn read(settings: &Settings) -> Result<Option<Self>, ServeError> {
        match settings.bucket() {
            None => Ok(None),
            Some(_) => Err(ServeError::Unusable("there is no bucket in this network".to_owned())),
        }
    }
}

impl Ways {
    pub(crate) fn start<M: Machine>(
        plan: Plan,
        _: &Arc<Driven<M>>,
        _: &watch::Receiver<Phase>,
        _: (Arc<Meters>, mpsc::UnboundedSender<Notice>),
        _: watch::Sender<Vec<Contact>>,
    ) -> std::io::Result<(Self, Worker)> {
        match plan.0 {}
    }

    pub(crate) fn know(&self, _: &[Contact]) {
        match self.0 {}
    }

    pub(crate) fn submit(&self, _: ClusterOutput) {
        match self.0 {}
    }
}
