//! Describes what a run that makes no progress is waiting for.

use verdict_core::marks::Mark;
use verdict_core::node::NodeView;

use super::{RunPhase, World};
use crate::history::{ClientId, Event};
use crate::marks;

/// The number of open transactions that are described for each broker.
const TRANSACTIONS_MAX: usize = 4;

/// Describes the logs that a broker has not loaded and its open transactions, each after a comma.
fn coordinator_state(view: NodeView<'_>) -> String {
    let metrics = view.metrics();
    let mut parts = Vec::new();
    for log in view.loading_logs() {
        parts.push(format!(
            "it is still loading {log} ({} failed loads)",
            marks::count(Mark::LoadFailed)
        ));
    }
    for open in metrics.transactions.iter().take(TRANSACTIONS_MAX) {
        let what = if open.state.is_prepared() { "outstanding markers" } else { "partitions" };
        parts.push(format!(
            "{:.20} is {:?} with epoch {} and {} {what}",
            open.transactional_id, open.state, open.producer_epoch, open.partitions
        ));
    }
    parts.iter().flat_map(|part| [", ", part]).collect()
}

impl World {
    /// Describes the clients that the current phase waits for, and the state of each broker.
    fn describe_waiting(&self) -> String {
        let node = self.brokers.iter().map(|broker| {
            let state = match (&broker.node, &broker.fatal_error, broker.ready) {
                (None, ..) => "down".to_owned(),
                (_, Some(reason), _) => format!("in a fatal error state ({reason})"),
                (_, None, false) => "not ready".to_owned(),
                (Some(node), None, true) => format!("ready{}", coordinator_state(node.view())),
            };
            format!("b{} is {state}", broker.index)
        });
        let waiting = self.clients.iter().enumerate().filter(|(at, client)| {
            let is_awaited = match self.phase {
                RunPhase::Create | RunPhase::Audit => *at == 0,
                RunPhase::Prove => *at == self.proving,
                RunPhase::WindDown => self.holds_up_wind_down(client),
                _ => *at > 0,
            };
            is_awaited && !client.is_done()
        });
        let waiting = waiting.map(|(at, client)| {
            format!("c{at} ({}) {}", client.role().description, client.waits_for())
        });
        let fault = self.permanent_fault.as_ref().map(|fault| fault.description.clone());
        let all: Vec<String> = waiting.chain(node).chain(fault).collect();
        format!("in phase {:?}, {}", self.phase, all.join("; "))
    }

    pub(super) fn report_stuck(&mut self, reason: &str) {
        let client: ClientId = 0;
        self.is_stuck = true;
        let reason = format!("{reason}; {}", self.describe_waiting());
        self.env.note(client, Event::Stuck { reason });
        self.enter(RunPhase::Over);
    }
}

#[cfg(test)]
mod tests {
    use crate::scenario::Scenario;
    use crate::trace::Trace;

    #[test]
    fn healthy_coordinator_of_a_cluster_is_not_reported_as_loading() {
        let text = "title = 't'\n[cluster]\nbrokers = 2\n[[client]]\nkind = 'v2'\nid = 't'\nops = ['init']";
        let mut report = String::new();
        Scenario::parse(text).unwrap().run_with(Trace::quiet(), |world| {
            world.run();
            report = world.describe_waiting();
        });
        assert!(report.ends_with("b0 is ready; b1 is ready"), "{report}");
    }
}
