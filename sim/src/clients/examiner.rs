//! The client of the conformance checks, which use their own topics, groups and transactional IDs.
//! The checks in [`crate::world`] send the requests; this client only collects the responses.

use std::collections::BTreeMap;

use verdict_core::io::ConnId;
use verdict_core::wire::Response;

/// Collects the responses for the conformance checks.
#[derive(Clone, Debug)]
pub struct Examiner {
    /// The numbers of the checks to run.
    exams: Vec<u32>,
    answers: BTreeMap<(ConnId, u32), Response>,
    /// The connections that have been closed.
    closed: Vec<ConnId>,
}

impl Examiner {
    /// Creates a client that runs the given checks.
    #[must_use]
    pub const fn new(exams: Vec<u32>) -> Self {
        Self { exams, answers: BTreeMap::new(), closed: Vec::new() }
    }

    pub(crate) fn exams(&self) -> &[u32] {
        &self.exams
    }

    pub(super) fn cut(&mut self, conn: ConnId) {
        self.closed.push(conn);
    }

    pub(super) fn answer(&mut self, conn: ConnId, corr: u32, response: Response) {
        self.answers.insert((conn, corr), response);
    }

    /// Takes the response to a request, if it has arrived.
    pub(crate) fn take(&mut self, conn: ConnId, corr: u32) -> Option<Response> {
        self.answers.remove(&(conn, corr))
    }

    /// Returns whether a connection has been closed.
    pub(crate) fn is_cut(&self, conn: ConnId) -> bool {
        self.closed.contains(&conn)
    }
}
