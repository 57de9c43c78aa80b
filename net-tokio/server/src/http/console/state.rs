//! The section of the overview that shows the memory of the state that clients create.

use maud::{Html, html};
use verdict_core::node::{StateKind, StateUsage};

use super::context::{PageContext, WholeBroker};
use super::format::{bytes, display_name, number};

/// The number of creators listed for each kind of state.
const CREATORS_MAX: usize = 3;

pub(super) fn section(context: &PageContext<'_>, broker: &WholeBroker<'_>) -> Html {
    let memory = broker.metrics.state_memory();
    let is_full = |usage: &StateUsage| usage.bytes >= usage.bytes_max;
    html! {
        section.bad[memory.kinds.iter().any(is_full)] aria-labelledby="state" {
            h2 id="state" { "Memory for client state on this broker" }
            @for usage in &memory.kinds {
                p {
                    strong { (title(usage.kind)) ": " (number(usage.count as u64)) } ", in "
                    (bytes(usage.bytes)) " of " (bytes(usage.bytes_max)) "."
                    @if is_full(usage) {
                        " New ones are rejected. Check the clients below, or raise "
                        code { (usage.kind.property()) } "."
                    }
                }
                @if !usage.creators.is_empty() {
                    ul {
                        @for it in usage.creators.iter().take(CREATORS_MAX) {
                            li {
                                (number(it.count)) " created by " (context.client(&format!("{} at {}", it.principal, it.host)))
                                ", most recently with client id " code { (display_name(&it.client_id)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn title(kind: StateKind) -> &'static str {
    match kind {
        StateKind::Producers => "Producers in all partitions",
        StateKind::TransactionalIds => "Transactional ids",
        StateKind::Groups => "Groups",
        StateKind::AbortedTransactions => "Aborted transactions in all partitions",
        other => other.name(),
    }
}
