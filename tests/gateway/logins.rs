//! Passwords, tokens and client certificates, and the ACLs of their principals.

use std::time::Duration;

use axum::body::Body;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater::testing::TestBroker;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, CreateAclsRequest};
use ring::pbkdf2;
use serde_json::json;

use crate::client::{Client, fixture};
use crate::raw::Connection;

/// The tests administer the broker through its first listener.
const SECURED: [(&str, &str); 8] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:admin"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,OAUTHBEARER"),
    ("connection.failed.authentication.delay.ms", "0"),
    ("highwater.oauthbearer.allow.unsigned", "true"),
    ("highwater.scram.initial.users", "SCRAM-SHA-256=[name=sam,password=first]"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required
           user_admin="root" user_pat="a:b";"#,
    ),
];

/// Kafka's codes of ACL operations.
const READ: i8 = 3;
const WRITE: i8 = 4;

pub(crate) fn start(overrides: &[(&str, &str)]) -> (TestBroker, Client) {
    crate::start(&[&SECURED[..], overrides].concat())
}

fn admin(broker: &TestBroker) -> Connection {
    Connection::open(&broker.addresses()[0].to_string(), Duration::from_secs(60)).unwrap()
}

/// Allows `operation` on the topic `t`.
fn allow(broker: &TestBroker, principal: &'static str, operation: i8) {
    let acl = AclCreation::default().with_resource_type(2).with_resource_name("t".into());
    let acl = acl.with_resource_pattern_type(3).with_principal(principal.into());
    let acl = acl.with_host("*".into()).with_operation(operation).with_permission_type(3);
    let created = admin(broker).call(2, &CreateAclsRequest::default().with_creations(vec![acl]));
    assert_eq!(created.unwrap().results[0].error_code, 0);
}

pub(crate) fn token(user: &str, expires: i64) -> String {
    let parts = [json!({ "alg": "none" }), json!({ "sub": user, "iat": 1, "exp": expires })];
    let [header, claims] = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    format!("Bearer {header}.{claims}.")
}

fn bearer(client: &Client, user: &str, expires: i64) -> Client {
    client.with("authorization", &token(user, expires))
}

#[test]
fn only_the_probes_need_no_login() {
    let (_broker, client) = start(&[]);
    for path in ["/", "/metrics", "/openapi.json", "/topics/t/partitions/0/records", "/nothing"] {
        let reply = client.get(path);
        assert_eq!(reply.error(), (401, 40101), "{path}");
        assert!(reply.header("www-authenticate").starts_with("Basic "));
    }
    assert_eq!(client.get("/healthz").status, 200);
    assert_eq!(client.basic("pat", "a:b").get("/metrics").error(), (403, 40301));
    assert_eq!(client.basic("admin", "root").get("/metrics").status, 200);
    let call = client.http2().with("content-type", "application/grpc");
    let unauthenticated = call.send("POST", "/a.B/C", Body::empty()).unwrap();
    assert_eq!((unauthenticated.status, unauthenticated.header("grpc-status")), (200, "16"));
}

#[test]
fn a_probe_names_causes_only_where_anyone_may_see_them() {
    for (overrides, names_cause) in
        [(&[][..], false), (&[("highwater.gateway.security.listener", "plaintext")], true)]
    {
        let (broker, client) = start(overrides);
        broker.internals().unwrap().health.set_offline("payroll-0", "damaged");
        let reply = client.get("/readyz");
        assert_eq!((reply.status, reply.text().contains("payroll")), (503, names_cause));
    }
}

#[test]
fn the_operator_can_choose_an_anonymous_listener() {
    let (_broker, client) = start(&[("highwater.gateway.security.listener", "plaintext")]);
    client.produce("t", json!([{}])).ok();
}

#[test]
fn every_kind_of_login_gets_the_rights_of_its_principal() {
    let (broker, client) = start(&[]);
    for (principal, client) in [
        ("User:pat", client.basic("pat", "a:b")),
        ("User:sam", client.basic("sam", "first")),
        ("User:tom", bearer(&client, "tom", 1 << 33)),
    ] {
        assert_eq!(client.produce("t", json!([{}])).error(), (403, 40301), "{principal}");
        assert_eq!(client.produce("missing", json!([{}])).error(), (403, 40301));
        allow(&broker, principal, WRITE);
        client.produce("t", json!([{}])).ok();
        assert_eq!(client.read("t", "offset=0").error(), (403, 40301));
        allow(&broker, principal, READ);
        client.read("t", "").ok();
    }
}

#[test]
fn wrong_credentials_are_refused_alike() {
    let (_broker, client) = start(&[]);
    let refused = client.basic("nobody", "first").get("/");
    assert_eq!(refused.error(), (401, 40101));
    for client in [
        client.basic("pat", "first"),
        client.basic("sam", "a:b"),
        client.basic("sam", ""),
        client.basic("admin\0admin", "root"),
        bearer(&client, "tom", 2),
    ] {
        assert_eq!(client.get("/").body, refused.body);
    }
    assert_eq!(client.with("authorization", "Basic !").get("/").status, 401);
}

#[test]
fn a_changed_password_applies_to_the_next_request() {
    let (broker, client) = start(&[]);
    client.basic("sam", "first").get("/").ok();
    let iterations = 4096.try_into().unwrap();
    let mut salted = vec![0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, b"salt", b"second", &mut salted);
    let user = ScramCredentialUpsertion::default().with_name("sam".into()).with_mechanism(1);
    let user = user.with_iterations(4096).with_salt("salt".into());
    let change = vec![user.with_salted_password(salted.into())];
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(change);
    assert_eq!(admin(&broker).call(0, &request).unwrap().results[0].error_code, 0);
    assert_eq!(client.basic("sam", "first").get("/").status, 401);
    client.basic("sam", "second").get("/").ok();
}

#[test]
fn a_client_certificate_gives_its_mapped_principal() {
    let (broker, client) = start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"),
        ("ssl.keystore.location", &fixture("openssl-plain.p12")),
        ("ssl.truststore.location", &fixture("trust.jks")),
        ("ssl.client.auth", "required"),
        ("ssl.principal.mapping.rules", "RULE:^.*CN=(\\w+),.*$/$1/L"),
    ]);
    for refused in [client.clone(), client.tls(None), client.tls(Some("client-untrusted.pem"))] {
        assert!(refused.send("GET", "/", Body::empty()).is_err());
    }
    let carol = client.tls(Some("client.pem"));
    assert_eq!(carol.produce("t", json!([{}])).error(), (403, 40301));
    allow(&broker, "User:carol", WRITE);
    carol.produce("t", json!([{}])).ok();
    carol.http2().produce("t", json!([{}])).ok();
}
