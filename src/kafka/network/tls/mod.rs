//! TLS for connections, on rustls' unbuffered API: this module owns every buffer, so it can charge
//! them to the memory budget and free them whenever they are empty.
//!
//! This file has the server's side of the handshake. An RSA signature takes milliseconds, so the
//! computing steps run on the blocking pool, on at most half of the processors. A storm of new
//! connections then queues without delaying open ones.

mod records;
mod stream;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{self as env, ByteBudget, BytePermit, Clock};
use highwater_security::Principal;
use highwater_security::tls::TlsListener;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use self::records::{Records, STATE_BYTES};
pub(super) use self::stream::TlsStream;
use super::close_reason::{CloseReason, TlsError};

/// The first byte of a TLS connection: the content type of a handshake record.
const HANDSHAKE_RECORD: u8 = 22;

/// The buffer size for one read. A ClientHello with a post-quantum key share has about 2 KiB.
const READ_BYTES: usize = 4 * 1024;

/// How long a rejected client may take to read the alert and disconnect.
const LINGER: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct Handshakes {
    /// One permit for each step that may compute at the same time.
    processors: Arc<Semaphore>,
    memory: Arc<ByteBudget>,
    clock: Arc<dyn Clock>,
}

impl Handshakes {
    /// `blocking_threads` is the size of the blocking pool, of which handshakes take at most half.
    pub fn new(memory: Arc<ByteBudget>, clock: Arc<dyn Clock>, blocking_threads: usize) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let processors = Arc::new(Semaphore::new((processors.min(blocking_threads) / 2).max(1)));
        Self { processors, memory, clock }
    }

    /// Completes the handshake and returns the principal of the client's certificate. The caller
    /// limits the time.
    pub async fn accept(
        &self,
        socket: TcpStream,
        listener: &TlsListener,
    ) -> Result<(TlsStream, Principal), CloseReason> {
        let accepted = self.establish(socket, listener).await;
        match accepted {
            Ok(_) => listener.handshakes_completed.increment(),
            Err(CloseReason::Tls(_)) => listener.handshakes_failed.increment(),
            Err(_) => {}
        }
        accepted
    }

    async fn establish(
        &self,
        mut socket: TcpStream,
        listener: &TlsListener,
    ) -> Result<(TlsStream, Principal), CloseReason> {
        let mut first = [0];
        match socket.peek(&mut first).await? {
            0 => return Err(CloseReason::ClientClosed),
            // No alert is sent: a Java client would read it as the length of a huge response.
            _ if first != [HANDSHAKE_RECORD] => return Err(TlsError::Plaintext.into()),
            _ => {}
        }
        let mut permit = self.memory.take(STATE_BYTES).await.ok_or(CloseReason::Memory)?;
        let context = listener.context().ok_or(TlsError::NotLoaded)?;
        let mut records = Records::new(Arc::clone(&context.config))?;
        while records.is_handshaking() {
            records = self.exchange(&mut socket, records, &mut permit).await?;
        }
        let principal = context.principal(records.peer_certificates());
        let stream = TlsStream::new(socket, records, permit);
        Ok((stream, principal.map_err(TlsError::Unmapped)?))
    }

    /// Reads once, processes what has arrived, and sends the response.
    async fn exchange(
        &self,
        socket: &mut TcpStream,
        mut records: Records,
        permit: &mut BytePermit,
    ) -> Result<Records, CloseReason> {
        records.incoming.reserve_exact(READ_BYTES);
        permit.resize(records.trim());
        if records.is_peer_closed || socket.read_buf(&mut records.incoming).await? == 0 {
            return Err(CloseReason::ClientClosed);
        }
        let processor = Arc::clone(&self.processors).acquire_owned().await;
        let step = env::spawn_blocking(move || {
            let _processor = processor;
            let mut input = std::mem::take(&mut records.incoming);
            let result = records.process(&mut input, |_| 0);
            (records, result)
        });
        let (mut records, result) = step.await.map_err(|error| match error.is_panic() {
            true => CloseReason::Panic(error.to_string()),
            false => CloseReason::Shutdown,
        })?;
        permit.resize(records.trim());
        let sent = socket.write_all_buf(&mut records.outgoing).await;
        if let Err(error) = result {
            // Closing with unread data resets the connection, and the client may miss the alert.
            let _ = socket.shutdown().await;
            let _ =
                self.clock.timeout(LINGER, tokio::io::copy(socket, &mut tokio::io::sink())).await;
            return Err(error.into());
        }
        sent?;
        Ok(records)
    }
}
