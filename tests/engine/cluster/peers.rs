//! The port on which the brokers of a cluster call each other. The test plays another broker, with
//! an encoder of its own.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_env::{Random, SeededRandom};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, Error, SignatureScheme, StreamOwned,
};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::support::cluster::{HANG_TIMEOUT, TestCluster};
use crate::support::scheduling::Message;

const OPEN_LINK: u8 = 0;
const ACCEPTED: u8 = 2;
const HEARTBEAT: u8 = 3;
const REQUEST: u8 = 4;
const RESPONSE: u8 = 5;
const FAILURE: u8 = 6;

const APPEND_MARKERS: i16 = 0;
const READ_BACKLOGS: i16 = 2;
const UNSUPPORTED: i16 = 4;
const MALFORMED: i16 = 6;

struct Identity {
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
    /// Accepts nothing. It keeps the advertised address from being anybody else's.
    port: TcpListener,
}

struct Link(StreamOwned<ClientConnection, TcpStream>);

#[derive(Debug, PartialEq)]
struct Frame {
    kind: u8,
    key: i16,
    id: u64,
    body: Vec<u8>,
}

impl Identity {
    fn new() -> Self {
        let generated = rcgen::generate_simple_self_signed(Vec::new()).unwrap();
        let key = PrivateKeyDer::Pkcs8(generated.signing_key.serialize_der().into());
        let port = TcpListener::bind("127.0.0.1:0").unwrap();
        Self { certificate: generated.cert.der().clone(), key, port }
    }

    /// Publishes the certificate as that of broker 9.
    fn join(self, cluster: &TestCluster) -> Self {
        let fingerprint = URL_SAFE_NO_PAD.encode(Sha256::digest(&self.certificate));
        let peer = format!("{} {fingerprint} 0", self.port.local_addr().unwrap());
        let wal = format!("wal/{:016x}-{:016x}", 1, 9);
        cluster.etcd.put("live/9", &json!({ "wal": wal, "lease": 9, "peer": peer }).to_string());
        self
    }

    fn open(&self, cluster: &TestCluster, broker: i32, sequence: u64) -> io::Result<Link> {
        #[expect(deprecated, reason = "the broker uses the same provider")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        // Unlike the builder's method, this does not check that the key is the certificate's.
        let key = provider.key_provider.load_private_key(self.key.clone_key()).unwrap();
        let identity =
            SingleCertAndKey::from(CertifiedKey::new(vec![self.certificate.clone()], key));
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyServer))
            .with_client_cert_resolver(Arc::new(identity));
        let socket = connect(cluster, broker)?;
        let tls = ClientConnection::new(Arc::new(config), "broker".try_into().unwrap()).unwrap();
        let mut link = Link(StreamOwned::new(tls, socket));
        link.send(&Frame { kind: OPEN_LINK, key: 0, id: sequence, body: Vec::new() })?;
        assert_eq!(link.receive()?.kind, ACCEPTED);
        Ok(link)
    }
}

fn connect(cluster: &TestCluster, broker: i32) -> io::Result<TcpStream> {
    let member = cluster.etcd.get(&format!("live/{broker}")).unwrap();
    let member: Value = serde_json::from_str(&member).unwrap();
    let socket = TcpStream::connect(member["peer"].as_str().unwrap().split(' ').next().unwrap())?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(HANG_TIMEOUT))?;
    Ok(socket)
}

impl Link {
    fn send(&mut self, Frame { kind, key, id, body }: &Frame) -> io::Result<()> {
        let size = (body.len() as u32).to_be_bytes();
        let timeout_ms = 60_000_u32.to_be_bytes();
        let key = key.to_be_bytes();
        let id = id.to_be_bytes();
        self.0.write_all(&[&size[..], &[*kind], &key, &[0, 0], &id, &timeout_ms, body].concat())
    }

    fn receive(&mut self) -> io::Result<Frame> {
        // The broker sends a heartbeat every second.
        for _ in 0..HANG_TIMEOUT.as_secs() {
            let mut header = [0; 21];
            self.0.read_exact(&mut header)?;
            let mut body = vec![0; u32::from_be_bytes(header[..4].try_into().unwrap()) as usize];
            self.0.read_exact(&mut body)?;
            let key = i16::from_be_bytes([header[5], header[6]]);
            let id = u64::from_be_bytes(header[9..17].try_into().unwrap());
            if header[4] != HEARTBEAT {
                return Ok(Frame { kind: header[4], key, id, body });
            }
        }
        panic!("the broker neither responds nor closes the link");
    }

    fn call(&mut self, key: i16, body: &[u8]) -> io::Result<Frame> {
        self.send(&Frame { kind: REQUEST, key, id: 1, body: body.to_vec() })?;
        self.receive()
    }

    fn is_served(&mut self) -> bool {
        self.call(READ_BACKLOGS, &[1, 0]).is_ok_and(|frame| frame.kind == RESPONSE)
    }
}

#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        panic!("brokers use TLS 1.3");
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

