//! The client of the conformance checks, which use their own topics, groups and transactional IDs.
//! The checks in [`crate::world`] send the requests; this client only collects the responses.

use verdict_collections::ChunkMap;
use verdict_core::io::ConnId;
use verdict_core::wire::Response;

use crate::env::Env;
use crate::workloads::spec::Keys;
use crate::workloads::{Role, Workload};

/// Collects the responses for the conformance checks.
#[derive(Clone, Debug)]
pub(crate) struct ConformanceClient {
    /// The numbers of the checks to run.
    checks: Vec<u32>,
    responses: ChunkMap<(ConnId, u32), Response>,
    /// The connections that have been closed.
    closed: Vec<ConnId>,
}

impl ConformanceClient {
    /// Creates a client that runs the given checks.
    #[must_use]
    pub(crate) const fn new(checks: Vec<u32>) -> Self {
        Self { checks, responses: ChunkMap::new(), closed: Vec::new() }
    }

    pub(crate) fn checks(&self) -> &[u32] {
        &self.checks
    }

    /// Takes the response to a request, if it has arrived.
    pub(crate) fn take(&mut self, conn: ConnId, corr: u32) -> Option<Response> {
        self.responses.remove(&(conn, corr))
    }

    /// Returns whether a connection has been closed.
    pub(crate) fn is_closed(&self, conn: ConnId) -> bool {
        self.closed.contains(&conn)
    }
}

impl Workload for ConformanceClient {
    fn role(&self) -> Role {
        Role {
            stem: None,
            needs_standalone: self.uses_broker(),
            needs_durability: self.uses_broker(),
            exclusive: Some(0),
            ..Role::new("conformance", "runs conformance checks after the workload has finished")
        }
    }

    fn describe(&self) -> Option<Keys> {
        Some(Keys::of_kind("conformance").list("ops", self.check_names()))
    }

    fn on_response(&mut self, _: &mut Env, conn: ConnId, corr: u32, response: Response) {
        self.responses.insert((conn, corr), response);
    }

    fn on_disconnect(&mut self, _: &mut Env, conn: ConnId) {
        self.closed.push(conn);
    }

    fn wake(&mut self, _: &mut Env) {}

    fn is_done(&self) -> bool {
        true
    }
}
