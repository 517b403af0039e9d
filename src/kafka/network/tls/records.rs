//! The TLS state of one connection and its buffers, without I/O.

use std::collections::VecDeque;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus, WriteTraffic,
};
use rustls::{Error, ServerConfig};

use crate::network::close_reason::TlsError;

/// The limit of received bytes that cannot be processed yet: a partial record, or the records of a
/// partial handshake message. Java limits the latter to 32 KiB.
pub(super) const INCOMPLETE_BYTES_MAX: usize = 48 * 1024;

/// What a connection is charged apart from its buffers: rustls' state, the keys of both directions
/// and a typical client certificate.
pub(super) const STATE_BYTES: usize = 6 * 1024;

pub(super) struct Records {
    connection: UnbufferedServerConnection,
    /// Received bytes that have not been processed.
    pub(super) incoming: Vec<u8>,
    /// Decrypted bytes that did not fit into the read buffer.
    pub(super) plaintext: VecDeque<u8>,
    /// Records that the socket has not accepted.
    pub(super) outgoing: VecDeque<u8>,
    pub(super) is_peer_closed: bool,
    /// Processing has failed, so `incoming` no longer matches what rustls remembers of it.
    has_failed: bool,
}

impl Records {
    pub(super) fn new(config: Arc<ServerConfig>) -> Result<Self, TlsError> {
        Ok(Self {
            connection: UnbufferedServerConnection::new(config)?,
            incoming: Vec::new(),
            plaintext: VecDeque::new(),
            outgoing: VecDeque::new(),
            is_peer_closed: false,
            has_failed: false,
        })
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    pub(super) fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.connection.peer_certificates()
    }

    /// Frees the empty buffers and returns the memory that remains in use.
    pub(super) fn trim(&mut self) -> usize {
        for buffer in [&mut self.plaintext, &mut self.outgoing] {
            if buffer.is_empty() {
                *buffer = VecDeque::new();
            }
        }
        STATE_BYTES
            + self.incoming.capacity()
            + self.plaintext.capacity()
            + self.outgoing.capacity()
    }

    /// Processes the complete records of `input`, which must start with the bytes of `incoming`,
    /// and keeps the rest as `incoming`. `deliver` returns how many decrypted bytes it took; the
    /// others go to `plaintext`. After an error, `outgoing` has the alert for the client.
    pub(super) fn process(
        &mut self,
        mut input: &mut [u8],
        mut deliver: impl FnMut(&[u8]) -> usize,
    ) -> Result<(), TlsError> {
        self.has_failed = true;
        let mut needs_input = false;
        while !needs_input {
            let UnbufferedStatus { mut discard, state } =
                self.connection.process_tls_records(input);
            match state {
                Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                    while let Some(record) = traffic.next_record().transpose()? {
                        discard += record.discard;
                        self.plaintext.extend(&record.payload[deliver(record.payload)..]);
                    }
                }
                Ok(ConnectionState::EncodeTlsData(data)) => queue(data, &mut self.outgoing),
                Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
                Ok(ConnectionState::PeerClosed) => self.is_peer_closed = true,
                Ok(_) => needs_input = true,
                Err(error) => {
                    self.queue_alert(input);
                    return Err(error.into());
                }
            }
            input = &mut input[discard..];
        }
        if input.len() > INCOMPLETE_BYTES_MAX {
            return Err(TlsError::TooLarge(INCOMPLETE_BYTES_MAX));
        }
        self.incoming = input.to_vec();
        self.has_failed = false;
        Ok(())
    }

    /// Queues what rustls has left to send, without letting it process more input.
    fn queue_alert(&mut self, input: &mut [u8]) {
        while self.connection.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(data)) =
                self.connection.process_tls_records(input).state
        {
            queue(data, &mut self.outgoing);
        }
    }

    /// Returns the encrypting side of the established connection.
    pub(super) fn writer(&mut self) -> Result<WriteTraffic<'_, ServerConnectionData>, TlsError> {
        if self.has_failed {
            return Err(Error::General("cannot write after a failure".to_owned()).into());
        }
        // `process` has left no complete record in `incoming`, so this only returns the state.
        match self.connection.process_tls_records(&mut self.incoming).state? {
            ConnectionState::WriteTraffic(writer) => Ok(writer),
            other => Err(Error::General(format!("cannot write in the state {other:?}")).into()),
        }
    }
}

fn queue(mut data: EncodeTlsData<'_, ServerConnectionData>, outgoing: &mut VecDeque<u8>) {
    let mut record = Vec::new();
    while let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut record) {
        record.resize(size.required_size, 0);
    }
    outgoing.extend(&record);
}
