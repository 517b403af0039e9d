//! What precedes the client's bytes on a stream from one broker to another.
//!
//! The sender writes an `i32` length, an `i16` version and an [`Origin`], as a nullable struct that
//! is never null. The receiver responds with a `Verdict` of one byte.

use std::io;
use std::net::{IpAddr, SocketAddr};

use highwater_security::Principal;
use highwater_types::wire::{StructReader, StructWriter, Wire as _, wire_structs};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const VERSION: i16 = 0;

/// The principal of a certificate can be long.
const PREFACE_BYTES_MAX: u32 = 64 * 1024;

/// A client's connection, as the broker that accepted it sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub client: SocketAddr,
    pub local_address: IpAddr,
    /// That of the client's certificate, or the anonymous one.
    pub principal: Principal,
    pub has_tls: bool,
    /// The name and the protocol of the listener whose security the port shares.
    pub security: String,
    /// The names that the broker advertises.
    pub hosts: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Accepted = 0,
    /// The gateways of the two brokers authenticate clients differently.
    OtherSecurity = 1,
}

wire_structs! {
    struct EncodedOrigin {
        client: String,
        local_address: String,
        principal_type: String,
        principal_name: String,
        has_tls: bool,
        security: String,
        hosts: Vec<String>,
    }
}

/// Sends the preface, and waits for the verdict.
pub(crate) async fn send(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    origin: &Origin,
) -> io::Result<Verdict> {
    let preface = encode(origin);
    let length = u32::try_from(preface.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &preface[..]].concat()).await?;
    stream.flush().await?;
    let is_accepted = stream.read_u8().await? == Verdict::Accepted as u8;
    Ok(if is_accepted { Verdict::Accepted } else { Verdict::OtherSecurity })
}

pub(crate) async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Origin> {
    let length = stream.read_u32().await?;
    if length > PREFACE_BYTES_MAX {
        return Err(io::Error::other(format!("the preface has {length} bytes")));
    }
    let mut preface = vec![0; length as usize];
    stream.read_exact(&mut preface).await?;
    decode(&preface)
}

pub(crate) async fn respond(
    stream: &mut (impl AsyncWrite + Unpin),
    verdict: Verdict,
) -> io::Result<()> {
    stream.write_u8(verdict as u8).await?;
    stream.flush().await
}

pub fn encode(origin: &Origin) -> Vec<u8> {
    let encoded = Some(EncodedOrigin {
        client: origin.client.to_string(),
        local_address: origin.local_address.to_string(),
        principal_type: origin.principal.principal_type().to_owned(),
        principal_name: origin.principal.name().to_owned(),
        has_tls: origin.has_tls,
        security: origin.security.clone(),
        hosts: origin.hosts.clone(),
    });
    let mut writer = StructWriter::default();
    writer.i16(VERSION);
    encoded.write(&mut writer, VERSION);
    writer.into_bytes()
}

pub fn decode(preface: &[u8]) -> io::Result<Origin> {
    let mut reader = StructReader::new(preface);
    let version = reader.i16().map_err(io::Error::other)?;
    if version != VERSION {
        return Err(io::Error::other(format!("version {version} of the preface is not supported")));
    }
    let encoded = Option::<EncodedOrigin>::read(&mut reader, version).map_err(io::Error::other)?;
    let encoded = encoded.ok_or_else(|| io::Error::other("the preface has no origin"))?;
    Ok(Origin {
        client: encoded.client.parse().map_err(io::Error::other)?,
        local_address: encoded.local_address.parse().map_err(io::Error::other)?,
        principal: Principal::new(&encoded.principal_type, &encoded.principal_name),
        has_tls: encoded.has_tls,
        security: encoded.security,
        hosts: encoded.hosts,
    })
}
