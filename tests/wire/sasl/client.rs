//! The client's side of the mechanisms, written from the RFCs.

use std::net::SocketAddr;
use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kafka_protocol::messages::*;
use ring::{digest, hmac, pbkdf2};

use crate::calls::call;
use crate::member::text;
use crate::peer::{Peer, api, encoded, framed, request};

pub(super) const HANDSHAKE: i16 = 17;
pub(super) const AUTHENTICATE: i16 = 36;
pub(super) const METADATA: i16 = 3;
pub(super) const AUTHENTICATION_FAILED: i16 = 58;
pub(super) const SHA_256: &str = "SCRAM-SHA-256";
pub(super) const SHA_512: &str = "SCRAM-SHA-512";
pub(super) const TESTUSER: &str = "\0testuser\0testpass";

pub(super) fn handshake_request(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(text(mechanism))
}

pub(super) fn token_request(token: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(token.to_owned().into())
}

/// A whole frame, for sending several requests in one write.
pub(super) fn frame(
    key: i16,
    version: i16,
    body: &impl kafka_protocol::protocol::Encodable,
) -> Vec<u8> {
    framed(&request(api(key), version, key.into(), &encoded(body, version)))
}

pub(super) async fn handshake(
    peer: &mut Peer,
    version: i16,
    mechanism: &str,
) -> SaslHandshakeResponse {
    call(peer, HANDSHAKE, version, &handshake_request(mechanism)).await
}

pub(super) async fn send_token(peer: &mut Peer, token: &str) -> SaslAuthenticateResponse {
    call(peer, AUTHENTICATE, 2, &token_request(token)).await
}

/// Logs in with a mechanism that has one token.
pub(super) async fn login(
    peer: &mut Peer,
    mechanism: &str,
    token: &str,
) -> SaslAuthenticateResponse {
    assert_eq!(handshake(peer, 1, mechanism).await.error_code, 0);
    send_token(peer, token).await
}

/// Connects as `testuser`.
pub(super) async fn connect(address: SocketAddr) -> Peer {
    let mut peer = Peer::connect(address).await;
    assert_eq!(login(&mut peer, "PLAIN", TESTUSER).await.error_code, 0);
    peer
}

/// Returns the names of all topics.
pub(super) async fn topics(peer: &mut Peer) -> Vec<String> {
    let all = MetadataRequest::default().with_topics(None);
    let response: MetadataResponse = call(peer, METADATA, 12, &all).await;
    response.topics.into_iter().map(|topic| topic.name.unwrap().to_string()).collect()
}

#[derive(Clone, Copy)]
pub(super) struct Scram<'a> {
    pub(super) mechanism: &'a str,
    pub(super) user: &'a str,
    pub(super) password: &'a str,
}

impl Scram<'_> {
    /// Returns whether the login succeeds. If so, the server has proved its identity too.
    pub(super) async fn logs_in(self, address: SocketAddr) -> bool {
        let mut peer = Peer::connect(address).await;
        self.session_lifetime(&mut peer, "").await.is_some()
    }

    /// Logs in with `extensions` behind the nonce. Returns `None` if that fails.
    pub(super) async fn session_lifetime(self, peer: &mut Peer, extensions: &str) -> Option<i64> {
        let first = self.first() + extensions;
        let challenge = login(peer, self.mechanism, &first).await;
        assert_eq!(challenge.error_code, 0, "also for an unknown user");
        let (last, expected) = self.last_after(&first, &challenge.auth_bytes);
        let response = send_token(peer, &last).await;
        if response.error_code == AUTHENTICATION_FAILED {
            peer.closed().await;
            return None;
        }
        assert_eq!((response.error_code, response.auth_bytes), (0, expected.into()));
        topics(peer).await;
        Some(response.session_lifetime_ms)
    }

    pub(super) fn first(self) -> String {
        format!("n,,n={},r=client-nonce", self.user.replace('=', "=3D").replace(',', "=2C"))
    }

    /// Returns the client's final message and the server's expected one.
    pub(super) fn last(self, challenge: &[u8]) -> (String, String) {
        self.last_after(&self.first(), challenge)
    }

    pub(super) fn last_after(self, first: &str, challenge: &[u8]) -> (String, String) {
        let challenge = str::from_utf8(challenge).unwrap();
        let fields: Vec<&str> = challenge.split(',').map(|field| &field[2..]).collect();
        let salted = self.salted(&STANDARD.decode(fields[1]).unwrap(), fields[2].parse().unwrap());
        let without_proof = format!("c=biws,r={}", fields[0]);
        let signed = format!("{},{challenge},{without_proof}", &first[3..]);
        let algorithm =
            if self.mechanism == SHA_256 { hmac::HMAC_SHA256 } else { hmac::HMAC_SHA512 };
        let sign =
            |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(algorithm, key), text.as_bytes());
        let client_key = sign(&salted, "Client Key");
        let stored_key = digest::digest(algorithm.digest_algorithm(), client_key.as_ref());
        let signature = sign(stored_key.as_ref(), &signed);
        let pairs = client_key.as_ref().iter().zip(signature.as_ref());
        let proof = STANDARD.encode(pairs.map(|(a, b)| a ^ b).collect::<Vec<u8>>());
        let verifier = STANDARD.encode(sign(sign(&salted, "Server Key").as_ref(), &signed));
        (format!("{without_proof},p={proof}"), format!("v={verifier}"))
    }

    pub(super) fn salted(self, salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
        let (algorithm, mut salted) = match self.mechanism {
            SHA_256 => (pbkdf2::PBKDF2_HMAC_SHA256, vec![0; 32]),
            _ => (pbkdf2::PBKDF2_HMAC_SHA512, vec![0; 64]),
        };
        pbkdf2::derive(algorithm, iterations, salt, self.password.as_bytes(), &mut salted);
        salted
    }
}
