//! Warns about certificates that expire soon, while there is time to renew them.

use super::trust;
use crate::clock::wall_ms;

const DAY_S: i64 = 24 * 60 * 60;
/// The number of days before expiry at which the warnings start.
const WARNING_DAYS: i64 = 30;

/// The time at which a certificate expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateExpiry {
    /// The subject of the certificate.
    pub subject: String,
    /// The end of the validity period, in seconds since the Unix epoch.
    pub not_after_s: i64,
}

impl CertificateExpiry {
    pub(super) fn of(certificate: &[u8]) -> Option<Self> {
        let certificate = trust::parse(certificate).ok()?;
        let not_after_s = certificate.validity().not_after.timestamp();
        Some(Self { subject: certificate.subject().to_string(), not_after_s })
    }
}

/// Logs a warning for each certificate that has expired or expires within [`WARNING_DAYS`] days.
pub(super) fn warn(listener: &str, expiries: &[CertificateExpiry]) {
    for line in expiries.iter().filter_map(|expiry| warning(expiry, wall_ms() / 1000)) {
        tracing::warn!(listener, "{line}");
    }
}

/// Returns the warning for a certificate at `now_s` seconds since the Unix epoch, if one is due.
pub(super) fn warning(expiry: &CertificateExpiry, now_s: i64) -> Option<String> {
    let subject = &expiry.subject;
    let left_s = expiry.not_after_s - now_s;
    match left_s / DAY_S {
        WARNING_DAYS.. => None,
        _ if left_s < 0 => Some(format!(
            "the certificate for {subject} has expired and clients will reject it; renew it"
        )),
        days => Some(format!("the certificate for {subject} expires in {days} days; renew it")),
    }
}
