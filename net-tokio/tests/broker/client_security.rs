//! Tests that `verdict mirror` and `verdict bench` connect to secured brokers with the client
//! properties that Apache Kafka's tools use.

use std::fs;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::create_acls_request::AclCreation;
use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;
use kacrab_protocol::generated::{CreateAclsRequestData, MetadataRequestData};
use verdict_client::{Client, ClientSecurity};
use verdict_core::wire::{Request, Response};
use verdict_migrate::mirror::ClusterMirror;
use verdict_testkit::test_broker::TestBroker;

/// Connects with the given client properties and sends a Metadata request.
async fn try_connect(address: &str, properties: &str) -> Result<(), String> {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    fs::write(file.path(), properties).expect("written");
    let entry = ClientSecurity::read(file.path())?;
    let client = Client::connect_with_security(&entry, address, "entry").await;
    let request = Request::Metadata(MetadataRequestData::default());
    let mut client = client.map_err(|error| error.to_string())?;
    client.call(9, &request).await.map(drop).map_err(|error| error.to_string())
}

/// Returns the path of a file in `tests/stores`, which `make.sh` in that directory generates.
pub(crate) fn path(name: &str) -> String {
    format!("{}/tests/stores/{name}", env!("CARGO_MANIFEST_DIR"))
}

#[tokio::test(flavor = "multi_thread")]
async fn client_connects_with_sasl_ssl_and_reports_misconfiguration() {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let (jaas, keystore) = (format!("{module} user_alice=\"a=b;\";"), path("server.pem"));
    let broker = TestBroker::start_with(&[
        ("listeners", "SASL_SSL://localhost:0"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("connection.failed.authentication.delay.ms", "1"),
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", &jaas),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keystore),
    ]);
    let trust =
        format!("ssl.truststore.location={}\nssl.truststore.password=changeit", path("trust.jks"));
    let user =
        |password| format!("sasl.jaas.config={module} username=alice password=\"{password}\";");
    let sasl = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN";
    // The certificate is issued for `localhost`.
    let address = broker.bootstrap().replace("127.0.0.1", "localhost");
    for (properties, expected) in [
        (format!("{sasl}\n{trust}\n{}", user("a=b;")), None),
        (format!("{sasl}\n{trust}\n{}", user("b")), Some("Invalid username or password")),
        (format!("{sasl}\n{}", user("a=b;")), Some("is not trusted")),
        (format!("{sasl}\n{trust}"), Some("sasl.jaas.config: is not set")),
        (format!("security.protocol=SSL\n{trust}"), Some("closed")),
        (sasl.replace("PLAIN", "GSSAPI") + &user(""), Some("unsupported SASL mechanism")),
        ("security.protocol=TLS".to_owned(), Some("unknown security protocol")),
    ] {
        let entered = try_connect(&address, &properties).await;
        match expected {
            None => assert_eq!(entered, Ok(()), "{properties}"),
            Some(reason) => {
                let rejected = entered.expect_err(&properties);
                assert!(rejected.contains(reason), "{rejected} for {properties}");
            }
        }
    }
}

/// Creates an ACL that only allows the anonymous user to read all topics.
async fn allow_anonymous_read(admin: &mut Client) {
    let creation = AclCreation {
        resource_type: 2,
        resource_name: KafkaString::from_static("*"),
        resource_pattern_type: 3,
        principal: KafkaString::from_static("User:ANONYMOUS"),
        host: KafkaString::from_static("*"),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let data = CreateAclsRequestData { creations: vec![creation], ..Default::default() };
    let response = admin.call(3, &Request::CreateAcls(data)).await.expect("a response");
    assert!(matches!(response, Response::CreateAcls(data) if data.results[0].error_code == 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_without_describe_configs_permission_fails_before_copying() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("its address").port();
    drop(listener);
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let broker = TestBroker::start_with(&[
        ("listeners", &format!("PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:{port}")),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", &format!("{module} user_admin=a;")),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin"),
    ]);
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=";
    fs::write(file.path(), format!("{sasl}{module} username=admin password=a;")).expect("written");
    let entry = ClientSecurity::read(file.path()).expect("properties");
    let address = format!("127.0.0.1:{port}");
    let mut admin =
        Client::connect_with_security(&entry, &address, "admin").await.expect("connected");
    let topics = Some(vec![MetadataRequestTopic {
        name: Some(KafkaString::from_static("orders")),
        ..Default::default()
    }]);
    let data =
        MetadataRequestData { topics, allow_auto_topic_creation: true, ..Default::default() };
    admin.call(9, &Request::Metadata(data)).await.expect("a topic");
    allow_anonymous_read(&mut admin).await;
    let target = tempfile::tempdir().expect("a directory");
    let mirror = ClusterMirror {
        from: broker.bootstrap(),
        target: target.path().join("copy"),
        entry: ClientSecurity::default(),
    };
    let rejected = mirror.run(|| true, |_, _| {}).await.expect_err("the mirror is not authorized");
    assert!(rejected.to_string().contains("TopicAuthorizationFailed"), "{rejected}");
    assert!(!target.path().join("copy").exists(), "nothing was copied");
}

#[tokio::test(flavor = "multi_thread")]
async fn client_presents_its_certificate_and_verifies_the_hostname_by_default() {
    let (keystore, truststore) = (path("server.pem"), path("ca.pem"));
    let broker = TestBroker::start_with(&[
        // The certificate is for localhost.
        ("listeners", "SSL://127.0.0.1:0"),
        ("ssl.client.auth", "required"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keystore),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &truststore),
    ]);
    let trust = format!(
        "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={truststore}\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}",
        path("alice.pem")
    );
    let rejected = try_connect(&broker.bootstrap(), &trust).await.expect_err("another name");
    assert!(rejected.contains("not valid for the host"), "{rejected}");
    let any_name = format!("{trust}\nssl.endpoint.identification.algorithm=");
    assert_eq!(try_connect(&broker.bootstrap(), &any_name).await, Ok(()));
    let anonymous = any_name.replace("ssl.keystore", "x.keystore");
    assert!(try_connect(&broker.bootstrap(), &anonymous).await.is_err(), "without a certificate");
}

#[tokio::test(flavor = "multi_thread")]
async fn version_1_certificates_work_for_the_broker_and_the_client() {
    let (keystore, truststore) = (path("kinds/version-1.pem"), path("kinds/ca.pem"));
    let stores = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keystore),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &truststore),
    ];
    let listener = [("listeners", "SSL://localhost:0"), ("ssl.client.auth", "required")];
    let broker = TestBroker::start_with(&[&stores[..], &listener].concat());
    let stores = stores.map(|(key, value)| format!("{key}={value}")).join("\n");
    let address = broker.bootstrap().replace("127.0.0.1", "localhost");
    for version in ["TLSv1.2", "TLSv1.3"] {
        let properties =
            format!("security.protocol=SSL\nssl.enabled.protocols={version}\n{stores}");
        assert_eq!(try_connect(&address, &properties).await, Ok(()), "{version}");
    }
}
