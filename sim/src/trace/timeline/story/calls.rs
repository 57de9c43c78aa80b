//! The calls of the clients. All attempts of a call share the line of the last one.

use kacrab_protocol::generated::ErrorCode;
use verdict_core::error::is_retriable;
use verdict_core::wire::{Request, Response, code_name, code_of};

use super::{Actor, Line, Stage, Story};
use crate::history::ClientId;
use crate::requests::{RequestKey, partition_list, partitions_of};
use crate::trace::timeline::display::{api_name, response_hash_inputs};
use crate::trace::timeline::labels::records_of;

const NO_RESPONSE: &str = "no response";

/// A call that its client may still retry.
#[derive(Clone, Debug)]
pub(super) struct OpenCall {
    client: ClientId,
    name: String,
    pub(super) records: Vec<u64>,
    partitions: String,
    /// The last attempt, and (next field) its result so far.
    key: RequestKey,
    result: String,
    earlier_results: Vec<String>,
    /// The index of its line.
    line: Option<usize>,
}

/// Returns the name of a call, or `None` for a request that changes nothing or repeats all the time.
fn call_name(request: &Request, partitions: &str) -> Option<String> {
    Some(match request {
        Request::InitProducerId(init) if init.keep_prepared_txn => {
            "init, keeping the transaction".to_owned()
        }
        Request::InitProducerId(init) if init.producer_id >= 0 => "bump".to_owned(),
        Request::InitProducerId(_) => "init".to_owned(),
        Request::AddPartitionsToTxn(_) => format!("add {partitions}"),
        Request::AddOffsetsToTxn(add) => format!("add {}", add.group_id.as_str()),
        Request::Produce(_) => "send ".to_owned(),
        Request::TxnOffsetCommit(commit) => {
            let all = commit.topics.iter().flat_map(|topic| &topic.partitions);
            let offsets = all.map(|it| format!("p{} at {}", it.partition, it.committed_offset));
            format!("offsets {} {}", commit.group_id.as_str(), Vec::from_iter(offsets).join(", "))
        }
        Request::OffsetCommit(commit) => format!("commit offsets of {}", commit.group_id.as_str()),
        Request::EndTxn(end) => if end.committed { "commit" } else { "abort" }.to_owned(),
        Request::JoinGroup(join) => format!("join {}", join.group_id.as_str()),
        Request::LeaveGroup(leave) => format!("leave {}", leave.group_id.as_str()),
        Request::WriteTxnMarkers(_) => format!("marker {partitions}"),
        Request::ShareAcknowledge(_)
        | Request::CreateTopics(_)
        | Request::DeleteTopics(_)
        | Request::CreatePartitions(_)
        | Request::DeleteRecords(_)
        | Request::DeleteGroups(_)
        | Request::UpdateFeatures(_)
        | Request::IncrementalAlterConfigs(_) => api_name(request).to_owned(),
        _ => return None,
    })
}

pub(crate) fn result_of(response: &Response, partitions: &str) -> String {
    match response {
        _ if code_of(response) != 0 => code_name(code_of(response)),
        Response::InitProducerId(init) => format!("ok, epoch {}", init.producer_epoch),
        Response::Produce(_) => {
            format!("ok, {partitions} offset {}", response_hash_inputs(response).1)
        }
        _ => "ok".to_owned(),
    }
}

impl Story {
    pub(in crate::trace) fn request(
        &mut self,
        now_us: u64,
        client: ClientId,
        key: RequestKey,
        request: &Request,
    ) {
        if self.stage != Stage::Workload {
            return;
        }
        let partitions = partition_list(&partitions_of(request));
        let Some(name) = call_name(request, &partitions) else { return };
        let records = records_of(request);
        let is_same =
            |call: &OpenCall| (call.client, &call.name, &call.records) == (client, &name, &records);
        let call = match self.calls.iter().position(is_same) {
            Some(at) => {
                let mut call = self.calls.remove(at);
                if !call.earlier_results.contains(&call.result) {
                    call.earlier_results.push(call.result.clone());
                }
                OpenCall { key, ..call }
            }
            None => {
                let (result, earlier_results, line) = Default::default();
                OpenCall { client, name, records, partitions, key, result, earlier_results, line }
            }
        };
        let call = self.set_result(now_us, call, NO_RESPONSE.to_owned());
        self.calls.push(call);
    }

    /// Adds a response that has reached its client.
    pub(crate) fn response(&mut self, now_us: u64, key: RequestKey, response: &Response) {
        let Some(at) = self.calls.iter().position(|call| call.key == key) else { return };
        let call = self.calls.remove(at);
        let result = result_of(response, &call.partitions);
        let call = self.set_result(now_us, call, result);
        let code = ErrorCode::from(code_of(response));
        if is_retriable(code)
            || matches!(code, ErrorCode::ConcurrentTransactions | ErrorCode::MemberIdRequired)
        {
            self.calls.push(call);
        }
    }

    /// Keeps the calls of a client as they are, because it has crashed or has given them up.
    pub(in crate::trace) fn end_calls(&mut self, client: ClientId) {
        self.calls.retain(|call| call.client != client);
    }

    fn set_result(&mut self, at_us: u64, mut call: OpenCall, result: String) -> OpenCall {
        if let Some(earlier) = call.line.replace(self.lines.len()) {
            self.lines[earlier] = None;
        }
        let others = call.earlier_results.iter().filter(|earlier| **earlier != result);
        let others = Vec::from_iter(others.map(String::as_str)).join(", ");
        let tail = match others.as_str() {
            "" => format!(": {result}"),
            _ => format!(": {result} (retried after {others})"),
        };
        let actor = Actor::Numbered(format!("c{}", call.client));
        self.lines.push(Some(Line {
            at_us,
            actor,
            head: call.name.clone(),
            records: call.records.clone(),
            tail,
        }));
        OpenCall { result, ..call }
    }
}
