//! Trust, host names and client certificates.

use highwater::testing::{TestBroker, TestBrokerBuilder};

use super::{STORES, Shell};

const LIST: &str = "highwater topic list --tls-ca $STORES/ca.pem";

fn serving(certificate: &str, key: &str) -> TestBrokerBuilder {
    let read = |name| std::fs::read_to_string(format!("{STORES}/{name}")).unwrap();
    TestBroker::builder()
        .set("listeners", "SSL://127.0.0.1:0")
        .set("ssl.keystore.certificate.chain", read(certificate))
        .set("ssl.keystore.key", read(key))
        .set("ssl.truststore.location", format!("{STORES}/ca.pem"))
        .topic("orders", 1)
}

#[test]
fn large_records_make_the_round_trip_with_every_store_format() {
    let broker = serving("broker.pem", "broker.key").set("ssl.client.auth", "required");
    let broker = broker.start().unwrap();
    let shell = Shell::to(&broker);
    let stores = [
        "--tls-ca $STORES/ca.pem --tls-cert $STORES/client.pem --tls-key $STORES/client.key",
        "--tls-ca $STORES/trust.jks --tls-cert $STORES/keytool.jks \
         -X ssl.keystore.password=store-secret -X ssl.key.password=key-secret",
        "--tls-ca $STORES/trust.p12 -X ssl.truststore.password=store-secret \
         --tls-cert $STORES/openssl-legacy.p12 -X ssl.keystore.password=store-secret",
    ];
    for (earlier, flags) in stores.iter().enumerate() {
        shell.succeed(&format!("printf '%0299999d\\n' 7 | highwater produce orders {flags}"));
        let consumed = shell.succeed(&format!("highwater consume orders {flags}"));
        assert_eq!(consumed, format!("{}7\n", "0".repeat(299_998)).repeat(earlier + 1));
    }
    shell.fail(LIST, "requires a client certificate; give one with --tls-cert");
    for rejected in ["client-expired.pem", "client-untrusted.pem"] {
        let flags = format!("--tls-cert $STORES/{rejected} --tls-key $STORES/client.key");
        shell.fail(&format!("{LIST} {flags}"), "did not accept the client certificate");
    }
    shell.fail(&format!("{LIST} --tls-cert $STORES/keytool.p12"), "password is missing or wrong");
}

#[test]
fn a_broker_that_cannot_be_trusted_is_refused_with_the_remedy() {
    let broker = serving("broker.pem", "broker.key").start().unwrap();
    let shell = Shell::to(&broker);
    let unknown = "is not trusted; give the certificate of its issuer 'CN=Test CA' with --tls-ca";
    shell.fail("highwater topic list --tls", unknown);
    shell.fail("highwater topic list --tls-ca $STORES/other-ca.pem", unknown);
    shell.fail("highwater topic list", "--tls");
    shell.write("tls", "security.protocol=SSL\n");
    let tool = "kafka-topics --list --command-config tls --bootstrap-server $BROKER,$BROKER";
    shell.fail(tool, "SslAuthenticationException");

    let expired = serving("broker-expired.pem", "broker.key").start().unwrap();
    Shell::to(&expired).fail(LIST, "expired at 2024-01-02");
    let plaintext = TestBroker::start();
    Shell::to(&plaintext).fail(LIST, "remove --tls");
}

#[test]
fn the_host_name_is_verified_unless_kafkas_setting_turns_that_off() {
    // This version 1 certificate has no alternative names, and the common name localhost.
    let broker = serving("broker-v1.pem", "broker.key").start().unwrap();
    let shell = Shell::to(&broker);
    shell.fail(LIST, "is not for the host 127.0.0.1");
    shell.succeed(&format!("{LIST} --broker localhost:{}", broker.addresses()[0].port()));
    let unverified = "-X ssl.endpoint.identification.algorithm=";
    shell.succeed(&format!("{LIST} {unverified} -X ssl.enabled.protocols=TLSv1.2"));
    shell.fail(&format!("highwater topic list --tls {unverified}"), "is not trusted");

    let broker = serving("broker-fewer-names.pem", "broker.key").start().unwrap();
    let by_name = format!("{LIST} --broker localhost:{}", broker.addresses()[0].port());
    Shell::to(&broker).fail(&by_name, "is not for the host localhost");
}

#[test]
fn openssl_and_the_commands_verify_the_signature_of_an_rsassa_pss_key() {
    for (store, digest) in [("keytool-pss.p12", "SHA256"), ("pss-sha384.chain", "SHA384")] {
        let broker = TestBroker::builder()
            .set("listeners", "SSL://127.0.0.1:0")
            .set("ssl.keystore.location", format!("{STORES}/{store}"))
            .set("ssl.keystore.password", "store-secret");
        let broker = broker.start().unwrap();
        let output = Shell::to(&broker).succeed("openssl s_client -connect $BROKER < /dev/null");
        assert!(output.contains(&format!("Peer signing digest: {digest}")), "{store}: {output}");
        Shell::to(&broker).succeed(&format!(
            "highwater topic list --tls-ca $STORES/{store} -X ssl.truststore.password=store-secret \
             -X ssl.endpoint.identification.algorithm="
        ));
    }
}
