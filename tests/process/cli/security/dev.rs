//! `highwater dev --tls --user`, the client settings of a test broker, and the broker's log of
//! misconfigured clients.

use highwater::testing::TestBroker;
use rdkafka::producer::{BaseProducer, Producer};
use serde_json::Value;

use super::Shell;
use crate::harness::TIMEOUT;

const DEV: &str = "highwater dev --tls --user alice:alice-secret";

#[test]
fn librdkafka_logs_in_with_the_client_settings() {
    let broker = TestBroker::builder().user("alice", "a \"b\" \\ ü").topic("orders", 1);
    let broker = broker.start().unwrap();
    let config = rdkafka::ClientConfig::from_iter(broker.client_settings().librdkafka().clone());
    let producer: BaseProducer = config.create().unwrap();
    assert_eq!(producer.client().fetch_metadata(None, TIMEOUT).unwrap().topics().len(), 1);
    broker.restart().unwrap();
    let path = broker.command_config().unwrap();
    Shell::to(&broker)
        .succeed(&format!("highwater topic list --command-config {}", path.display()));
    drop((producer, broker));
    assert!(!path.parent().unwrap().exists());
}

#[test]
fn the_ready_file_has_the_client_settings_and_is_private() {
    let shell = Shell::offline();
    let mutual = "--set listener.name.sasl_ssl.ssl.client.auth=required --ready-file ready";
    let command = "highwater topic list > /dev/null && cp ready copy && ls -l ready";
    assert!(
        shell.succeed(&format!("{DEV} {mutual} -- sh -c '{command}'")).starts_with("-rw-------")
    );
    let ready = std::fs::read(shell.home.path().join("copy")).unwrap();
    let ready: Value = serde_json::from_slice(&ready).unwrap();
    let java = &ready["client"]["java"];
    let librdkafka = &ready["client"]["librdkafka"];
    assert_eq!(java["security.protocol"], "SASL_SSL");
    assert_eq!(librdkafka["sasl.password"], "alice-secret");
    assert!(
        java["ssl.keystore.location"].is_string() && librdkafka["ssl.key.location"].is_string()
    );
}

#[test]
fn security_that_would_not_act_is_an_error() {
    let shell = Shell::offline();
    shell.fail(&format!("{DEV} --listen SSL://127.0.0.1:0 -- true"), "no listener uses SASL_SSL");
    shell.fail("highwater dev --user alice-secret -- true", "the password is empty");
}

#[test]
fn a_misconfigured_client_causes_one_log_line_with_the_remedy() {
    let shell = Shell::offline();
    let expired = "--tls-cert $STORES/client-expired.pem --tls-key $STORES/client.key";
    let clients = ["--command-config /dev/null", expired, "--sasl-mechanism SCRAM-SHA-256"];
    let script = clients.map(|flags| format!("highwater topic list {flags} 2> /dev/null\n"));
    // The last login shows that the broker has handled the earlier connections.
    shell.write("clients", &(script.concat().repeat(2) + "highwater topic list > /dev/null"));
    let settings = "-s sasl.enabled.mechanisms=PLAIN -s ssl.truststore.location=$STORES/ca.pem";
    let client_auth = "-s listener.name.sasl_ssl.ssl.client.auth=requested";
    let own_certificate = "sed -i.old /keystore/d $HIGHWATER_COMMAND_CONFIG; . ./clients";
    let log =
        shell.succeed(&format!("{DEV} {settings} {client_auth} -- sh -c '{own_certificate}'"));
    for remedy in ["security.protocol to S", "renew it", "sasl.mechanism"] {
        assert_eq!(log.lines().filter(|line| line.contains(remedy)).count(), 1, "{remedy}:\n{log}");
    }
    assert_eq!(log.lines().count(), 3, "{log}");
}

#[test]
fn a_test_broker_starts_from_an_archive() {
    let broker = highwater::testing::TestBroker::builder().topic("archived", 1).start().unwrap();
    let shell = Shell::offline();
    shell.succeed(&format!("highwater backup a --data-dir {}", broker.data_dir().display()));
    let printed = shell.succeed("highwater dev --from-dir a -- highwater topic list");
    assert!(printed.contains("archived  1 partition"), "{printed}");
}
