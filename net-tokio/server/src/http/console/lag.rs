//! Corrects the lag that the metrics report, which counts offsets, to the records that are left.

use std::net::Ipv4Addr;
use std::ops::ControlFlow;

use maud::{Markup, html};
use verdict_client::records::RecordStatus;
use verdict_core::access::Principal;

use super::browse::Scanner;
use crate::http::local_client::LocalClient;
use crate::http::snapshot::{BrokerSnapshot, lag_within_log};
use crate::http::{AppState, BootstrapInfo};

/// The largest lag from which markers and aborted records are subtracted, which takes a read of the log.
const EXACT_LAG_MAX: i64 = 20;

/// Renders a note if a group's lag may include offsets that no `read_committed` consumer receives.
pub(super) fn note(info: &BootstrapInfo, lag: u64) -> Markup {
    html! {
        @if lag > 0 && info.has_authorizer {
            p.quiet { "The lag includes transaction markers and aborted records, so it may not return to 0." }
        } @else if lag > EXACT_LAG_MAX.unsigned_abs() {
            p.quiet { "A lag above " (EXACT_LAG_MAX) " in a partition includes transaction markers and \
                aborted records, so it may not return to 0." }
        }
    }
}

/// Returns a snapshot in which the `end` of each committed offset gives the corrected lag.
pub(super) async fn without_markers_and_deleted(
    state: &AppState,
    snapshot: &BrokerSnapshot,
    reads_logs: bool,
) -> BrokerSnapshot {
    let client = if reads_logs {
        LocalClient::connect(state, Ipv4Addr::LOCALHOST.into(), Principal::anonymous()).await
    } else {
        None
    };
    let mut scanner = client.as_ref().map(Scanner::new);
    let mut metrics = snapshot.broker_metrics.clone();
    for committed in metrics.group_figures.iter_mut().flat_map(|group| &mut group.offsets) {
        let Some(lag) = lag_within_log(&snapshot.broker_metrics, committed) else { continue };
        let mut lag = lag.cast_signed();
        let from = committed.end - lag;
        if let Some(scanner) = &mut scanner
            && (1..=EXACT_LAG_MAX).contains(&lag)
        {
            let mut records = 0;
            let scanned = scanner.entries(&committed.partition, from..committed.end, |entry| {
                records += i64::from(!matches!(
                    entry.status,
                    RecordStatus::Marker(_) | RecordStatus::Aborted
                ));
                ControlFlow::Continue(())
            });
            if let Ok(next) = scanned.await {
                lag = records + (committed.end - next).max(0);
            }
        }
        committed.end = committed.offset.max(0).saturating_add(lag);
    }
    snapshot.with_metrics(metrics)
}
