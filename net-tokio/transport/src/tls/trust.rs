//! Decides whether a peer's certificate is trusted, by the same rules as Java.
//!
//! A certificate is trusted if a trusted CA issued it, or if it is in the trust store itself. Unlike
//! Java, Verdict rejects SHA-1 signatures and RSA keys shorter than 2048 bits.

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DistinguishedName};
use x509_parser::oid_registry as oid;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::signature_algorithm::SignatureAlgorithm;

use super::aws_lc::{self, PathError};
use super::error::{CertificateProblem, KeyStoreError, RejectedCertificate};
use super::name_based_path;

const RSA_BITS_MIN: usize = 2048;

/// The side of the connection that presents the certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    Server,
}

/// The certificates of a trust store.
#[derive(Debug)]
pub(super) struct TrustStore {
    anchors: Vec<Anchor>,
}

#[derive(Debug)]
struct Anchor {
    certificate: CertificateDer<'static>,
    /// The subject in DER.
    subject: Vec<u8>,
}

impl TrustStore {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, KeyStoreError> {
        let anchor = |certificate: CertificateDer<'static>| {
            let parsed = parse(&certificate).map_err(|_| KeyStoreError::InvalidCertificate)?;
            Ok(Anchor { subject: parsed.subject().as_raw().to_vec(), certificate })
        };
        let anchors: Vec<Anchor> =
            certificates.into_iter().map(anchor).collect::<Result<_, KeyStoreError>>()?;
        if anchors.is_empty() {
            return Err(KeyStoreError::NoTrustedCertificate);
        }
        Ok(Self { anchors })
    }

    /// Returns the subjects of the trusted certificates, which help a client to select its own.
    pub(super) fn subjects(&self) -> Vec<DistinguishedName> {
        self.anchors.iter().map(|anchor| anchor.subject.clone().into()).collect()
    }

    /// Verifies the certificate of a peer.
    pub(super) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let parsed = parse(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let checked = if self.anchors.iter().any(|anchor| anchor.certificate == *leaf) {
            check_key_size(&parsed)
        } else {
            let chain: Vec<&[u8]> =
                [leaf].into_iter().chain(intermediates).map(AsRef::as_ref).collect();
            self.verify_chain(&chain, now.as_secs().cast_signed())
                .and_then(|()| check_usage(&parsed, role))
        };
        checked.map_err(|problem| rejection(&parsed, problem))
    }

    /// Tries each anchor that has the name of an issuer. Two CAs have the same name during a key
    /// rotation, and AWS-LC would try only one of them.
    fn verify_chain(&self, chain: &[&[u8]], now_s: i64) -> Result<(), CertificateProblem> {
        let parsed: Vec<_> = chain.iter().map(|der| parse(der)).collect::<Result<_, _>>()?;
        let is_issuer =
            |anchor: &&Anchor| parsed.iter().any(|it| it.issuer().as_raw() == anchor.subject);
        let issuer = parsed.last().map(|last| last.issuer().to_string()).unwrap_or_default();
        let mut problem = CertificateProblem::UnknownIssuer { issuer };
        for anchor in self.anchors.iter().filter(is_issuer) {
            let path = aws_lc::verify_path(chain, &anchor.certificate, now_s).or_else(|error| {
                name_based_path::find(chain, &anchor.certificate, now_s).ok_or(error)
            });
            let found = match path {
                Ok(path) => match check_strength(&path) {
                    Ok(()) => return Ok(()),
                    Err(problem) => problem,
                },
                Err(PathError::Malformed) => CertificateProblem::Malformed,
                Err(PathError::Expired) => CertificateProblem::Expired,
                Err(PathError::NotYetValid) => CertificateProblem::NotYetValid,
                Err(PathError::Other(reason)) => CertificateProblem::InvalidChain { reason },
            };
            // The failure for a CA that only shares the issuer's name would suggest the wrong remedy.
            if matches!(problem, CertificateProblem::UnknownIssuer { .. })
                || chain.iter().any(|it| aws_lc::is_signed_by(it, &anchor.certificate))
            {
                problem = found;
            }
        }
        Err(problem)
    }
}

