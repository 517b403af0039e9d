//! A baseline server that does the minimum for a Produce request: receive it, write its bytes to a
//! file and respond. It has no parsing, validation, index or cache, so it measures the kernel's
//! share, which every broker that writes to the page cache pays.
//!
//! In its durable mode all connections append to one preallocated file, and one thread syncs it
//! whenever it has grown (group commit). That is what a broker that syncs can reach with the same
//! requests in flight.

use std::fs::File;
use std::io;
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use rustix::time::{ClockId, clock_gettime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};

use crate::machine::temporary_file;

/// Preallocating ahead of the write position makes writes cheaper.
const RESERVED_BYTES: u64 = 16 << 20;
/// A response without topics.
const RESPONSE: [u8; 10] = [0, 0, 0, 6, 0, 0, 0, 1, 0, 1];

/// When the server responds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Durability {
    PageCache,
    Synced,
}

/// The shape of the traffic that the server receives.
#[derive(Clone, Copy)]
pub(crate) struct Traffic {
    pub(crate) connections: usize,
    pub(crate) request_bytes: usize,
    /// Separate writes for each request, unless it is synced.
    pub(crate) writes: usize,
    pub(crate) durability: Durability,
}

/// Serves on one thread while `load` runs against its address. Returns the result of `load` and
/// that thread's CPU time.
pub(crate) fn serve<T>(
    traffic: Traffic,
    directory: Option<&Path>,
    load: impl FnOnce(&str) -> io::Result<T>,
) -> io::Result<(T, Duration)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    let log = Arc::new(SyncedLog::new(directory)?);
    thread::scope(|scope| {
        let syncs = scope.spawn(|| log.sync_until_closed());
        let server = scope.spawn(|| serve_all(traffic, listener, directory, &log));
        let loaded = load(&address);
        let served = server.join().expect("no panic");
        log.close();
        syncs.join().expect("no panic");
        Ok((loaded?, served?))
    })
}

/// Serves until every client has disconnected.
fn serve_all(
    traffic: Traffic,
    listener: TcpListener,
    directory: Option<&Path>,
    log: &Arc<SyncedLog>,
) -> io::Result<Duration> {
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let mut clients = tokio::task::JoinSet::new();
        for _ in 0..traffic.connections {
            let stream = listener.accept().await?.0;
            stream.set_nodelay(true)?;
            match traffic.durability {
                Durability::PageCache => {
                    clients.spawn(respond_at_once(traffic, stream, temporary_file(directory)?))
                }
                Durability::Synced => {
                    clients.spawn(respond_after_syncs(traffic, stream, Arc::clone(log)))
                }
            };
        }
        clients.join_all().await.into_iter().collect::<io::Result<()>>()
    })?;
    Ok(clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default())
}

async fn respond_at_once(traffic: Traffic, mut stream: TcpStream, file: File) -> io::Result<()> {
    let mut request = vec![0; traffic.request_bytes];
    let mut end = FileEnd::default();
    while stream.read_exact(&mut request).await.is_ok() {
        for piece in request.chunks(request.len().div_ceil(traffic.writes)) {
            end.append(&file, piece, traffic.durability)?;
        }
        stream.write_all(&RESPONSE).await?;
    }
    Ok(())
}

/// Goes on reading while earlier requests wait for their sync.
async fn respond_after_syncs(
    traffic: Traffic,
    mut stream: TcpStream,
    log: Arc<SyncedLog>,
) -> io::Result<()> {
    let (mut reader, mut writer) = stream.split();
    // The client limits the requests in flight.
    let (appended, mut ends) = mpsc::unbounded_channel();
    let mut synced = log.synced.subscribe();
    let receive = async move {
        let mut request = vec![0; traffic.request_bytes];
        while reader.read_exact(&mut request).await.is_ok() {
            appended.send(log.append(&request)?).map_err(io::Error::other)?;
        }
        Ok(())
    };
    let respond = async {
        while let Some(end) = ends.recv().await {
            let is_over = |synced: &Option<u64>| synced.is_none_or(|synced| synced >= end);
            let position = *synced.wait_for(is_over).await.map_err(io::Error::other)?;
            position.ok_or_else(|| io::Error::other("the bare server's sync failed"))?;
            writer.write_all(&RESPONSE).await?;
        }
        Ok(())
    };
    tokio::try_join!(receive, respond).map(drop)
}

#[derive(Default)]
struct FileEnd {
    written: u64,
    reserved: u64,
}

impl FileEnd {
    fn append(&mut self, file: &File, bytes: &[u8], durability: Durability) -> io::Result<()> {
        if self.written + bytes.len() as u64 > self.reserved {
            #[cfg(target_os = "linux")]
            rustix::fs::fallocate(
                file,
                rustix::fs::FallocateFlags::KEEP_SIZE,
                self.reserved,
                RESERVED_BYTES,
            )?;
            self.reserved += RESERVED_BYTES;
            if durability == Durability::Synced {
                // Most syncs then have no new length to write.
                file.set_len(self.reserved)?;
            }
        }
        file.write_all_at(bytes, self.written)?;
        self.written += bytes.len() as u64;
        Ok(())
    }
}

/// The file of the durable mode.
struct SyncedLog {
    file: File,
    end: Mutex<FileEnd>,
    /// The end of what is to be synced; `None` once the server has stopped.
    wanted: Mutex<Option<u64>>,
    changed: Condvar,
    /// The end of what is synced; `None` after a failure.
    synced: watch::Sender<Option<u64>>,
}

impl SyncedLog {
    fn new(directory: Option<&Path>) -> io::Result<Self> {
        Ok(Self {
            file: temporary_file(directory)?,
            end: Mutex::default(),
            wanted: Mutex::new(Some(0)),
            changed: Condvar::new(),
            synced: watch::Sender::new(Some(0)),
        })
    }

    /// Returns the position at which the request ends.
    fn append(&self, request: &[u8]) -> io::Result<u64> {
        let mut end = self.end.lock();
        end.append(&self.file, request, Durability::Synced)?;
        self.want(Some(end.written));
        Ok(end.written)
    }

    fn close(&self) {
        self.want(None);
    }

    fn want(&self, end: Option<u64>) {
        *self.wanted.lock() = end;
        self.changed.notify_one();
    }

    fn sync_until_closed(&self) {
        let mut synced = Some(0);
        while synced.is_some() {
            let mut wanted = self.wanted.lock();
            self.changed.wait_while(&mut wanted, |wanted| *wanted == synced);
            let end = *wanted;
            drop(wanted);
            synced = end.filter(|_| self.file.sync_data().is_ok());
            self.synced.send_replace(synced);
        }
    }
}
