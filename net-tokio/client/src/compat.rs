//! Former names of released public items. They stay available so that programs written against an
//! earlier release still compile; new code must not use them.

use kacrab_protocol::generated::ProduceRequestData;
use verdict_core::wire::Response;

use crate::{Client, ClientError, ClientSecurity, Producer};

impl Client {
    #[deprecated = "renamed to `connect_with_security`"]
    #[doc(hidden)]
    pub async fn connect_by(
        security: &ClientSecurity,
        address: &str,
        client_id: &str,
    ) -> Result<Self, ClientError> {
        Self::connect_with_security(security, address, client_id).await
    }

    #[deprecated = "renamed to `produce_pipelined`"]
    #[doc(hidden)]
    pub async fn produce_in_row(
        &mut self,
        version: i16,
        all: &[ProduceRequestData],
    ) -> Vec<Result<Response, ClientError>> {
        self.produce_pipelined(version, all).await
    }
}

impl Producer {
    #[deprecated = "renamed to `send_pipelined`"]
    #[doc(hidden)]
    pub async fn send_in_row(
        &mut self,
        topic: &str,
        partition: i32,
        batches: &[Vec<u64>],
    ) -> (Vec<i64>, Option<ClientError>) {
        self.send_pipelined(topic, partition, batches).await
    }
}
