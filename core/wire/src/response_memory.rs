//! Estimates the memory of the responses whose size depends on stored state, and not on their request.

use bytes::BytesMut;

use super::generated_apis::generated_messages;
use super::{Request, Response, flexible};

/// The memory of a response and of its encoded form, for each encoded byte.
const BYTES_PER_ENCODED_BYTE: usize = 16;
/// The same for a partition of a Fetch response, apart from its records.
const FETCHED_PARTITION_BYTES: usize = 512;
/// The number of groups, topics or transactional ids in a narrow description.
const NARROW_RESOURCES_MAX: usize = 4;

/// Expands to a pattern for the requests or the responses of the APIs that describe stored state.
macro_rules! describing {
    ($type:ident) => {
        $type::Metadata(_)
            | $type::OffsetFetch(_)
            | $type::DescribeGroups(_)
            | $type::ListGroups(_)
            | $type::ConsumerGroupDescribe(_)
            | $type::StreamsGroupDescribe(_)
            | $type::ShareGroupDescribe(_)
            | $type::DescribeShareGroupOffsets(_)
            | $type::ReadShareGroupState(_)
            | $type::DescribeProducers(_)
            | $type::DescribeTransactions(_)
            | $type::ListTransactions(_)
            | $type::DescribeAcls(_)
            | $type::DeleteAcls(_)
            | $type::DescribeConfigs(_)
            | $type::ListConfigResources(_)
            | $type::DescribeLogDirs(_)
            | $type::DescribeTopicPartitions(_)
            | $type::ElectLeaders(_)
            | $type::DescribeClientQuotas(_)
            | $type::DescribeUserScramCredentials(_)
            | $type::DescribeDelegationToken(_)
            | $type::CreateTopics(_)
    };
}

impl Request {
    /// Returns whether the response may describe any amount of stored state.
    #[doc(hidden)]
    #[must_use]
    pub const fn describes_state(&self) -> bool {
        matches!(self, describing!(Self))
    }

    /// Returns whether the request is one of those that an application needs in order to run, as opposed
    /// to a tool's request for the state of many resources.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_narrow_description(&self) -> bool {
        let resources = match self {
            Self::Metadata(_) | Self::DescribeTopicPartitions(_) | Self::ReadShareGroupState(_) => {
                1
            }
            Self::OffsetFetch(it) => it.groups.len(),
            Self::DescribeGroups(it) => it.groups.len(),
            Self::ConsumerGroupDescribe(it) => it.group_ids.len(),
            Self::DescribeConfigs(it) => it.resources.len(),
            Self::DescribeTransactions(it) => it.transactional_ids.len(),
            Self::CreateTopics(it) => it.topics.len(),
            _ => return false,
        };
        resources <= NARROW_RESOURCES_MAX
    }
}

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
            describing!(Self) | Self::JoinGroup(_) => {
                self.encoded_bytes(version) * BYTES_PER_ENCODED_BYTE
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
