//! Sends Kafka requests to the node on behalf of a console user, so that the ACLs apply to them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::oneshot;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};
use verdict_core::access::Principal;
use verdict_core::io::ConnId;
use verdict_core::request_memory::{ChargeId, Demand};
use verdict_core::types::TopicName;
use verdict_core::wire::{Request, RequestClass, Response};

use super::AppState;
use super::cluster_client::{ClusterClient, ClusterError};
use crate::cluster::InterBrokerConfig;
use crate::dispatch::events::{NodeEvent, RequestEnvelope};
use crate::dispatch::pending_requests::RequestOutcome;
use crate::dispatch::scheduler::SizeClass;
use crate::dispatch::shared_memory::Charge;
use crate::network::connection::ConnectionContext;

/// The ids count down, because those of real connections count up.
static NEXT_ID: AtomicU64 = AtomicU64::new(u64::MAX);

/// A connection to the node without a socket.
pub(super) struct LocalClient {
    context: Arc<ConnectionContext>,
    conn: ConnId,
    calls: AtomicU64,
    inter_broker: Option<InterBrokerConfig>,
    cluster: Mutex<Option<ClusterClient>>,
    /// The topics that the user is known to be allowed to read.
    pub(super) readable_topics: Mutex<BTreeSet<TopicName>>,
}

impl LocalClient {
    /// Returns `None` if the node has stopped.
    pub(super) async fn connect(
        state: &AppState,
        address: IpAddr,
        principal: Principal,
    ) -> Option<Self> {
        let conn = ConnId(NEXT_ID.fetch_sub(1, Ordering::Relaxed));
        let context = &state.shared;
        let inter_broker = state.bootstrap_info.inter_broker.clone();
        let client = Self {
            context: Arc::clone(context),
            conn,
            calls: AtomicU64::new(0),
            inter_broker,
            cluster: Mutex::new(None),
            readable_topics: Mutex::default(),
        };
        context
            .submit(NodeEvent::Opened(conn, format!("/{}", address.to_canonical()).into()))
            .await
            .ok()?;
        context.submit(NodeEvent::Authenticated(conn, principal)).await.ok()?;
        Some(client)
    }

    /// Returns the connections to the other brokers, in a cluster. The user's ACLs do not apply to them.
    pub(super) async fn cluster(
        &self,
    ) -> Result<Option<MappedMutexGuard<'_, ClusterClient>>, ClusterError> {
        let mut cluster = self.cluster.lock().await;
        if cluster.is_none()
            && let Some(config) = &self.inter_broker
        {
            *cluster = Some(ClusterClient::connect(&self.context, config).await?);
        }
        Ok(MutexGuard::try_map(cluster, Option::as_mut).ok())
    }

    /// Finds the silent brokers, before requests to many leaders would wait for each in turn.
    pub(super) async fn probe_cluster(&self) {
        if let Ok(Some(mut cluster)) = self.cluster().await {
            cluster.probe().await;
        }
    }

    /// Returns `None` if the node has stopped or a segment file cannot be read.
    pub(super) async fn call(&self, version: i16, request: Request) -> Option<Response> {
        let (reply, completion) = oneshot::channel();
        let client_id = Arc::from("verdict-console");
        let class = if matches!(request, Request::Fetch(_)) {
            RequestClass::Fetch
        } else {
            RequestClass::Tool
        };
        let id =
            ChargeId { conn: self.conn, number: self.calls.fetch_add(1, Ordering::Relaxed), class };
        let envelope = RequestEnvelope {
            version,
            client_id,
            request,
            size_class: SizeClass::Other,
            reply,
            charge: Charge::new(&self.context.memory, id),
            // An operator must be able to see who fills the memory for tools, and the pages have limits of their own.
            demand: Demand { needs_room: class == RequestClass::Fetch, ..Demand::default() },
        };
        self.context.submit(NodeEvent::RequestEnvelope(Box::new(envelope))).await.ok()?;
        let RequestOutcome::Respond(mut response, regions) = completion.await.ok()?.outcome else {
            return None;
        };
        let mut regions = regions.into_iter();
        let read = response.read_files(|_| {
            let region = regions.next()?;
            let mut bytes = vec![0; usize::try_from(region.length).ok()?];
            region.file.read_exact_at(&mut bytes, region.position).ok()?;
            Some(bytes.into())
        });
        read.ok().map(|()| response)
    }
}

impl Drop for LocalClient {
    fn drop(&mut self) {
        let context = Arc::clone(&self.context);
        let conn = self.conn;
        // Without a runtime, the broker is shutting down.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { context.submit(NodeEvent::Closed(conn)).await });
        }
    }
}
