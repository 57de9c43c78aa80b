//! Tests with keys, certificates and subjects in all supported formats. `tests/stores/make.sh`
//! generates the files.

use std::fs;
use std::path::Path;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::*;

fn file(name: &str) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/stores").join(name);
    fs::read(path).expect("read the test file")
}

fn passwords(store: &str) -> keystores::StorePasswords {
    keystores::StorePasswords { store: Some(store.to_owned()), key: None }
}

fn text(name: &str) -> String {
    String::from_utf8(file(name)).expect("PEM is text")
}

#[test]
fn same_key_is_loaded_from_every_format() {
    let plain = keystores::identity_of_pem(&text("server.pem"), &passwords("")).expect("readable");
    for name in [
        "openssl.p12",
        "openssl-legacy.p12",
        "keytool.p12",
        "keytool-legacy.p12",
        "keytool.jks",
        "encrypted.pem",
        "encrypted-3des.pem",
    ] {
        let found = if name.ends_with("pem") {
            let key = Some("changeit".to_owned());
            let passwords = keystores::StorePasswords { store: None, key };
            vec![keystores::identity_of_pem(&text(name), &passwords).expect(name)]
        } else {
            keystores::identities(&file(name), &passwords("changeit")).expect(name)
        };
        let [found] = &found[..] else { panic!("{name}: {} keys", found.len()) };
        assert_eq!(found.chain[0], plain.chain[0], "{name}");
        let provider = aws_lc_rs::default_provider();
        let (key, chain) = (found.key.clone_key(), found.chain.clone());
        let certified = rustls::sign::CertifiedKey::from_der(chain, key, &provider);
        certified.expect(name).keys_match().expect("the key matches the certificate");
    }
}

#[test]
fn wrong_password_or_format_is_reported() {
    for name in ["openssl.p12", "openssl-legacy.p12", "keytool.p12", "keytool.jks"] {
        let error = keystores::identities(&file(name), &passwords("change")).expect_err(name);
        assert!(error.to_string().contains("password is wrong"), "{name}: {error}");
    }
    let error = keystores::identity_of_pem(&text("encrypted.pem"), &passwords("changeit"));
    assert!(error.expect_err("no key password").to_string().contains("set ssl.key.password"));
    let error = keystores::identities(&file("server.pem"), &passwords("changeit"));
    assert!(error.expect_err("PEM").to_string().contains("set the store type to PEM"));
}

#[test]
fn wrong_key_password_is_reported_for_every_cipher() {
    let passwords = keystores::StorePasswords { store: None, key: Some("change".to_owned()) };
    for name in ["encrypted.pem", "encrypted-3des.pem"] {
        let error = keystores::identity_of_pem(&text(name), &passwords).expect_err(name);
        assert!(error.to_string().contains("check ssl.key.password"), "{name}: {error}");
    }
}

#[test]
fn trusted_certificates_are_loaded_from_keytool_stores() {
    let ca = keystores::trusted_of_pem(&text("ca.pem")).expect("readable");
    for name in ["trust.p12", "trust.jks"] {
        let trusted = keystores::trusted(&file(name), &passwords("changeit")).expect(name);
        assert_eq!(trusted, ca, "{name}");
    }
    // Java also trusts the certificate of a key entry.
    let certificate =
        keystores::trusted(&file("keytool.jks"), &passwords("changeit")).expect("readable");
    assert_eq!(certificate.len(), 1);
}

#[test]
fn subject_format_matches_java() {
    let expected = text("names.tsv");
    let lines: Vec<(&str, &str)> =
        expected.lines().map(|line| line.split_once('\t').expect("two columns")).collect();
    assert!(lines.len() > 2);
    for (name, expected) in lines {
        let certificates = keystores::trusted_of_pem(&text(name)).expect("readable");
        assert_eq!(
            distinguished_name::subject(&certificates[0]).as_deref(),
            Some(expected),
            "{name}"
        );
    }
}

#[test]
fn expiry_warning_starts_thirty_days_before_expiry() {
    let certificate = &keystores::trusted_of_pem(&text("server.pem")).expect("readable")[0];
    let certificate = &CertificateExpiry::of(certificate).expect("readable");
    let end = certificate.not_after_s;
    const DAY_S: i64 = 24 * 60 * 60;
    for (before_s, expected) in [
        (31 * DAY_S, None),
        (30 * DAY_S - 1, Some("expires in 29 days")),
        (1, Some("expires in 0 days")),
        (-1, Some("has expired")),
    ] {
        let warning = expiry::warning(certificate, end - before_s).unwrap_or_default();
        assert!(warning.contains(expected.unwrap_or_default()), "{warning}");
        assert_eq!(warning.is_empty(), expected.is_none(), "{warning}");
    }
}

fn certificates_of_kind(kind: &str) -> Vec<CertificateDer<'static>> {
    let pem = file(&format!("kinds/{kind}.pem"));
    CertificateDer::pem_slice_iter(&pem).map(|it| it.expect("a certificate")).collect()
}

/// Returns the error message if a trust store with these CAs rejects a kind of client certificate.
fn rejection_of(kind: &str, cas: &[CertificateDer<'static>]) -> Option<String> {
    let store = TrustStore::new(cas.to_vec()).expect("a trust store");
    // 2030-01-01.
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_893_456_000));
    let chain = certificates_of_kind(kind);
    let result = store.verify(&chain[0], &chain[1..], trust::Role::Client, now);
    result.err().map(|error| explain(io::Error::other(error)).to_string())
}

#[test]
fn rejection_is_explained_by_the_issuer_and_not_by_another_ca_of_the_same_name() {
    let [issuer, other] = certificates_of_kind("ca").try_into().expect("two CAs");
    for kind in ["below-any-usage", "below-version-1", "sha-1", "expired"] {
        let expected = rejection_of(kind, std::slice::from_ref(&issuer)).expect("rejected");
        for cas in [[issuer.clone(), other.clone()], [other.clone(), issuer.clone()]] {
            assert_eq!(rejection_of(kind, &cas).as_ref(), Some(&expected), "{kind}");
        }
    }
}

#[test]
fn client_certificate_is_accepted_or_rejected_by_kind() {
    let cas = certificates_of_kind("ca");
    for (kind, problem) in [
        ("version-1", None),
        ("rotated", None),
        ("ca-true", None),
        ("any-usage", None),
        ("pss", None),
        ("below-ca-true", None),
        ("namesake", None),
        ("namesake-version-3", None),
        ("renewed-keyCertSign", None),
        ("renewed-digitalSignature", Some("its chain is invalid")),
        ("namesake-forged", Some("its chain is invalid")),
        ("namesake-expired", Some("its chain is invalid")),
        ("forged", Some("its chain is invalid")),
        ("below-version-1", Some("its chain is invalid")),
        ("below-any-usage", Some("its chain is invalid")),
        ("server-only", Some("its extendedKeyUsage lacks clientAuth")),
        ("cannot-sign", Some("its keyUsage lacks digitalSignature")),
        ("sha-1", Some("is signed with SHA-1")),
        ("rsa-1024", Some("has 1024 bits")),
        ("expired", Some("has expired")),
    ] {
        let message = rejection_of(kind, &cas);
        assert_eq!(message.is_some(), problem.is_some(), "{kind}: {message:?}");
        let message = message.unwrap_or_default();
        assert!(message.contains(problem.unwrap_or_default()), "{kind}: {message}");
    }
}
