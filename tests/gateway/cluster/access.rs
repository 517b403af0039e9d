//! A forwarded request has the rights and the limits of a direct one.

use std::io::Read as _;
use std::net::TcpStream;

use axum::body::Body;

use super::*;
use crate::client::fixture;

const DENIED: (u16, u64) = (403, 40301);

/// Through the gateway `admin` is a super user and `pat` has no rights. The first listener is open.
const SECURED: [(&str, &str); 5] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:admin"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required
           user_admin="secret" user_pat="secret";"#,
    ),
];

fn allow_pat(admin: &Client, operation: &str, topic: &str, host: &str) {
    let acl = json!({
        "resource_type": "TOPIC", "resource_name": topic, "pattern_type": "LITERAL",
        "principal": "User:pat", "host": host, "operation": operation, "permission": "ALLOW",
    });
    assert_eq!(admin.post(&v3(admin, "/acls"), JSON, &acl).status, 201);
}

#[test]
fn acls_apply_to_the_principal_and_the_host_of_the_client() {
    let (_cluster, client) = start(&SECURED);
    let [admin, pat] = ["admin", "pat"].map(|user| client.basic(user, "secret"));
    assert_eq!(send(&client, 2, "v").error(), (401, 40101));
    allow_pat(&admin, "WRITE", "t", "192.0.2.1");
    assert_eq!(send(&pat, 2, "v").error(), DENIED);
    allow_pat(&admin, "WRITE", "t", "127.0.0.1");
    assert_eq!(write(&pat, 2, "v"), 0);
    assert_eq!(fetch(&pat, 2, "offset=0").error(), DENIED);
    let deletion = json!({ "partitions": [{ "partition": 2, "before_offset": 1 }] });
    assert_eq!(pat.post("/api/v1/topics/t/delete-records", JSON, &deletion).error(), DENIED);
    assert_eq!(pat.get(&v3(&pat, "/brokers/3/configs")).error(), DENIED);
    allow_pat(&admin, "READ", "t", "*");
    assert_eq!(values(&pat, 2), json!(["v"]));
}

#[test]
fn a_forwarded_request_and_a_registration_have_the_rights_of_their_caller() {
    let (_cluster, client) = start(&SECURED);
    let [admin, pat] = ["admin", "pat"].map(|user| client.basic(user, "secret"));
    assert_eq!(client.get("/subjects").error(), (401, 40101));
    let schema = json!({ "schema": "\"int\"" });
    assert_eq!(pat.post("/subjects/t-value/versions", JSON, &schema).error(), DENIED);
    assert_eq!(send_avro(&pat, "\"int\"", json!(1)).error(), DENIED);
    assert_eq!(admin.get("/subjects").ok(), json!([]));
    allow_pat(&admin, "WRITE", "t", "127.0.0.1");
    assert_eq!(send_avro(&pat, "\"int\"", json!(1)).ok()["value_schema_id"], 1);
    assert_eq!(admin.get("/subjects").ok(), json!(["t-value"]));
}

#[test]
fn the_coordinator_of_a_group_gets_the_login_of_the_caller() {
    let (_cluster, client) = start(&[&SECURED[..], &THREE_SHARDS].concat());
    let [admin, pat] = ["admin", "pat"].map(|user| client.basic(user, "secret"));
    for group in ["a", "b", "c"] {
        let path = format!("/consumers/{group}");
        let config = json!({ "name": "i" });
        assert_eq!(client.post(&path, V2, &config).error(), (401, 40101));
        assert_eq!(pat.post(&path, V2, &config).error(), DENIED);
        let instance = format!("{path}/instances/i");
        let created = admin.post(&path, V2, &config).ok();
        assert_eq!(created["base_uri"], format!("http://{}{instance}", client.address));
        assert_eq!(pat.send("DELETE", &instance, Body::empty()).unwrap().status, 404);
        assert_eq!(admin.send("DELETE", &instance, Body::empty()).unwrap().status, 204);
    }
}

#[test]
fn the_leader_of_a_schedule_topic_checks_the_rights_on_the_target() {
    let (mut cluster, client) = start(&SECURED);
    let mode = [("highwater.delivery.mode", "schedule"), ("highwater.delivery.target.topic", "t")];
    cluster.create_topic("s", &[3], &mode);
    let [admin, pat] = ["admin", "pat"].map(|user| client.basic(user, "secret"));
    let body = json!({ "schedules": [{ "after": "P1D", "value": 1 }] });
    allow_pat(&admin, "WRITE", "s", "*");
    assert_eq!(pat.post("/api/v1/schedules/s", JSON, &body).error(), DENIED);
    allow_pat(&admin, "WRITE", "t", "127.0.0.1");
    assert_eq!(pat.post("/api/v1/schedules/s", JSON, &body).ok()["failed"], 0);
}

#[test]
fn the_principal_of_a_certificate_and_the_scheme_reach_the_controller() {
    let (_cluster, client) = start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"),
        ("ssl.keystore.location", &fixture("openssl-plain.p12")),
        ("ssl.truststore.location", &fixture("trust.jks")),
        ("ssl.client.auth", "required"),
        ("ssl.principal.mapping.rules", "RULE:^.*CN=(\\w+),.*$/$1/L"),
    ]);
    assert!(client.tls(None).send("GET", "/", Body::empty()).is_err());
    let carol = client.tls(Some("client.pem"));
    for carol in [carol.http2(), carol] {
        assert_eq!(carol.get("/api/v1/overview").ok()["principal"], "User:carol");
        let link = carol.get("/v3/clusters").ok()["metadata"]["self"].take();
        assert_eq!(link, format!("https://{}/v3/clusters", client.address));
    }
}

#[test]
fn a_broker_with_other_security_than_the_controller_serves_nothing() {
    let (mut cluster, _) = start(&SECURED);
    cluster.settings.push(("highwater.gateway.security.listener".into(), "plaintext".into()));
    cluster.start_broker(4);
    let anonymous = client_of(&cluster, 4);
    let refused = anonymous.get("/topics");
    assert!(refused.status == 503 && refused.text().contains("security.listener"), "{refused:?}");
    let call = anonymous.http2().with("content-type", "application/grpc");
    assert_eq!(call.send("POST", "/a.B/C", Body::empty()).unwrap().header("grpc-status"), "14");
    assert_eq!(anonymous.get("/healthz").status, 200);
}

#[test]
fn silent_connections_are_evicted_and_a_long_poll_is_not() {
    let (cluster, client) = start(&[("highwater.gateway.connections.max", "4")]);
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| fetch(&client, 2, "offset=0&timeout=60000"));
        cluster
            .wait_until("the poll waits", || metric(&cluster, 3, "highwater_fetches_waiting") > 0);
        let mut silent = TcpStream::connect(client.address).unwrap();
        silent.set_nonblocking(true).unwrap();
        let mut later = Vec::new();
        cluster.wait_until("the silent connection is closed", || {
            later.push(TcpStream::connect(client.address).unwrap());
            silent.read(&mut [0]).is_ok_and(|length| length == 0)
        });
        write(&client, 2, "v");
        assert_eq!(texts(&poll.join().unwrap()), json!(["v"]));
    });
}
