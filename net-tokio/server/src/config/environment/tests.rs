use std::fs;

use super::*;
use crate::config::{RawProperties, ServerConfig};

/// A container with variables and files.
struct Container {
    root: tempfile::TempDir,
    variables: BTreeMap<String, String>,
}

impl Container {
    /// `variables` has one `NAME=VALUE` per line, in which `$ROOT` is the container's root.
    fn new(variables: &str, files: &[(&str, &str)]) -> Self {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let variables = variables.replace("$ROOT", &root.path().display().to_string());
        let pairs = variables.lines().map(|line| line.trim().split_once('=').unwrap());
        Self { variables: pairs.map(|(name, value)| (name.into(), value.into())).collect(), root }
    }

    fn environment(&self) -> ContainerEnvironment {
        ContainerEnvironment {
            variables: self.variables.clone(),
            root: self.root.path().to_owned(),
            overrides: BTreeMap::new(),
        }
    }

    fn properties(&self) -> BTreeMap<String, String> {
        let mapped = self.environment().map(BTreeMap::new());
        assert_eq!(mapped.errors, [""; 0]);
        let root = self.root.path().display().to_string();
        mapped
            .properties
            .into_iter()
            .map(|(name, it)| (name, it.value.replace(&root, "")))
            .collect()
    }

    fn apply(&self) -> Result<Vec<String>, Vec<String>> {
        let mut raw = RawProperties::default();
        raw.add_environment(&self.environment());
        raw.apply(&mut ServerConfig::default(), false)
    }
}

#[test]
fn underscores_become_dots_underscores_and_hyphens() {
    for (variable, property) in [
        ("KAFKA_NUM_PARTITIONS", "num.partitions"),
        ("KAFKA_CFG_NUM_PARTITIONS", "num.partitions"),
        ("KAFKA_LISTENER_NAME_A__B_X___Y", "listener.name.a_b.x-y"),
        (
            "KAFKA_LISTENER_NAME_SASL_SSL_SCRAM_SHA_512_SASL_JAAS_CONFIG",
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config",
        ),
        ("CLUSTER_ID", "verdict.cluster.id"),
    ] {
        let properties = Container::new(&format!("{variable}=3"), &[]).properties();
        assert_eq!(properties, [(property.to_owned(), "3".to_owned())].into());
    }
}

#[test]
fn variables_of_the_jvm_and_of_kubernetes_services_are_not_properties() {
    let variables =
        "KAFKA_HEAP_OPTS=-Xmx1g\nKAFKA_JMX_PORT=1\nKAFKA_OPTS=-Da=b\nKAFKA_PORT=tcp://10.0.0.1:9092
        KAFKA_SERVICE_HOST=h\nKAFKA_UI_SERVICE_HOST=h\nKAFKA_UI_PORT_80_TCP=tcp://h:80\nHOME=/";
    assert_eq!(Container::new(variables, &[]).properties(), BTreeMap::new());
}

#[test]
fn listeners_are_derived_from_the_advertised_ones() {
    let properties =
        Container::new("KAFKA_ADVERTISED_LISTENERS=A://kafka:29092, B://[::1]:9092", &[])
            .properties();
    assert_eq!(properties["listeners"], "A://0.0.0.0:29092,B://0.0.0.0:9092");
}

#[test]
fn invalid_value_and_misspelled_property_name_their_variables() {
    let errors = Container::new("KAFKA_NUM_PARTITIONS=x\nKAFKA_AUTHORISER_CLASS_NAME=y", &[])
        .apply()
        .unwrap_err();
    assert!(errors[0].starts_with("KAFKA_AUTHORISER_CLASS_NAME: unknown property"), "{errors:?}");
    assert!(errors[1].starts_with("KAFKA_NUM_PARTITIONS: num.partitions"), "{errors:?}");
}

#[test]
fn unknown_variable_is_named_in_a_warning() {
    let warnings = Container::new("KAFKA_SHOE_SIZE=9", &[]).apply().unwrap();
    assert_eq!(warnings, ["KAFKA_SHOE_SIZE: ignored, because shoe.size is not a broker property"]);
}

