//! Failed authentications and certificate expiry.

use verdict_collections::ChunkMap;
use verdict_transport::tls::ListenerTls;

use crate::http::exposition::MetricsWriter;
use crate::metrics::ServerMetrics;
use crate::network::listener_state::ListenerStates;

pub(super) fn write(out: &mut MetricsWriter, metrics: &ServerMetrics, states: &ListenerStates) {
    let name = "verdict_failed_authentications_total";
    out.family(
        name,
        "counter",
        "Number of failed TLS handshakes and SASL authentications, by listener.",
    );
    for listener in &metrics.listeners {
        out.sample(name, &[("listener", &listener.name)], listener.failed_authentications());
    }
    let name = "verdict_tls_certificate_expiry_timestamp_seconds";
    out.family(name, "gauge", "Time at which a certificate expires, by listener and subject.");
    for listener in &states.listeners {
        // Several certificates can have the same subject, but a series must be unique.
        let mut earliest = ChunkMap::new();
        for expiry in listener.security.tls.iter().flat_map(ListenerTls::expiries) {
            let time = earliest.entry(expiry.subject).or_insert(expiry.not_after_s);
            *time = expiry.not_after_s.min(*time);
        }
        for (subject, time) in earliest {
            out.sample(name, &[("listener", &listener.name), ("subject", &subject)], time);
        }
    }
}
