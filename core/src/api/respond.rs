//! The single exit point for responses.

use super::authorization::filter_response;
use super::state::ApiBroker;
use crate::io::{Output, RequestId};
use crate::wire::Response;

impl ApiBroker {
    /// Filters a response by the client's permissions, applies the request quota and sends it.
    pub(super) fn respond(&mut self, id: RequestId, mut response: Response) {
        if id.is_internal() {
            return self
                .messages
                .send(crate::broker::Message::CallDone { id, result: Ok(response.into()) });
        }
        filter_response(self, id, &mut response);
        if !self.api.metered.is_empty() {
            self.throttle_request(id, &mut response);
        }
        self.output(Output::Respond { id, response });
    }
}
