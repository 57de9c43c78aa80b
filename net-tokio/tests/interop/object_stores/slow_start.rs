//! Tests what a client sees of a broker whose bucket does not respond.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use verdict_core::wire::{ApiVersionsRequest, Request, client};

use super::{endpoint_with_keys, temp_dir, verdict};
use crate::support::TIMEOUT;

#[tokio::test]
async fn starting_broker_resets_a_waiting_client() {
    let silent_store = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let env = endpoint_with_keys(&format!("http://{}", silent_store.local_addr().unwrap()));
    let address = crate::support::reserved_address();
    let dir = temp_dir();
    let args = format!("serve --node-id 1 --bucket s3://b/c --data cache --listen {address}");
    let _broker = verdict(dir.path(), &env, &args).spawn().unwrap();
    let read = async {
        let mut stream = loop {
            match TcpStream::connect(&address).await {
                Ok(stream) => break stream,
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        };
        let request = Request::ApiVersions(ApiVersionsRequest::default());
        stream.write_all(&client::encode_request(&request, 2, 1, None).unwrap()).await.unwrap();
        stream.read_i32().await
    };
    let read = timeout(TIMEOUT, read).await.expect("the connection ends");
    assert_eq!(read.unwrap_err().kind(), ErrorKind::ConnectionReset);
}
