//! Warns of certificates that end soon, while there is time to renew them.

use x509_parser::prelude::{FromDer, X509Certificate};

use crate::clock::wall_ms;

const DAY_S: i64 = 24 * 60 * 60;
/// How long before its end a certificate is warned of.
const DAYS: i64 = 30;

/// Writes a line for each certificate that ends within [`DAYS`], or has ended.
pub(super) fn warn<'a>(listener: &str, certificates: impl Iterator<Item = &'a [u8]>) {
    for certificate in certificates {
        if let Some(line) = warning(certificate, wall_ms() / 1000) {
            tracing::warn!("{listener}: {line}");
        }
    }
}

/// What to say of a certificate at a time, in seconds since 1970.
pub(super) fn warning(certificate: &[u8], now_s: i64) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let left_s = certificate.validity().not_after.timestamp() - now_s;
    let subject = certificate.subject();
    match left_s / DAY_S {
        DAYS.. => None,
        _ if left_s < 0 => {
            Some(format!("the certificate of {subject} has ended, so clients refuse it"))
        }
        days => Some(format!("the certificate of {subject} ends in {days} days: renew it")),
    }
}