#[test]
fn key_store_and_its_password_come_from_the_secrets_directory() {
    let variables = "KAFKA_SSL_KEYSTORE_FILENAME=a.jks\nKAFKA_SSL_KEYSTORE_CREDENTIALS=password";
    let properties =
        Container::new(variables, &[("etc/kafka/secrets/password", "secret\n")]).properties();
    assert_eq!(properties["ssl.keystore.location"], "/etc/kafka/secrets/a.jks");
    assert_eq!(properties["ssl.keystore.password"], "secret");
    let errors = Container::new(variables, &[]).apply().unwrap_err();
    assert!(errors[0].starts_with("KAFKA_SSL_KEYSTORE_CREDENTIALS: cannot read "), "{errors:?}");
}

#[test]
fn jaas_file_provides_the_module_of_each_mechanism() {
    let file = r#"KafkaServer{ org.apache.kafka.common.security.scram.ScramLoginModule required;
        org.apache.kafka.common.security.plain.PlainLoginModule required user_a="x\"}"; }; Client { z required; };"#;
    let variables = "KAFKA_LISTENERS=SASL_PLAINTEXT://127.0.0.1:1\nKAFKA_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256
        KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=$ROOT/jaas";
    let container = Container::new(variables, &[("jaas", file)]);
    let plain = &container.properties()["listener.name.sasl_plaintext.plain.sasl.jaas.config"];
    assert_eq!(verdict_transport::jaas::read(plain).unwrap().options["user_a"], "x\"}");
    assert_eq!(container.apply(), Ok(Vec::new()));
}

/// Returns the options of a PLAIN listener with this JAAS file, in which `PLAIN` is the module.
fn plain_options(file: &[u8], jvm_options: &str) -> Result<Vec<String>, String> {
    let variables = format!(
        "KAFKA_LISTENERS=SASL_PLAINTEXT://127.0.0.1:1\nKAFKA_SASL_ENABLED_MECHANISMS=PLAIN
        KAFKA_OPTS=-Djava.security.auth.login.config=$ROOT/users.conf {jvm_options}"
    );
    let container = Container::new(&variables, &[]);
    let module = format!("{} required", jaas_file::PLAIN_MODULE);
    let file = regex::bytes::Regex::new("PLAIN").unwrap().replace_all(file, module.as_bytes());
    fs::write(container.root.path().join("users.conf"), file).unwrap();
    container.apply().map_err(|errors| errors[0].clone())?;
    let plain = &container.properties()["listener.name.sasl_plaintext.plain.sasl.jaas.config"];
    let options = verdict_transport::jaas::read(plain).unwrap().options;
    Ok(options.iter().map(|(name, value)| format!("{name}={value}")).collect())
}

