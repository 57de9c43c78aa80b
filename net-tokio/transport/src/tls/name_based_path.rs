//! Builds a certificate path from names and signatures alone, as Java does.
//!
//! AWS-LC also requires that the authority key identifier matches, which fails after a CA was renewed,
//! and it takes a certificate with the subject of its CA for a self-signed one.

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate, X509Version};

use super::aws_lc;

/// Leaves the extended key usage to the caller, which knows the role of the peer.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// Returns a valid path from `chain[0]` to `anchor` through other members of `chain`.
pub(super) fn find(chain: &[&[u8]], anchor: &[u8], now_s: i64) -> Option<Vec<Vec<u8>>> {
    let (leaf, others) = chain.split_first()?;
    let mut path = vec![leaf.to_vec()];
    if !is_version_1_issued_by(leaf, anchor, now_s)? {
        path.extend(intermediates(leaf, others, anchor, now_s)?);
    }
    path.push(anchor.to_vec());
    let mut issuers = path[1..].iter().zip(0..);
    issuers.all(|(der, cas_below)| may_issue(der, cas_below) == Some(true)).then_some(path)
}

/// `webpki` cannot parse X.509 version 1, which has no extensions to check.
fn is_version_1_issued_by(leaf: &[u8], anchor: &[u8], now_s: i64) -> Option<bool> {
    let (_, subject) = X509Certificate::from_der(leaf).ok()?;
    let (_, issuer) = X509Certificate::from_der(anchor).ok()?;
    Some(
        subject.version() == X509Version::V1
            && subject.issuer().as_raw() == issuer.subject().as_raw()
            && issuer.name_constraints().ok()?.is_none()
            && subject.validity().is_valid_at(ASN1Time::from_timestamp(now_s).ok()?)
            && aws_lc::is_signed_by(leaf, anchor),
    )
}

fn intermediates(leaf: &[u8], others: &[&[u8]], anchor: &[u8], now_s: i64) -> Option<Vec<Vec<u8>>> {
    let leaf = CertificateDer::from(leaf);
    let leaf = EndEntityCert::try_from(&leaf).ok()?;
    let anchor = CertificateDer::from(anchor);
    let anchors = [webpki::anchor_from_trusted_cert(&anchor).ok()?];
    let others: Vec<_> = others.iter().copied().map(CertificateDer::from).collect();
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(now_s.try_into().ok()?));
    let algorithms =
        rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms;
    let path =
        leaf.verify_for_usage(algorithms.all, &anchors, &others, now, AnyUsage, None, None).ok()?;
    Some(path.intermediate_certificates().map(|it| it.der().to_vec()).collect())
}

/// Checks what `webpki` ignores: the key usage of a CA, and the basic constraints of an anchor.
fn may_issue(der: &[u8], cas_below: u32) -> Option<bool> {
    let (_, issuer) = X509Certificate::from_der(der).ok()?;
    if issuer.version() == X509Version::V1 {
        return Some(aws_lc::is_signed_by(der, der));
    }
    let constraints = issuer.basic_constraints().ok()??.value;
    Some(
        constraints.ca
            && constraints.path_len_constraint.is_none_or(|max| cas_below <= max)
            && issuer.key_usage().ok()?.is_none_or(|usage| usage.value.key_cert_sign()),
    )
}
