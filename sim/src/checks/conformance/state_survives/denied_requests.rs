//! A denied request has no effect on other users.
//!
//! The requests of a random run are sent again to two copies of the broker. Some are left out, so that the
//! others meet gaps and missing state. One copy also gets any of them from a user who may do nothing, with
//! the same producer ids, member ids and epochs. Each response must be the same on both, at the same time.

use serde_json::{Value, json};

use super::json::{difference, error_code};
use super::{CheckFailure, CheckResult, Run, STEPS, SentRequest, USERS, access, describe, topics};

const DENIED_USER: usize = 2;
/// Users with the same client id share its quota, as in Kafka.
const DENIED_CLIENT_ID: &str = "denied";
/// The errors for a topic, a group, the cluster and a transactional id.
const AUTHORIZATION_FAILED: [i64; 4] = [29, 30, 31, 53];

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    access::deny_everything(run, USERS[DENIED_USER])?;
    let start = run.broker.clone();
    let known = run.changes.len();
    topics::change_topic(run)?;
    let steps = STEPS.map(|(step, weight)| vec![step; weight]).concat();
    for _ in 0..40 {
        run.pick(&steps)(run)?;
        run.broker.pass_ms(1)?;
    }
    let mut requests = run.changes.split_off(known);
    requests.retain(|request| !request.api.ends_with("Acls"));
    run.broker = start.clone();
    let mut control = start;
    for request in &requests {
        if run.one_in(3) {
            send_if_denied(run, run.pick(&requests.iter().collect::<Vec<_>>()))?;
        }
        if run.one_in(3) {
            send_if_denied(run, request)?;
        }
        if request.api != "CreateTopics" && run.one_in(5) {
            send_if_denied(run, request)?;
            continue;
        }
        let mut send = |run: &mut Run<'_>| run.send_again(request);
        if !compare(run, &mut control, request.api, &mut send)? {
            return Ok(());
        }
    }
    compare(run, &mut control, "the state", &mut describe::all_but_partitions).map(drop)
}

/// Sends a request as the user who may do nothing. Some need no permission, and those are undone.
fn send_if_denied(run: &mut Run<'_>, request: &SentRequest) -> CheckResult {
    let before = run.broker.clone();
    let client_id = std::mem::replace(&mut run.client_id, DENIED_CLIENT_ID);
    run.user = DENIED_USER;
    let response = run.send_again(request)?;
    run.user = 0;
    run.client_id = client_id;
    if !AUTHORIZATION_FAILED.contains(&error_code(&response)) {
        run.broker = before;
        run.changes.pop();
    }
    Ok(())
}

/// Runs `work` on both brokers. Returns whether it got its responses, which a request that depends on an
/// omitted one may not.
fn compare(
    run: &mut Run<'_>,
    control: &mut super::SingleBroker,
    what: &str,
    work: &mut dyn FnMut(&mut Run<'_>) -> CheckResult<Value>,
) -> CheckResult<bool> {
    let mut outcome = |run: &mut Run<'_>| {
        let result = work(run).map_err(|CheckFailure(what)| what);
        json!({"result": result, "time": run.broker.now.wall_ms})
    };
    let known = run.changes.len();
    std::mem::swap(&mut run.broker, control);
    let expected = outcome(run);
    std::mem::swap(&mut run.broker, control);
    run.changes.truncate(known);
    let actual = outcome(run);
    if actual != expected {
        let difference = difference(&expected, &actual);
        return Err(CheckFailure(format!("denied requests have changed {what}: {difference}")));
    }
    Ok(actual["result"].get("Ok").is_some())
}
