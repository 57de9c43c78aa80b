//! Tests with keys, certificates and subjects in all supported formats. `tests/stores/make.sh`
//! generates the files.

use std::fs;
use std::path::Path;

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
fn client_certificate_whose_key_may_not_sign_is_rejected() {
    use rustls::server::danger::ClientCertVerifier;

    let certificates = keystores::trusted_of_pem(&text("key-usage.pem")).expect("readable");
    let [ca, signing, other] = &certificates[..] else { panic!("three certificates") };
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = ClientVerifier::new(vec![ca.clone()], true, &provider).expect("a CA");
    let (_, parsed) = x509_parser::parse_x509_certificate(other).expect("readable");
    let issued_s = parsed.validity().not_before.timestamp().cast_unsigned();
    let now =
        rustls::pki_types::UnixTime::since_unix_epoch(std::time::Duration::from_secs(issued_s));
    verifier.verify_client_cert(signing, &[], now).expect("it may sign");
    let error = verifier.verify_client_cert(other, &[], now).expect_err("it may not sign");
    assert!(error.to_string().contains("lacks digitalSignature"), "{error}");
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
    let (_, read) = x509_parser::parse_x509_certificate(certificate).expect("readable");
    let end = read.validity().not_after.timestamp();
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