#[test]
fn only_the_holder_of_a_current_members_key_is_served() {
    let cluster = TestCluster::start(1, &[]);
    let stranger = Identity::new();
    assert!(stranger.open(&cluster, 1, 1).is_err());

    let member = stranger.join(&cluster);
    let mut link = member.open(&cluster, 1, 1).unwrap();
    let without_key = Identity { certificate: member.certificate.clone(), ..Identity::new() };
    assert!(without_key.open(&cluster, 1, 2).is_err());
    assert!(link.is_served());

    let _successor = Identity::new().join(&cluster);
    cluster.wait_until("the link is closed", || !link.is_served());
    assert!(member.open(&cluster, 1, 3).is_err());
}

#[test]
fn idle_connections_do_not_keep_a_member_out() {
    let cluster = TestCluster::start(1, &[]);
    let member = Identity::new().join(&cluster);
    let idle = Vec::from_iter((0..260).map(|_| connect(&cluster, 1).unwrap()));
    assert!(member.open(&cluster, 1, 1).unwrap().is_served());
    // The oldest has made room, and the member has not waited for the timeout of the others.
    assert_eq!(idle[0].peek(&mut [0]).unwrap(), 0);
    idle[200].set_nonblocking(true).unwrap();
    assert_eq!(idle[200].peek(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn only_the_newest_link_of_a_member_is_served() {
    let cluster = TestCluster::start(1, &[]);
    let member = Identity::new().join(&cluster);
    let [mut old, mut new] = [1, 3].map(|sequence| member.open(&cluster, 1, sequence).unwrap());
    assert!(member.open(&cluster, 1, 2).is_err());
    assert_eq!((old.is_served(), new.is_served()), (false, true));
}

#[test]
fn malformed_requests_fail_and_malformed_frames_close_the_link() {
    let cluster = TestCluster::start(1, &[]);
    let member = Identity::new().join(&cluster);
    let random = SeededRandom::new(27);
    let byte = |_| [0, 0, 1, 2, random.next_u64() as u8][random.next_u64() as usize % 5];
    let mut link = member.open(&cluster, 1, 1).unwrap();
    let failure = |key| Frame { kind: FAILURE, key, id: 1, body: Vec::new() };
    assert_eq!(link.call(i16::MAX, &[]).unwrap(), failure(UNSUPPORTED));
    assert_eq!(link.call(READ_BACKLOGS, &[1, 0, 0]).unwrap(), failure(MALFORMED));
    for round in 0..600 {
        let body = Vec::from_iter((0..random.next_u64() % 48).map(byte));
        let response = link.call(round % 3, &body).unwrap();
        assert!(response.kind == RESPONSE || response == failure(MALFORMED), "{body:?}");
    }
    // A frame of 4 GiB, an unknown kind, and a heartbeat with a body.
    for (sequence, start) in
        (2..).zip([[u8::MAX, 255, 255, 255, 4], [0, 0, 0, 0, 7], [0, 0, 0, 1, 3]])
    {
        let mut link = member.open(&cluster, 1, sequence).unwrap();
        link.0.write_all(&[&start[..], &[0; 16]].concat()).unwrap();
        assert!(!link.is_served());
    }
    assert!(member.open(&cluster, 1, 9).unwrap().is_served());
}

#[test]
fn a_marker_of_an_earlier_leader_epoch_or_coordinator_is_not_appended() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[2], &[]);
    let topic = |cluster: &TestCluster| Arc::clone(cluster.image().topic("t").unwrap());
    let before = topic(&cluster).partitions[0].leader_epoch.get();
    cluster.reassign("t", 0, 1);
    cluster.reassign("t", 0, 2);
    let current = topic(&cluster).partitions[0].leader_epoch.get();
    let member = Identity::new().join(&cluster);
    let mut link = member.open(&cluster, 2, 1).unwrap();
    let mut is_done = |leader_epoch: i32, coordinator_epoch: i32| {
        let marker = [&7_i64.to_be_bytes()[..], &[0, 0, 1, 0], &coordinator_epoch.to_be_bytes()];
        let id = topic(&cluster).id.to_bytes();
        let partitions = [&[2_u8][..], &id, &[0; 4], &leader_epoch.to_be_bytes(), &[0, 0]];
        let body = [marker.concat(), partitions.concat()].concat();
        link.call(APPEND_MARKERS, &body).unwrap().body[1] == 1
    };
    assert_eq!([is_done(before, 5), is_done(current, 5), is_done(current, 4)], [false, true, true]);
    assert_eq!(cluster.produce("t", 0, &[Message::new("a")]), 1, "there is one marker");
}

#[test]
fn a_broker_whose_port_has_closed_is_fenced_long_before_its_lease_expires() {
    let mut cluster = TestCluster::start(2, &[]);
    cluster.create_topic("t", &[2], &[]);
    cluster.produce("t", 0, &[Message::new("a")]);
    super::transactions::wait_for_link(&mut cluster);
    cluster.kill(2);
    assert_eq!((cluster.leader("t", 0), cluster.read_all("t", 0).len()), (1, 1));
}
