//! Who may connect, the limits on connections that have not authenticated, and the log lines.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::{Env, ManualClock};
use rustls::CipherSuite;
use rustls::version::{TLS12, TLS13};

use super::client::{ANONYMOUS, Client, ping};
use super::{TRUST_STORE, metric, pem, ssl_address, start, start_in, wait_for_metric};
use crate::broker::TestBroker;
use crate::peer::{Peer, api, request};
use crate::support::isolation::is_isolated;

const REQUIRED: (&str, &str) = ("ssl.client.auth", "required");

#[tokio::test(flavor = "multi_thread")]
async fn only_valid_certificates_with_their_own_key_are_accepted() {
    let trusted = pem(&["ca.pem", "self-signed.pem"]);
    for mode in ["required", "requested"] {
        let inline = ("ssl.truststore.certificates", &*trusted);
        let broker = start(&[("ssl.client.auth", mode), (TRUST_STORE, ""), inline]).await;
        for (key, chain, is_accepted) in [
            ("client.key", &[][..], mode == "requested"),
            ("client.key", &["client.pem"], true),
            ("client.key", &["client-v1.pem"], true),
            ("client.key", &["client-v1-indirect.pem", "intermediate.pem"], true),
            ("self-signed.key", &["self-signed.pem"], true),
            ("client.key", &["client-v1-indirect.pem"], false),
            ("client.key", &["client-v1-expired.pem"], false),
            ("client.key", &["client-v1-untrusted.pem", "other-ca.pem"], false),
            ("client.key", &["client-v1-altered.pem"], false),
            ("client.key", &["client-expired.pem"], false),
            ("client.key", &["client-untrusted.pem"], false),
            ("client.key", &["client-server-only.pem"], false),
            ("client.key", &["client-by-leaf.pem", "renewed.pem"], false),
            ("client.key", &["self-signed.pem"], false),
            ("renewed.key", &["client.pem"], false),
            ("renewed.key", &["client-v1.pem"], false),
        ] {
            for version in [&TLS12, &TLS13] {
                let client = Client { key, chain, versions: &[version], ..ANONYMOUS };
                let connected = client.connect(ssl_address(&broker)).await.map(drop);
                assert_eq!(connected.is_ok(), is_accepted, "{mode} {client:?}: {connected:?}");
            }
        }
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_and_cipher_suites_can_be_restricted() {
    let suites = "TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256";
    let broker = start(&[("ssl.cipher.suites", suites)]).await;
    let stream = ANONYMOUS.connect(ssl_address(&broker)).await.unwrap();
    let negotiated = stream.get_ref().1.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(negotiated, CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256);
    broker.stop().await;

    let broker = start(&[("listener.name.ssl.ssl.enabled.protocols", "TLSv1.3,TLSv1.1")]).await;
    assert!(ANONYMOUS.connect(ssl_address(&broker)).await.is_ok());
    assert!(
        Client { versions: &[&TLS12], ..ANONYMOUS }.connect(ssl_address(&broker)).await.is_err()
    );
    broker.stop().await;
}

async fn start_on_manual_clock(settings: &[(&str, &str)]) -> (TestBroker, Arc<ManualClock>) {
    let system = Env::system();
    let clock = Arc::new(ManualClock::with_timers(system.clock.wall()));
    let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..system };
    (start_in(env, settings).await, clock)
}

/// Opens a connection that stays in its handshake, and waits until its deadline is set.
async fn stalled(broker: &TestBroker, clock: &ManualClock, timeout: Duration) -> Peer {
    let deadlines = || clock.pending_timers().iter().filter(|left| **left == timeout).count();
    let before = deadlines();
    let mut peer = Peer::connect(ssl_address(broker)).await;
    peer.send(&[22, 3, 1]).await;
    wait_for_metric(broker, "highwater_connections_accepted_total", |_| deadlines() > before).await;
    peer
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handshake_has_a_deadline_and_an_established_connection_does_not() {
    let (broker, clock) =
        start_on_manual_clock(&[("highwater.authentication.timeout.ms", "7s")]).await;
    let mut established = ANONYMOUS.connect(ssl_address(&broker)).await.unwrap();
    let mut peer = stalled(&broker, &clock, Duration::from_secs(7)).await;
    clock.advance_ms(7000);
    peer.closed().await;
    ping(&mut established).await.unwrap();

    let mut peer = stalled(&broker, &clock, Duration::from_secs(7)).await;
    // The clock stands still, so this returns only if shutdown does not wait for the handshake.
    broker.stop().await;
    peer.closed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_handshakes_are_limited_and_give_way_to_a_new_client() {
    let settings =
        [("highwater.memory.bytes", "1MiB"), ("highwater.authentication.timeout.ms", "7s")];
    let (broker, clock) = start_on_manual_clock(&settings).await;
    let mut oldest = stalled(&broker, &clock, Duration::from_secs(7)).await;
    clock.advance_ms(1000);
    let _second = stalled(&broker, &clock, Duration::from_secs(7)).await;
    let client = tokio::spawn(ANONYMOUS.connect(ssl_address(&broker)));

    let mut plain = Peer::connect(broker.address).await;
    assert!(plain.round_trip(api(18), 0, &[]).await.is_some());
    assert_eq!(metric(&broker, "highwater_connections_accepted_total").await, 3.0);
    clock.advance_ms(1000);
    oldest.closed().await;
    client.await.unwrap().unwrap();
    broker.stop().await;
}

#[test]
fn each_kind_of_misconfigured_client_is_logged_once_with_a_remedy() {
    if !is_isolated() {
        return;
    }
    let log = tempfile::NamedTempFile::new().unwrap();
    tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(log.reopen().unwrap())).init();
    let expected = [
        "received plaintext on a TLS listener; set the client's security.protocol to SSL",
        "received a TLS handshake on a plaintext listener; set the client's security.protocol",
        "the client sent no certificate, but ssl.client.auth is required",
        "the client rejected the broker's certificate (UnknownCA); check that the client trusts",
        "certificate 'CN=expired' expired at 2024-01-02T00:00:",
        "certificate 'CN=stranger' is not trusted; add its issuer 'CN=Other CA' to the trust store",
        "no rule of ssl.principal.mapping.rules matches the client certificate 'CN=legacy,OU=",
    ];
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let broker = start(&[REQUIRED, ("ssl.principal.mapping.rules", "RULE:CN=x/x/")]).await;
        for _ in 0..3 {
            let mut peer = Peer::connect(ssl_address(&broker)).await;
            peer.send_frame(&request(api(18), 0, 1, &[])).await;
            peer.closed().await;
            assert!(ANONYMOUS.connect(broker.address).await.is_err());
            for client in [
                ANONYMOUS,
                Client { authority: "other-ca.pem", ..ANONYMOUS },
                Client { chain: &["client-expired.pem"], ..ANONYMOUS },
                Client { chain: &["client-untrusted.pem"], ..ANONYMOUS },
                Client { chain: &["client-v1.pem"], ..ANONYMOUS },
            ] {
                assert!(client.connect(ssl_address(&broker)).await.is_err());
            }
        }
        let failed = "highwater_tls_handshakes_total{listener=\"SSL\",result=\"failed\"}";
        wait_for_metric(&broker, failed, |count| count == 18.0).await;
        broker.stop().await;
    });
    let log = std::fs::read_to_string(log.path()).unwrap();
    for line in expected {
        assert_eq!(log.matches(line).count(), 1, "{line}\n{log}");
    }
}
