//! Tests placeholders in secrets, and security settings that would have no effect.

use super::{RawProperties, ServerConfig};

const PLAIN: &str = "listeners=SASL_PLAINTEXT://h:1\nsasl.enabled.mechanisms=PLAIN";
const PLAIN_JAAS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const OAUTH: &str = "listeners=SASL_PLAINTEXT://h:1\nsasl.enabled.mechanisms=OAUTHBEARER
    listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=a.B required;";
const HANDLER: &str = "sasl.server.callback.handler.class";
const UNSIGNED: &str = "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=\
    org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
const PROVIDER: &str = "config.providers=dir
    config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider";

/// Applies one property per line, and returns all errors as one text.
fn apply(lines: &[&str]) -> Result<ServerConfig, String> {
    let mut raw = RawProperties::default();
    lines.iter().flat_map(|it| it.lines()).for_each(|line| raw.add_option(line.trim()));
    let mut config = ServerConfig::default();
    raw.apply(&mut config, true).map_err(|errors| errors.join("\n"))?;
    Ok(config)
}

#[track_caller]
fn assert_rejected(lines: &[&str], name: &str, reason: &str) {
    let errors = apply(lines).map(drop).expect_err(name);
    let is_expected = |line: &str| line.contains(&format!("{name}: ")) && line.contains(reason);
    assert!(errors.lines().any(is_expected), "{lines:?}: {errors}");
}

/// Returns a directory with a password that looks like a placeholder, and a module that refers to it.
fn provided_password() -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("password"), "a${b}").unwrap();
    let module = format!("{MODULE} user_a=\"${{dir:{}:password}}\";", dir.path().display());
    (dir, module)
}

#[test]
fn placeholder_in_any_secret_is_rejected() {
    let scram = "listeners=SASL_PLAINTEXT://h:1\nsasl.enabled.mechanisms=SCRAM-SHA-256
        listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=a.B required;";
    let users = format!("{MODULE} user_a=\"${{env:A}}\";");
    for (others, name, value) in [
        (PLAIN, PLAIN_JAAS, &*users),
        (PLAIN, PLAIN_JAAS, "${dir:/missing:jaas}"),
        (scram, "verdict.scram.users", &users),
        ("listeners=SSL://h:1", "ssl.keystore.password", "${A}"),
        ("listeners=SSL://h:1", "listener.name.ssl.ssl.key.password", "$(A)"),
        ("", "delegation.token.secret.key", "{{ key }}"),
        ("", "verdict.bucket", "postgres://u:${A}@h/db"),
    ] {
        assert_rejected(&[PROVIDER, others, &format!("{name}={value}")], name, "placeholder");
    }
}

#[test]
fn placeholder_in_an_unused_secret_is_accepted() {
    let controller = format!("listener.name.c.plain.sasl.jaas.config={MODULE} user_a=\"${{A}}\";");
    apply(&["listeners=PLAINTEXT://h:1\nssl.keystore.password=${A}", &controller]).unwrap();
}

#[test]
fn provided_password_can_look_like_a_placeholder() {
    let (_dir, module) = provided_password();
    let config = apply(&[PROVIDER, PLAIN, &format!("{PLAIN_JAAS}={module}")]).unwrap();
    assert!(config.properties().get(PLAIN_JAAS).unwrap().contains("\"a${b}\""));
    // A dynamic change of another property reads the listener's configuration again.
    config.listener_security_with("SASL_PLAINTEXT", [].iter()).unwrap();
}

#[test]
fn dynamic_password_is_resolved_or_rejected() {
    let config = apply(&[PROVIDER, PLAIN, &format!("{PLAIN_JAAS}={MODULE};")]).unwrap();
    let (dir, module) = provided_password();
    let change = [(PLAIN_JAAS.to_owned(), module)];
    config.listener_security_with("SASL_PLAINTEXT", change.iter()).unwrap();
    drop(dir);
    let errors = config.listener_security_with("SASL_PLAINTEXT", change.iter()).unwrap_err();
    assert!(errors[0].reason.contains("placeholder"), "{errors:?}");
}

#[test]
fn token_verification_without_a_handler_is_rejected_unless_the_unsigned_one_is_named() {
    for (name, value) in [
        ("sasl.oauthbearer.jwks.endpoint.url", "file:///keys"),
        ("listener.name.sasl_plaintext.sasl.oauthbearer.expected.issuer", "i"),
        ("listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.expected.audience", "a"),
        ("listener.name.SASL_PLAINTEXT.sasl.oauthbearer.jwks.endpoint.url", "file:///keys"),
        (HANDLER, "org.example.Validator"),
        ("sasl.login.callback.handler.class", "a.OAuthBearerValidatorCallbackHandler"),
        (
            "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config",
            "a.B required oauth.jwks.endpoint.uri=\"file:///keys\";",
        ),
    ] {
        let setting = format!("{name}={value}");
        assert_rejected(&[OAUTH, &setting], name, "would accept unsigned tokens");
        apply(&[OAUTH, &setting, UNSIGNED]).unwrap();
    }
}