#[test]
fn system_properties_replace_the_placeholders_of_a_jaas_file() {
    let file =
        br#"KafkaServer { PLAIN user_a="<${a.b}${c}>"; }; Client { z required password="${d}"; };"#;
    let options = plain_options(file, r#"-Da.b=old -Da.b=x="y" '-Dc=$1'"#);
    assert_eq!(options.unwrap(), [r#"user_a=<x="y"$1>"#]);
}

#[test]
fn placeholder_without_a_value_in_a_jaas_file_is_rejected() {
    for jvm_options in ["", "-Da=", "-Da=${A}", "-Da=$(A)"] {
        let error = plain_options(br#"KafkaServer { PLAIN user_a="${a}"; };"#, jvm_options);
        let error = error.unwrap_err();
        assert!(error.contains("users.conf") && error.contains("placeholder"), "{error}");
    }
}

#[test]
fn users_of_every_module_count_and_the_first_password_wins() {
    let file = b"KafkaServer { PLAIN user_a=1; z optional; PLAIN user_a=2 user_b=3; };";
    assert_eq!(plain_options(file, "").unwrap(), ["user_a=1", "user_b=3"]);
}

#[test]
fn jaas_file_can_have_a_byte_order_mark_and_comments_in_latin1() {
    let file = b"\xef\xbb\xbfKafkaServer { // f\xfcr\r\n PLAIN user_a=\"\xc3\xa4\"; };";
    assert_eq!(plain_options(file, "").unwrap(), ["user_a=\u{e4}"]);
}

#[test]
fn jaas_file_that_would_lose_users_is_rejected_by_name() {
    for (file, reason) in [
        (&b"KafkaServer { PLAIN user_a=1; }; KafkaServer { PLAIN; };"[..], "several sections"),
        (b"KafkaServer { PLAIN; a.PlainModule required user_a=1; };", "could not log in"),
        (b"KafkaServer { PLAIN user_a=\"\xe4\"; };", "not valid UTF-8"),
        (b"KafkaClient { PLAIN user_a=1; };", "no login module for PLAIN"),
    ] {
        let error = plain_options(file, "").unwrap_err();
        assert!(error.contains("users.conf") && error.contains(reason), "{error}");
    }
}

#[test]
fn placeholder_in_a_password_file_is_rejected() {
    let variables = "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://127.0.0.1:1\nKAFKA_CLIENT_USERS=a\nKAFKA_CLIENT_PASSWORDS_FILE=$ROOT/p";
    let errors = Container::new(variables, &[("p", "\u{feff}$(A)\r\n")]).apply().unwrap_err();
    assert!(errors[0].contains("placeholder"), "{errors:?}");
}

#[test]
fn jaas_file_applies_to_a_listener_from_the_command_line() {
    let file = "KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_a=b; };";
    let variables = "KAFKA_OPTS=-Djava.security.auth.login.config=$ROOT/jaas";
    let container = Container::new(variables, &[("jaas", file)]);
    let options = ["listeners=SASL_PLAINTEXT://127.0.0.1:1", "sasl.enabled.mechanisms=PLAIN"];
    let mut raw = RawProperties::default();
    raw.add_environment(&container.environment().with_overrides(&options.map(String::from)));
    for option in options {
        raw.add_option(option);
    }
    assert_eq!(raw.apply(&mut ServerConfig::default(), false), Ok(Vec::new()));
}

#[test]
fn bitnami_users_need_one_password_each() {
    let variables = "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://127.0.0.1:1\nKAFKA_CLIENT_USERS=a,b\nKAFKA_CLIENT_PASSWORDS_FILE=$ROOT/p";
    assert_eq!(Container::new(variables, &[("p", "x,y\n")]).apply(), Ok(Vec::new()));
    let errors = Container::new(variables, &[("p", "x")]).apply().unwrap_err();
    assert!(errors[0].contains("must have the same number"), "{errors:?}");
}

#[test]
fn bitnami_certificates_require_client_certificates_unless_disabled() {
    let files = [("opt/bitnami/kafka/config/certs/kafka.keystore.jks", "")];
    let variables = "KAFKA_CFG_LISTENERS=SSL://:1\nKAFKA_CERTIFICATE_PASSWORD=p";
    let properties = Container::new(variables, &files).properties();
    assert_eq!(properties["ssl.keystore.password"], "p");
    assert_eq!(properties["listener.name.ssl.ssl.client.auth"], "required");
    let properties =
        Container::new(&format!("{variables}\nKAFKA_TLS_CLIENT_AUTH=none"), &files).properties();
    assert_eq!(properties["listener.name.ssl.ssl.client.auth"], "none");
}

#[test]
fn data_is_stored_on_the_volume_of_another_image_unless_there_is_data_already() {
    let mounts = ("proc/self/mountinfo", "36 35 98:0 /v /bitnami rw - ext4 /dev/a rw\n");
    assert_eq!(Container::new("", &[mounts]).properties()["log.dirs"], "/bitnami/kafka/data");
    assert_eq!(Container::new("", &[mounts, ("data/.lock", "")]).properties(), BTreeMap::new());
}

#[test]
fn unused_security_variables_are_named_in_a_warning() {
    let warning =
        |variables| Container::new(variables, &[]).environment().unused_security_warning();
    assert_eq!(warning("KAFKA_HEAP_OPTS=x\nSSL_CERT_FILE=x"), None);
    let text =
        warning("KAFKA_AUTHORIZER_CLASS_NAME=x\nKAFKA_OPTS=-Djava.security.auth.login.config=x")
            .unwrap();
    assert!(text.contains("KAFKA_AUTHORIZER_CLASS_NAME, KAFKA_OPTS"), "{text}");
}

#[test]
fn a_value_has_the_escapes_of_a_properties_file() {
    let container = Container::new(r"KAFKA_BROKER_RACK=a\nb\\c\u00e9", &[]);
    assert_eq!(container.properties()["broker.rack"], "a\nb\\cé");
}

#[test]
fn variables_override_a_mounted_properties_file() {
    for dir in CONFIG_DIRS {
        let files = [(&*format!("{dir}/server.properties"), "num.partitions=many")];
        let errors = Container::new("", &files).apply().unwrap_err();
        assert!(errors[0].contains("server.properties, line 1"), "{errors:?}");
        Container::new("KAFKA_NUM_PARTITIONS=2", &files).apply().unwrap();
    }
}

#[test]
fn a_mounted_properties_file_does_not_move_existing_data() {
    let files =
        [("mnt/shared/config/server.properties", "log.dirs=/other"), ("data/journal-0", "")];
    let warnings = Container::new("", &files).apply().unwrap();
    assert!(warnings.iter().any(|it| it.contains("log.dirs: ignored")), "{warnings:?}");
}

#[test]
fn other_names_of_a_limit_are_only_a_warning_if_the_limit_is_set_too() {
    let others = "KAFKA_MAX_MESSAGE_BYTES=2000000\nKAFKA_FETCH_MESSAGE_MAX_BYTES=2000000";
    assert_eq!(Container::new(others, &[]).apply().unwrap_err().len(), 2);
    let all = format!("{others}\nKAFKA_MESSAGE_MAX_BYTES=2000000");
    assert_eq!(Container::new(&all, &[]).apply().unwrap().len(), 2);
}

#[test]
fn misspelled_replication_factor_is_only_a_warning() {
    let warnings = Container::new("KAFKA_OFFSET_TOPIC_REPLICATION_FACTOR=1", &[]).apply().unwrap();
    assert!(warnings[0].contains("did you mean offsets.topic.replication.factor"), "{warnings:?}");
}

#[test]
fn authorizer_of_the_zookeeper_mode_enforces_acls() {
    let container =
        Container::new("KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer", &[]);
    let mut raw = RawProperties::default();
    raw.add_environment(&container.environment());
    let mut config = ServerConfig::default();
    raw.apply(&mut config, false).unwrap();
    assert!(config.broker.authorizer_class_name.is_some());
}

#[test]
fn controller_listener_of_the_debezium_image_serves_no_clients() {
    let variables =
        "NODE_ID=4\nNODE_ROLE=combined\nKAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093";
    let container = Container::new(variables, &[]);
    assert_eq!(container.properties()["controller.listener.names"], "CONTROLLER");
    assert_eq!(container.properties()["node.id"], "4");
    assert_eq!(container.apply(), Ok(Vec::new()));
}

#[test]
fn controller_listener_of_a_quorum_serves_no_clients() {
    let variables = "KAFKA_CFG_LISTENERS=PLAINTEXT://:1,CONTROLLER://:2\nKAFKA_CFG_CONTROLLER_QUORUM_VOTERS=1@h:2
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT";
    assert_eq!(
        Container::new(variables, &[]).properties()["controller.listener.names"],
        "CONTROLLER"
    );
}

#[test]
fn controller_of_the_debezium_image_is_rejected() {
    let errors = Container::new("NODE_ROLE=controller", &[]).apply().unwrap_err();
    assert!(errors[0].starts_with("NODE_ROLE: process.roles"), "{errors:?}");
}

#[test]
fn advertised_host_and_port_apply_unless_listeners_are_advertised() {
    for (variables, expected) in [
        ("KAFKA_ADVERTISED_HOST_NAME=h", "PLAINTEXT://h:0"),
        ("ADVERTISED_HOST_NAME=h\nADVERTISED_PORT=1", "PLAINTEXT://h:1"),
        ("ADVERTISED_HOST_NAME=h\nKAFKA_ADVERTISED_LISTENERS=PLAINTEXT://i:3", "PLAINTEXT://i:3"),
    ] {
        let container =
            Container::new(&format!("KAFKA_LISTENERS=PLAINTEXT://:2\n{variables}"), &[]);
        assert_eq!(container.properties()["advertised.listeners"], expected);
        container.apply().unwrap();
    }
}

#[test]
fn topics_are_split_at_their_separator() {
    let variables =
        "KAFKA_CREATE_TOPICS=a:1:1:compact,delete|b:2:1\nKAFKA_CREATE_TOPICS_SEPARATOR=|";
    let properties = Container::new(variables, &[]).properties();
    assert_eq!(properties["verdict.create.topics"], "a:1:1:compact,delete;b:2:1;");
}

#[test]
fn invalid_topic_names_its_variable() {
    let errors = Container::new("CREATE_TOPICS=a:many", &[]).apply().unwrap_err();
    assert!(
        errors[0].starts_with("CREATE_TOPICS: verdict.create.topics: invalid entry"),
        "{errors:?}"
    );
}

#[test]
fn variables_and_volumes_of_other_software_are_ignored() {
    let mounts = ("proc/self/mountinfo", "36 35 98:0 /v /kafka ro - ext4 /dev/a ro\n");
    let variables = "CREATE_TOPICS=true\nNODE_ID=worker-1\nNODE_ROLE=worker";
    assert_eq!(Container::new(variables, &[mounts]).properties(), BTreeMap::new());
}
