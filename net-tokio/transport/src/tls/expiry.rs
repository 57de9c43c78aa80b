//! Warns about certificates that expire soon, while there is time to renew them.

use x509_parser::prelude::{FromDer, X509Certificate};

use crate::clock::wall_ms;

const DAY_S: i64 = 24 * 60 * 60;
/// The number of days before expiry at which the warnings start.
const WARNING_DAYS: i64 = 30;

/// Logs a warning for each certificate that has expired or expires within [`WARNING_DAYS`] days.
pub(super) fn warn<'a>(listener: &str, certificates: impl Iterator<Item = &'a [u8]>) {
    for certificate in certificates {
        if let Some(line) = warning(certificate, wall_ms() / 1000) {
            tracing::warn!(listener, "{line}");
        }
    }
}

/// Returns the warning for a certificate at `now_s` seconds since the Unix epoch, if one is due.
pub(super) fn warning(certificate: &[u8], now_s: i64) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let left_s = certificate.validity().not_after.timestamp() - now_s;
    let subject = certificate.subject();
    match left_s / DAY_S {
        WARNING_DAYS.. => None,
        _ if left_s < 0 => Some(format!(
            "the certificate for {subject} has expired and clients will reject it; renew it"
        )),
        days => Some(format!("the certificate for {subject} expires in {days} days; renew it")),
    }
}
