//! Estimates the memory of the responses whose size depends on stored state, and not on their request.

use bytes::{Bytes, BytesMut};

use super::generated_apis::generated_messages;
use super::{Response, flexible};

/// The memory of a response and of its encoded form, for each encoded byte.
const BYTES_PER_ENCODED_BYTE: usize = 16;
/// The same for a partition of a Fetch response, apart from its records.
const FETCHED_PARTITION_BYTES: usize = 512;

/// Expands to a pattern for the keys or the responses of the generated APIs that describe stored state.
macro_rules! describing {
    ($type:ident $(, $fields:tt)?) => {
        $type::Metadata $($fields)?
            | $type::OffsetFetch $($fields)?
            | $type::DescribeGroups $($fields)?
            | $type::ListGroups $($fields)?
            | $type::ConsumerGroupDescribe $($fields)?
            | $type::ShareGroupDescribe $($fields)?
            | $type::DescribeShareGroupOffsets $($fields)?
            | $type::ReadShareGroupState $($fields)?
            | $type::DescribeProducers $($fields)?
            | $type::DescribeTransactions $($fields)?
            | $type::ListTransactions $($fields)?
            | $type::DescribeAcls $($fields)?
            | $type::DeleteAcls $($fields)?
            | $type::DescribeConfigs $($fields)?
            | $type::ListConfigResources $($fields)?
            | $type::DescribeLogDirs $($fields)?
            | $type::DescribeTopicPartitions $($fields)?
            | $type::ElectLeaders $($fields)?
            | $type::DescribeClientQuotas $($fields)?
            | $type::DescribeUserScramCredentials $($fields)?
            | $type::DescribeDelegationToken $($fields)?
            | $type::CreateTopics $($fields)?
    };
}
pub(super) use describing;

impl Response {
    /// Returns an upper bound on the memory for the stored state that the response describes, apart from
    /// records.
    #[doc(hidden)]
    #[must_use]
    pub fn state_memory_bytes(&self, version: i16) -> usize {
        match self {
            Self::Fetch(fetch) => {
                let topics = fetch.data.responses.iter();
                topics.map(|it| it.partitions.len()).sum::<usize>() * FETCHED_PARTITION_BYTES
            }
            describing!(Self, (_)) | Self::StreamsGroupDescribe(_) | Self::JoinGroup(_) => {
                self.encoded_bytes(version) * BYTES_PER_ENCODED_BYTE
            }
            _ => 0,
        }
    }

    /// Returns the size of the records that the response has in memory.
    #[doc(hidden)]
    #[must_use]
    pub fn record_bytes(&self) -> usize {
        match self {
            Self::Fetch(fetch) => fetch.records.iter().flatten().flatten().map(Bytes::len).sum(),
            Self::ShareFetch(data) => {
                let partitions = data.responses.iter().flat_map(|topic| &topic.partitions);
                partitions.filter_map(|it| it.records.as_ref()).map(Bytes::len).sum()
            }
            _ => 0,
        }
    }

    /// Returns 0 for a response that cannot be encoded, which closes its connection.
    fn encoded_bytes(&self, version: i16) -> usize {
        macro_rules! measure {
            ($($name:ident $request:ident $response:ident,)*) => {
                match self {
                    $(Self::$name(data) => data.encoded_len(version).unwrap_or(0),)*
                    Self::StreamsGroupDescribe(data) => {
                        let mut out = BytesMut::new();
                        flexible::write(data, &mut out, version).map_or(0, |()| out.len())
                    }
                    _ => unreachable!("the response does not describe stored state"),
                }
            };
        }
        generated_messages!(measure)
    }
}