#[test]
fn key_set_of_another_listener_allows_unsigned_tokens() {
    apply(&[
        OAUTH,
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,OTHER:SASL_SSL",
        "listener.name.other.sasl.oauthbearer.jwks.endpoint.url=file:///keys",
    ])
    .unwrap();
}

#[test]
fn plugin_is_rejected_unless_it_is_empty() {
    for name in [
        "alter.config.policy.class.name",
        "client.quota.callback.class",
        "create.topic.policy.class.name",
        "security.providers",
    ] {
        assert_rejected(&[&format!("{name}=org.example.Rules")], name, "empty value");
        apply(&[&format!("{name}=")]).unwrap();
    }
}

#[test]
fn denial_by_default_needs_an_authorizer_or_an_empty_value() {
    let name = "allow.everyone.if.no.acl.found";
    assert_rejected(&[&format!("{name}=false")], name, "authorizer.class.name");
    apply(&[&format!("{name}=false"), "authorizer.class.name="]).unwrap();
    apply(&[&format!("{name}=true"), "super.users=User:admin"]).unwrap();
}

#[test]
fn required_client_certificates_must_reach_a_listener() {
    let reason = "would accept clients without a certificate";
    for (lines, is_rejected) in [
        ("listeners=SASL_SSL://h:1\nssl.client.auth=required", true),
        ("listeners=SSL://h:1\nlistener.name.SSL.ssl.client.auth=required", true),
        ("listeners=SASL_SSL://h:1\nlistener.name.sasl.ssl.ssl.client.auth=required", true),
        ("listeners=SASL_SSL://h:1\nssl.client.auth=requested", false),
        ("listeners=SASL_SSL://h:1,SSL://h:2\nssl.client.auth=required", false),
        ("listeners=PLAINTEXT://h:1\nssl.client.auth=required", false),
        (
            "listeners=SASL_SSL://h:1,C://h:2\nssl.client.auth=required\ncontroller.listener.names=C
            listener.security.protocol.map=SASL_SSL:SASL_SSL,C:SSL",
            false,
        ),
        ("listeners=SSL://h:1\nlistener.name.controller.ssl.client.auth=required", false),
        (
            "listeners=SASL_SSL://h:1\nssl.client.auth=required
            listener.name.sasl_ssl.ssl.client.auth=none",
            false,
        ),
    ] {
        // The listeners have no key, so there are other errors.
        let errors = apply(&[lines]).err().unwrap_or_default();
        assert_eq!(errors.contains(reason), is_rejected, "{lines}: {errors}");
    }
}

#[test]
fn unknown_way_to_verify_client_certificates_is_rejected() {
    let tls = "listeners=SSL://h:1\nssl.keystore.type=PEM\nssl.keystore.location=key.pem";
    assert_rejected(&[tls, "ssl.client.auth=true"], "ssl.client.auth", "unknown value");
    let name = "ssl.trustmanager.algorithm";
    assert_rejected(&[tls, &format!("{name}=Spiffe")], name, "not supported");
}

#[test]
fn verification_under_the_name_of_no_listener_is_rejected() {
    for (protocol, prefix, setting, value) in [
        ("SSL", "ssl", "ssl.client.auth", "required"),
        ("SSL", "typo", "ssl.client.auth", "required"),
        ("SASL_SSL", "sasl_ssl", "oauthbearer.sasl.server.callback.handler.class", "a.Validator"),
        ("SASL_SSL", "sasl_ssl", "sasl.oauthbearer.jwks.endpoint.url", "file:///keys"),
    ] {
        let listener = format!(
            "listeners=C://h:1\nlistener.security.protocol.map=C:{protocol}\nssl.client.auth=none
            sasl.enabled.mechanisms=OAUTHBEARER"
        );
        let name = format!("listener.name.{prefix}.{setting}");
        let misplaced = format!("{name}={value}");
        assert_rejected(&[&listener, &misplaced], &name, "no listener is named");
        let errors = apply(&[&listener, &misplaced, &format!("listener.name.c.{setting}={value}")]);
        assert!(!errors.err().unwrap_or_default().contains("no listener is named"));
    }
}