/// Verifies that a server's certificate is for the host that the client connected to.
pub(super) fn verify_host(leaf: &[u8], host: &ServerName<'_>) -> Result<(), rustls::Error> {
    if aws_lc::matches_host(leaf, host) {
        return Ok(());
    }
    let parsed = parse(leaf).map_err(|_| CertificateError::BadEncoding)?;
    Err(rejection(&parsed, CertificateProblem::WrongHost { host: host.to_str().into_owned() }))
}

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateProblem> {
    X509Certificate::from_der(der)
        .map(|(_, parsed)| parsed)
        .map_err(|_| CertificateProblem::Malformed)
}

fn rejection(leaf: &X509Certificate<'_>, problem: CertificateProblem) -> rustls::Error {
    RejectedCertificate { subject: leaf.subject().to_string(), problem }.into()
}

/// Checks the keys and signatures of a path. Nothing relies on the anchor's own signature.
fn check_strength(path: &[Vec<u8>]) -> Result<(), CertificateProblem> {
    for (index, der) in path.iter().enumerate() {
        let certificate = parse(der)?;
        check_key_size(&certificate)?;
        if index + 1 < path.len() && !has_strong_signature(&certificate) {
            return Err(CertificateProblem::WeakSignature {
                holder: certificate.subject().to_string(),
            });
        }
    }
    Ok(())
}

fn has_strong_signature(certificate: &X509Certificate<'_>) -> bool {
    let algorithm = &certificate.signature_algorithm;
    if let Ok(SignatureAlgorithm::RSASSA_PSS(parameters)) = SignatureAlgorithm::try_from(algorithm)
    {
        return [oid::OID_NIST_HASH_SHA256, oid::OID_NIST_HASH_SHA384, oid::OID_NIST_HASH_SHA512]
            .contains(parameters.hash_algorithm_oid());
    }
    [
        oid::OID_PKCS1_SHA256WITHRSA,
        oid::OID_PKCS1_SHA384WITHRSA,
        oid::OID_PKCS1_SHA512WITHRSA,
        oid::OID_SIG_ECDSA_WITH_SHA256,
        oid::OID_SIG_ECDSA_WITH_SHA384,
        oid::OID_SIG_ECDSA_WITH_SHA512,
        oid::OID_SIG_ED25519,
    ]
    .contains(&algorithm.algorithm)
}

pub(super) fn check_key_size(certificate: &X509Certificate<'_>) -> Result<(), CertificateProblem> {
    let key = certificate.public_key();
    if ![oid::OID_PKCS1_RSAENCRYPTION, oid::OID_PKCS1_RSASSAPSS].contains(&key.algorithm.algorithm)
    {
        return Ok(());
    }
    let (_, key) = RSAPublicKey::from_der(&key.subject_public_key.data)
        .map_err(|_| CertificateProblem::Malformed)?;
    let bits = 8 * key.modulus.iter().skip_while(|byte| **byte == 0).count();
    if bits < RSA_BITS_MIN {
        return Err(CertificateProblem::ShortKey {
            holder: certificate.subject().to_string(),
            bits,
        });
    }
    Ok(())
}

/// Checks that the issuer allows the key to be used in this role.
fn check_usage(leaf: &X509Certificate<'_>, role: Role) -> Result<(), CertificateProblem> {
    let usage = leaf.key_usage().map_err(|_| CertificateProblem::Malformed)?;
    if usage.is_some_and(|usage| !usage.value.digital_signature()) {
        return Err(CertificateProblem::Usage {
            extension: "keyUsage",
            missing: "digitalSignature",
        });
    }
    let extended = leaf.extended_key_usage().map_err(|_| CertificateProblem::Malformed)?;
    let Some(extended) = extended.map(|it| it.value).filter(|it| !it.any) else { return Ok(()) };
    let (is_allowed, missing) = match role {
        Role::Client => (extended.client_auth, "clientAuth"),
        Role::Server => (extended.server_auth, "serverAuth"),
    };
    if is_allowed {
        Ok(())
    } else {
        Err(CertificateProblem::Usage { extension: "extendedKeyUsage", missing })
    }
}
