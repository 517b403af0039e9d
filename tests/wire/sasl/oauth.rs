//! OAUTHBEARER with signed tokens, and where their keys come from.

use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, KeyPair, RsaKeyPair, RsaPublicKeyComponents};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::client::*;
use super::{sasl_address, start, start_on_manual_clock};
use crate::broker::TestBroker;
use crate::peer::Peer;
use crate::support::broker::now;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const VERIFYING: [(&str, &str); 3] = [
    ("sasl.enabled.mechanisms", "OAUTHBEARER"),
    ("sasl.oauthbearer.expected.audience", "other,kafka"),
    ("sasl.oauthbearer.expected.issuer", "issuer"),
];

fn fixture(file: &str) -> String {
    format!("{}/tests/golden/tls/{file}", env!("CARGO_MANIFEST_DIR"))
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Signs with an RSA key, whose id is `rsa`, or with a P-256 key, whose id is `ec`.
struct Issuer(RsaKeyPair, EcdsaKeyPair);

impl Issuer {
    fn new() -> Self {
        let rsa = PrivateKeyDer::from_pem_file(fixture("broker.key")).unwrap();
        let p256 = &signature::ECDSA_P256_SHA256_FIXED_SIGNING;
        let random = SystemRandom::new();
        let ec = EcdsaKeyPair::generate_pkcs8(p256, &random).unwrap();
        let ec = EcdsaKeyPair::from_pkcs8(p256, ec.as_ref(), &random).unwrap();
        Self(RsaKeyPair::from_pkcs8(rsa.secret_der()).unwrap(), ec)
    }

    fn key(&self, id: &str) -> Value {
        let rsa = RsaPublicKeyComponents::<Vec<u8>>::from(self.0.public());
        let (x, y) = self.1.public_key().as_ref()[1..].split_at(32);
        match id {
            "rsa" => json!({"kid": id, "kty": "RSA", "n": encode(rsa.n), "e": encode(rsa.e)}),
            _ => json!({"kid": id, "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)}),
        }
    }

    fn key_set(&self, ids: &[&str]) -> String {
        json!({"keys": ids.iter().map(|id| self.key(id)).collect::<Vec<_>>()}).to_string()
    }

    /// Returns a token that is valid for an hour, unless `changes` replace its claims.
    fn token(&self, algorithm: &str, id: &str, changes: Value) -> String {
        let now = now() / 1000;
        let mut claims =
            json!({"sub": "alice", "iss": "issuer", "aud": "kafka", "iat": now, "exp": now + 3600});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let header = json!({"alg": algorithm, "kid": id, "jwk": self.key(id)});
        let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        let random = SystemRandom::new();
        let mut signature = vec![0; self.0.public().modulus_len()];
        match algorithm {
            "RS256" => self
                .0
                .sign(&signature::RSA_PKCS1_SHA256, &random, signed.as_bytes(), &mut signature)
                .unwrap(),
            "PS512" => self
                .0
                .sign(&signature::RSA_PSS_SHA512, &random, signed.as_bytes(), &mut signature)
                .unwrap(),
            "ES256" => {
                signature = self.1.sign(&random, signed.as_bytes()).unwrap().as_ref().to_vec()
            }
            _ => signature.clear(),
        }
        format!("{signed}.{}", encode(signature))
    }
}

fn message(token: &str) -> String {
    format!("n,,\x01auth=Bearer {token}\x01\x01")
}

async fn is_accepted(broker: &TestBroker, token: &str) -> bool {
    let mut peer = Peer::connect(sasl_address(broker)).await;
    let response = login(&mut peer, "OAUTHBEARER", &message(token)).await;
    assert_eq!(response.error_code, 0);
    if response.auth_bytes.is_empty() {
        topics(&mut peer).await;
        return true;
    }
    assert_eq!(response.auth_bytes, r#"{"status":"invalid_token"}"#);
    assert_eq!(send_token(&mut peer, "\x01").await.error_code, AUTHENTICATION_FAILED);
    peer.closed().await;
    false
}

#[tokio::test(flavor = "multi_thread")]
async fn signature_times_issuer_and_audience_are_verified() {
    let issuer = Issuer::new();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, issuer.key_set(&["rsa", "ec"])).unwrap();
    let url = format!("file://{}", file.path().display());
    let own = [(URL, &*url), ("highwater.oauthbearer.allow.unsigned", "true")];
    let broker = start(&[&VERIFYING[..], &own].concat()).await;
    for (algorithm, id, expected) in [
        ("RS256", "rsa", true),
        ("PS512", "rsa", true),
        ("ES256", "ec", true),
        ("ES256", "rsa", false),
        ("RS256", "unknown", false),
        ("HS256", "rsa", false),
        ("none", "rsa", false),
    ] {
        let token = issuer.token(algorithm, id, json!({}));
        assert_eq!(is_accepted(&broker, &token).await, expected, "{algorithm} with {id}");
    }
    assert!(!is_accepted(&broker, &Issuer::new().token("ES256", "ec", json!({}))).await);
    let valid = json!({"aud": ["x", "kafka"], "nbf": 0});
    assert!(is_accepted(&broker, &issuer.token("ES256", "ec", valid)).await);
    let missing = ["sub", "iss", "aud", "iat", "exp"].map(|claim| json!({claim: null}));
    let later = now() / 1000 + 3000;
    let wrong =
        [json!({"iss": "x"}), json!({"aud": ["x"]}), json!({"exp": 1}), json!({"nbf": later})];
    for changes in missing.into_iter().chain(wrong) {
        assert!(
            !is_accepted(&broker, &issuer.token("ES256", "ec", changes.clone())).await,
            "{changes}"
        );
    }
    // A refused client gets no second attempt.
    let mut peer = Peer::connect(sasl_address(&broker)).await;
    login(&mut peer, "OAUTHBEARER", &message("x")).await;
    let second = send_token(&mut peer, &message(&issuer.token("ES256", "ec", json!({})))).await;
    assert_eq!(second.error_code, AUTHENTICATION_FAILED);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_ends_with_its_token() {
    let unsigned = [VERIFYING[0], ("highwater.oauthbearer.allow.unsigned", "true")];
    let (broker, clock) = start_on_manual_clock(&unsigned).await;
    let expiry = (highwater_env::Clock::wall(&*clock).get() + 90_000) as f64 / 1000.0;
    let token = Issuer::new().token("none", "ec", json!({"exp": expiry}));
    let mut peer = Peer::connect(sasl_address(&broker)).await;
    assert_eq!(login(&mut peer, "OAUTHBEARER", &message(&token)).await.session_lifetime_ms, 90_000);
    clock.advance_ms(90_001);
    peer.send(&super::logins::auto_creation("late")).await;
    peer.closed().await;
    broker.stop().await;
}

/// What an HTTPS server responds with, and how often it has.
type Served = Arc<Mutex<(String, usize)>>;

/// Returns the server's URL.
async fn serve_https(served: &Served) -> String {
    #[expect(deprecated, reason = "the broker's own provider")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder =
        rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let chain = vec![CertificateDer::from_pem_file(fixture("broker.pem")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(fixture("broker.key")).unwrap();
    let config = builder.unwrap().with_no_client_auth().with_single_cert(chain, key).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let served = Arc::clone(served);
    let url = format!("https://localhost:{}/keys", listener.local_addr().unwrap().port());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(socket).await else { continue };
            let mut lines = BufReader::new(stream).lines();
            while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
            let body = {
                let mut served = served.lock().unwrap();
                served.1 += 1;
                served.0.clone()
            };
            let response =
                format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            lines.get_mut().write_all(response.as_bytes()).await.unwrap();
            let _ = lines.get_mut().shutdown().await;
        }
    });
    url
}

async fn start_trusting(url: &str, authority: &str, pause_ms: &str) -> TestBroker {
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
    let jaas = format!("{module} required ssl.truststore.location=\"{}\";", fixture(authority));
    let own = [
        (URL, url),
        ("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config", &jaas),
        ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", pause_ms),
    ];
    start(&[&VERIFYING[..], &own].concat()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_fetched_over_https_and_again_for_an_unknown_key() {
    let issuer = Issuer::new();
    let [old, new] =
        [("RS256", "rsa"), ("ES256", "ec")].map(|(alg, id)| issuer.token(alg, id, json!({})));
    let served = Served::new(Mutex::new((issuer.key_set(&["rsa"]), 0)));
    let url = serve_https(&served).await;
    let distrusting = start_trusting(&url, "other-ca.pem", "600000").await;
    assert!(!is_accepted(&distrusting, &old).await);
    distrusting.stop().await;

    let broker = start_trusting(&url, "ca.pem", "600000").await;
    assert!(is_accepted(&broker, &old).await);
    served.lock().unwrap().0 = issuer.key_set(&["ec"]);
    while !is_accepted(&broker, &new).await {}
    for _ in 0..10 {
        assert!(!is_accepted(&broker, &old).await, "a withdrawn key");
    }
    assert_eq!(served.lock().unwrap().1, 2, "unknown keys cause one fetch per pause");
    broker.stop().await;

    let broker = start_trusting(&url, "ca.pem", "10").await;
    *served.lock().unwrap() = ("not a key set".to_owned(), 0);
    while served.lock().unwrap().1 < 2 {
        assert!(!is_accepted(&broker, &old).await);
    }
    assert!(is_accepted(&broker, &new).await, "the last good keys stay in use");
    broker.stop().await;
}
