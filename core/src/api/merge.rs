//! Merges the responses to two parts of one request.

use crate::wire::Response;

/// Appends the entries of `other` to a response of the same API.
pub(super) fn merge(response: &mut Response, other: Response) {
    macro_rules! lists {
        ($($api:ident $list:ident $(.$rest:ident)*,)*) => {
            match (response, other) {
                $((Response::$api(one), Response::$api(other)) => {
                    one.$list$(.$rest)*.extend(other.$list$(.$rest)*);
                })*
                _ => unreachable!("merged responses must belong to the same API, and that API must support \
                     splitting"),
            }
        };
    }
    lists! {
        Produce responses,
        TxnOffsetCommit topics,
        OffsetCommit topics,
        ListOffsets topics,
        DeleteRecords topics,
        DescribeProducers topics,
        OffsetForLeaderEpoch topics,
        CreatePartitions results,
        CreateTopics topics,
        DescribeTopicPartitions topics,
        DeleteTopics responses,
        AddPartitionsToTxn results_by_topic_v3_and_below,
        DescribeGroups groups,
        ConsumerGroupDescribe groups,
        ShareGroupDescribe groups,
        StreamsGroupDescribe groups,
        DescribeShareGroupOffsets groups,
        DeleteGroups results,
        OffsetFetch groups,
        DescribeTransactions transaction_states,
        OffsetDelete topics,
        FindCoordinator coordinators,
        DescribeConfigs results,
        AlterConfigs responses,
        IncrementalAlterConfigs responses,
    }
}
