//! The single exit point for responses.

use super::clients::Broker;
use super::rights::review;
use crate::io::{Output, RequestId};
use crate::wire::Response;

impl Broker {
    /// Filters a response by the client's permissions and sends it.
    pub(super) fn respond(&mut self, id: RequestId, mut response: Response) {
        review(self, id, &mut response);
        self.output(Output::Respond { id, response });
    }
}
