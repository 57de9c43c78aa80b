//! A streaming parser for Fetch responses that reads only error codes and batch headers. The
//! response is never held in memory as a whole, so the client does little more than receive the
//! bytes.

use verdict_core::batch::BatchHeader;

use crate::connection::{BlockingConnection, ConnectionError, check};

/// The last Fetch version that identifies topics by name. The parser implements this version's
/// layout.
pub(super) const FETCH_VERSION: i16 = 12;

/// The size of an aborted transaction entry: producer id and first offset.
const ABORTED_TXN_BYTES: usize = 16;

/// A partly consumed Fetch response.
struct FetchStream<'l> {
    connection: &'l mut BlockingConnection,
    /// The number of bytes of the frame that have not been consumed.
    remaining: usize,
}

/// Reads the next Fetch response to its end, even if it contains an error code. Calls `on_batch`
/// with the partition index and header of each batch.
pub(super) fn read_fetch_response(
    connection: &mut BlockingConnection,
    on_batch: impl FnMut(i32, &BatchHeader) -> Result<(), ConnectionError>,
) -> Result<(), ConnectionError> {
    let remaining = usize::try_from(i32::from_be_bytes(connection.take()?)).unwrap_or(0);
    let mut frame = FetchStream { connection, remaining };
    let result = frame.read_response(on_batch);
    if matches!(result, Ok(()) | Err(ConnectionError::Refused { .. })) {
        frame.skip(frame.remaining)?;
    }
    result
}

impl FetchStream<'_> {
    fn read_response(
        &mut self,
        mut on_batch: impl FnMut(i32, &BatchHeader) -> Result<(), ConnectionError>,
    ) -> Result<(), ConnectionError> {
        let _correlation_id: [u8; 4] = self.take()?;
        self.skip_tags()?;
        let _throttle_time_ms: [u8; 4] = self.take()?;
        check("Fetch", i16::from_be_bytes(self.take()?))?;
        let _session_id: [u8; 4] = self.take()?;
        for _topic in 0..self.length()? {
            let name = self.length()?;
            self.skip(name)?;
            for _partition in 0..self.length()? {
                self.partition(&mut on_batch)?;
            }
            self.skip_tags()?;
        }
        Ok(())
    }

    fn partition(
        &mut self,
        on_batch: &mut impl FnMut(i32, &BatchHeader) -> Result<(), ConnectionError>,
    ) -> Result<(), ConnectionError> {
        let index = i32::from_be_bytes(self.take()?);
        check("Fetch", i16::from_be_bytes(self.take()?))?;
        let _high_watermark_last_stable_and_log_start: [u8; 24] = self.take()?;
        for _aborted in 0..self.length()? {
            self.skip(ABORTED_TXN_BYTES)?;
            self.skip_tags()?;
        }
        let _preferred_read_replica: [u8; 4] = self.take()?;
        let mut records = self.length()?;
        while records >= BatchHeader::LENGTH {
            let header: [u8; BatchHeader::LENGTH] = self.take()?;
            let header = BatchHeader::decode(&header).ok_or(ConnectionError::Unexpected)?;
            records -= BatchHeader::LENGTH;
            let payload = header.size().saturating_sub(BatchHeader::LENGTH);
            // Apache Kafka may truncate the last batch of a partition.
            if payload > records {
                break;
            }
            on_batch(index, &header)?;
            self.skip(payload)?;
            records -= payload;
        }
        self.skip(records)?;
        self.skip_tags()
    }

    fn consume(&mut self, count: usize) -> Result<(), ConnectionError> {
        self.remaining = self.remaining.checked_sub(count).ok_or(ConnectionError::Unexpected)?;
        Ok(())
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], ConnectionError> {
        self.consume(N)?;
        self.connection.take()
    }

    fn skip(&mut self, count: usize) -> Result<(), ConnectionError> {
        self.consume(count)?;
        self.connection.skip(count)
    }

    fn varint(&mut self) -> Result<usize, ConnectionError> {
        let mut value = 0;
        for shift in (0..35).step_by(7) {
            let [byte] = self.take()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(ConnectionError::Unexpected)
    }

    /// Reads a compact length. Null counts as 0.
    fn length(&mut self) -> Result<usize, ConnectionError> {
        Ok(self.varint()?.saturating_sub(1))
    }

    fn skip_tags(&mut self) -> Result<(), ConnectionError> {
        for _ in 0..self.varint()? {
            let _tag = self.varint()?;
            let size = self.varint()?;
            self.skip(size)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use bytes::{Bytes, BytesMut};
    use kacrab_protocol::KafkaString;
    use kacrab_protocol::generated::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, LeaderIdAndEpoch, PartitionData,
    };
    use verdict_core::wire::{FetchResponse, Response, encode_response};

    use super::*;
    use crate::connection::BrokerEndpoint;
    use crate::produce_template::{BatchShape, batch};

    /// Returns a response for two topics. One partition has tagged fields, and one ends in a
    /// truncated batch as in Apache Kafka.
    fn answer(error_code: i16) -> Bytes {
        let large = batch(BatchShape { records: 3, record_bytes: 9_000 }, false);
        let small = batch(BatchShape { records: 1, record_bytes: 10 }, false);
        let partition = |partition_index| PartitionData { partition_index, ..Default::default() };
        let aborted = AbortedTransaction { producer_id: 3, first_offset: 7, ..Default::default() };
        let tagged = PartitionData {
            aborted_transactions: Some(vec![aborted; 2]),
            current_leader: LeaderIdAndEpoch {
                leader_id: 1,
                leader_epoch: 2,
                ..Default::default()
            },
            error_code,
            ..partition(4)
        };
        let topic = |name: &str, partitions| FetchableTopicResponse {
            topic: KafkaString::from(name.to_owned()),
            partitions,
            ..Default::default()
        };
        let mut response = FetchResponse::default();
        response.data.responses =
            vec![topic("a", vec![partition(0), tagged]), topic("bc", vec![partition(2)])];
        let truncated = large.slice(..large.len() - 1);
        response.records = vec![
            vec![vec![], vec![large.clone(), small.clone()]],
            vec![vec![small, large, truncated]],
        ];
        let mut out = BytesMut::new();
        encode_response(FETCH_VERSION, 1, &Response::Fetch(response), &mut out).expect("encodable");
        out.freeze()
    }

    #[test]
    fn parser_reports_complete_batches_and_consumes_each_response() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind a listener");
        let host_port = listener.local_addr().expect("local address").to_string();
        let sending = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("accepted");
            for code in [0, 6, 0] {
                stream.write_all(&answer(code)).expect("written");
            }
        });
        let mut connection =
            BlockingConnection::connect(&BrokerEndpoint { host_port, ..BrokerEndpoint::default() })
                .expect("connected");
        for has_error in [false, true, false] {
            let mut seen = Vec::new();
            let result = read_fetch_response(&mut connection, |index, header| {
                seen.push((index, header.record_count));
                Ok(())
            });
            if has_error {
                assert!(matches!(result, Err(ConnectionError::Refused { .. })));
            } else {
                result.expect("valid response");
                assert_eq!(seen, [(4, 3), (4, 1), (2, 1), (2, 3)]);
            }
        }
        sending.join().expect("sent");
    }
}
