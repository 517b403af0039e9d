//! The port and the certificate of an incarnation, which it publishes as
//! `HOST:PORT FINGERPRINT VERSION`.
//!
//! Brokers use mutual TLS 1.3 with self-signed certificates. The handshake only proves that the
//! other end has the key of its certificate. The caller must compare the returned fingerprint with
//! a member's before it reads or writes anything. That cannot be part of the handshake, because it
//! may have to wait for the list of members.

use std::fmt::{self, Debug};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_config::BrokerSettings;
use highwater_env as env;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::ring::kx_group;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::version::TLS13;
use rustls::{
    ClientConfig, CommonState, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible,
    ServerConfig, SignatureScheme,
};
use socket2::{Domain, Socket, Type};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::VERSION;
use super::frame::Connection;

const BACKLOG: i32 = 1024;

/// A bound port and a new certificate. Connections wait in the backlog until the broker starts.
#[derive(Debug)]
pub struct PeerListener {
    pub(super) socket: TcpListener,
    pub(super) tls: Tls,
    pub(super) detour: Option<Arc<dyn Detour>>,
    address: String,
}

/// Leads a broker's connections to the others through a test's relays.
pub trait Detour: Debug + Send + Sync {
    /// The address to connect to in place of an advertised one.
    fn to(&self, advertised: &str) -> String;
}

/// How to reach and recognize a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Advertisement {
    pub(super) address: String,
    pub(super) fingerprint: String,
    pub(super) version: i16,
}

impl PeerListener {
    /// Blocks.
    pub fn bind(settings: &BrokerSettings, detour: Option<Arc<dyn Detour>>) -> io::Result<Self> {
        let endpoint = settings.peer_endpoint();
        let socket = listen(&endpoint.host, endpoint.port).map_err(|error| {
            let host = &endpoint.host;
            let port = endpoint.port;
            let text =
                format!("cannot listen on {host}:{port} (highwater.cluster.listen): {error}");
            io::Error::new(error.kind(), text)
        })?;
        let address = match (&endpoint.advertised_host, socket.local_addr()?.port()) {
            (host, port) if host.contains(':') => format!("[{host}]:{port}"),
            (host, port) => format!("{host}:{port}"),
        };
        Ok(Self { socket, tls: Tls::generate()?, detour, address })
    }

    /// The `peer` of this broker's [`Member`](highwater_metadata::etcd::Member).
    pub fn advertisement(&self) -> String {
        format!("{} {} {VERSION}", self.address, self.tls.fingerprint)
    }
}

impl Advertisement {
    /// Ignores the words that a later version adds.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Self {
            address: words.next()?.to_owned(),
            fingerprint: words.next()?.to_owned(),
            version: words.next()?.parse().ok()?,
        })
    }
}

/// As for a Kafka listener, a name prefers IPv4, and the wildcard includes IPv6 if there is any.
fn listen(host: &str, port: u16) -> io::Result<TcpListener> {
    if matches!(host, "" | "0.0.0.0") {
        let dual_stack = listen_on((Ipv6Addr::UNSPECIFIED, port).into());
        return dual_stack.or_else(|_| listen_on((Ipv4Addr::UNSPECIFIED, port).into()));
    }
    let address = env::resolve_host(host)?.into_iter().min_by_key(IpAddr::is_ipv6);
    listen_on((address.ok_or(io::ErrorKind::AddrNotAvailable)?, port).into())
}

fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// The certificate of one incarnation, in both roles.
pub(super) struct Tls {
    pub(super) fingerprint: String,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Tls {
    fn generate() -> io::Result<Self> {
        // Each stream has a handshake, and rcgen's default, P-384, is several times slower.
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?;
        let certificate =
            CertificateParams::default().self_signed(&key).map_err(io::Error::other)?;
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        Self::new(certificate.der(), key).map_err(io::Error::other)
    }

    fn new(
        certificate: &CertificateDer<'static>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Self, Error> {
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; see docs/security/tls.md"
        )]
        let provider = Arc::new(CryptoProvider {
            // If it is offered at all, rustls chooses P-384, which is several times slower.
            kx_groups: vec![kx_group::X25519],
            ..rustls::crypto::ring::default_provider()
        });
        let verifier = Arc::new(KeyPossession(provider.signature_verification_algorithms));
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::<KeyPossession>::clone(&verifier))
            .with_single_cert(vec![certificate.clone()], key.clone_key())?;
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_auth_cert(vec![certificate.clone()], key)?;
        client.resumption = Resumption::disabled();
        Ok(Self {
            fingerprint: fingerprint(certificate),
            acceptor: Arc::new(server).into(),
            connector: Arc::new(client).into(),
        })
    }

    /// Returns the connection and the client's fingerprint.
    pub(super) async fn accept(&self, socket: TcpStream) -> io::Result<(Connection, String)> {
        socket.set_nodelay(true)?;
        let stream = self.acceptor.accept(socket).await?;
        let fingerprint = peer_fingerprint(stream.get_ref().1)?;
        Ok((Box::new(stream), fingerprint))
    }

    /// Returns the connection and the server's fingerprint.
    pub(super) async fn connect(&self, socket: TcpStream) -> io::Result<(Connection, String)> {
        socket.set_nodelay(true)?;
        let stream = self.connector.connect(socket.peer_addr()?.ip().into(), socket).await?;
        let fingerprint = peer_fingerprint(stream.get_ref().1)?;
        Ok((Box::new(stream), fingerprint))
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("fingerprint", &self.fingerprint).finish_non_exhaustive()
    }
}

fn peer_fingerprint(state: &CommonState) -> io::Result<String> {
    let leaf = state.peer_certificates().and_then(<[_]>::first);
    leaf.map(fingerprint).ok_or_else(|| io::Error::other(Error::NoCertificatesPresented))
}

fn fingerprint(certificate: &CertificateDer<'_>) -> String {
    URL_SAFE_NO_PAD.encode(ring::digest::digest(&ring::digest::SHA256, certificate))
}

/// Accepts any certificate whose key has signed the handshake.
#[derive(Debug)]
struct KeyPossession(WebPkiSupportedAlgorithms);

/// The methods that the verifiers of both roles have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &self.0)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.supported_schemes()
        }
    };
}

impl ServerCertVerifier for KeyPossession {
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

    verify_signatures!();
}

impl ClientCertVerifier for KeyPossession {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
