//! Ties the fault points of an unusual transaction to a record key.
//!
//! A consumer takes several partitions in an order that differs between runs, so the number of a request
//! would often belong to an ordinary transaction.

use std::collections::{BTreeMap, BTreeSet};

use super::move_points::{is_counted_by, requests};
use super::outcome::RunResult;
use super::traffic::{Traffic, Write};
use super::transaction_classes::TransactionClass;
use crate::fault_injection::{Fault, RequestInfo, TransactionKeys};

/// A request of a transactional producer in the run without faults.
struct KeyedRequest<'a> {
    info: &'a RequestInfo,
    /// The keys of input records that a trigger sees at this request.
    keys: BTreeSet<String>,
    class: Option<TransactionClass>,
}

pub(super) struct KeyTriggers<'a> {
    traffic: &'a Traffic,
    requests: Vec<KeyedRequest<'a>>,
    usual_class: Option<TransactionClass>,
}

impl<'a> KeyTriggers<'a> {
    /// Returns `None` if the input has only one order.
    pub(super) fn of(
        baseline: &'a RunResult,
        classes: &[Option<TransactionClass>],
    ) -> Option<Self> {
        let RunResult { events, traffic, snapshot, .. } = baseline;
        let consumed = traffic.consumed_topics();
        let input =
            snapshot.records.iter().filter(|it| consumed.contains(it.partition.topic.as_str()));
        if input.clone().map(|it| &it.partition).collect::<BTreeSet<_>>().len() < 2 {
            return None;
        }
        // Other keys may be random.
        let input_keys: BTreeSet<&[u8]> = input.filter_map(|it| it.record.key.as_deref()).collect();
        let mut latest = TransactionKeys::default();
        let mut keyed = Vec::new();
        for (info, _) in requests(events, traffic) {
            let batches = traffic.write_of(info).into_iter().flat_map(Write::batches);
            let is_input = |key: &str| input_keys.contains(key.as_bytes());
            let keys = info.id.as_ref().map(|id| {
                let all = latest.on_request(id, info.api, batches.map(|it| &it.batch), is_input);
                all.clone()
            });
            keyed.push(KeyedRequest { info, keys: keys.unwrap_or_default(), class: None });
        }
        // A request that adds to a transaction belongs to that of the next write with its id.
        let mut next_class = BTreeMap::new();
        let mut counts = BTreeMap::<_, usize>::new();
        for request in keyed.iter_mut().rev() {
            if let Some(index) = traffic.write_index(request.info) {
                next_class.insert(&request.info.id, classes[index]);
            }
            request.class = next_class.get(&request.info.id).copied().flatten();
            if request.info.api == "EndTxn" {
                *counts.entry(request.class).or_default() += 1;
            }
        }
        let (usual_class, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        Some(Self { traffic, requests: keyed, usual_class })
    }

    pub(super) fn apply(&self, fault: &mut Fault) {
        let counted = self.requests.iter().filter(|it| is_counted_by(fault, it.info, self.traffic));
        let counted: Vec<_> = counted.take(fault.nth as usize).collect();
        if let Some(target) = counted.last()
            && target.class.is_some_and(|class| Some(class) != self.usual_class)
            && let Some(key) = target.keys.first()
        {
            fault.nth = counted.iter().filter(|it| it.keys.contains(key)).count() as u64;
            fault.at.key = Some(key.clone());
        }
    }
}
