//! The table of open HTTP connections, and their eviction.
//!
//! A new connection never waits, so probes get a response whatever other clients do. When the table
//! is full, the connection with the oldest last request is closed. Connections with a scrape in
//! progress are exempt, but at most half of the connections may scrape at a time, and only a few
//! may hold a response. Connections with an authenticated request of the gateway in progress, or
//! with a wait of the controls, are exempt too; if all are exempt, the new connection is closed.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{BytePermit, Clock, Shutdown};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most scrape responses that are being built or sent at a time.
const SCRAPE_RESPONSES_MAX: usize = 2;

/// A scrape that has waited this long evicts the connection that has been sending its response
/// longest.
const SLOW_READER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Connections {
    connections_max: usize,
    table: Mutex<Table>,
    responses: Arc<Semaphore>,
    clock: Arc<dyn Clock>,
}

#[derive(Debug, Default)]
struct Table {
    by_id: HashMap<u64, Entry>,
    /// A logical clock that orders events and provides connection ids.
    ticks: u64,
}

#[derive(Debug)]
struct Entry {
    activity: Activity,
    since_tick: u64,
    /// The requests that exempt an idle connection from eviction.
    requests: usize,
    close: Shutdown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    Idle,
    /// A scrape is waiting for a permit, or its response is being built.
    Scraping,
    Sending,
}

/// One connection. Route handlers get it from the request's extensions.
#[derive(Clone, Debug)]
pub struct Peer {
    connections: Arc<Connections>,
    id: u64,
    pub address: SocketAddr,
    /// Signalled when the connection is evicted.
    pub close: Shutdown,
}

#[derive(Debug)]
pub(crate) struct ScrapePermit {
    peer: Peer,
    _permit: OwnedSemaphorePermit,
}

/// A scrape response, which holds its permit until it has been sent.
#[derive(Debug)]
pub(crate) struct ScrapeBody {
    text: String,
    _permit: ScrapePermit,
    _memory: BytePermit,
}

/// A request in progress, which keeps its connection open.
#[derive(Debug)]
pub struct InProgress(Peer);

impl Connections {
    pub fn new(connections_max: usize, clock: Arc<dyn Clock>) -> Arc<Self> {
        let responses = Arc::new(Semaphore::new(SCRAPE_RESPONSES_MAX));
        Arc::new(Self { connections_max, table: Mutex::default(), responses, clock })
    }

    /// Registers a new connection, evicting one if the table is full: the new one, if none is idle.
    pub fn admit(self: &Arc<Self>, address: SocketAddr) -> Peer {
        let mut table = self.table.lock();
        if table.by_id.len() >= self.connections_max {
            table.evict_oldest(Entry::is_idle);
        }
        table.ticks += 1;
        let id = table.ticks;
        let close = Shutdown::default();
        if table.by_id.len() < self.connections_max {
            let close = close.clone();
            let entry = Entry { activity: Activity::Idle, since_tick: id, requests: 0, close };
            table.by_id.insert(id, entry);
        } else {
            close.request();
        }
        Peer { connections: Arc::clone(self), id, address, close }
    }
}

impl Entry {
    fn is_idle(&self) -> bool {
        self.activity == Activity::Idle && self.requests == 0
    }
}

impl Table {
    fn evict_oldest(&mut self, is_candidate: impl Fn(&Entry) -> bool) {
        let candidates = self.by_id.iter().filter(|(_, entry)| is_candidate(entry));
        let oldest = candidates.min_by_key(|(_, entry)| entry.since_tick).map(|(id, _)| *id);
        if let Some(entry) = oldest.and_then(|id| self.by_id.remove(&id)) {
            entry.close.request();
        }
    }

    fn set(&mut self, id: u64, activity: Activity) {
        self.ticks += 1;
        if let Some(entry) = self.by_id.get_mut(&id) {
            entry.activity = activity;
            entry.since_tick = self.ticks;
        }
    }
}

impl Peer {
    pub fn touch(&self) {
        let mut table = self.connections.table.lock();
        if let Some(activity) = table.by_id.get(&self.id).map(|entry| entry.activity) {
            table.set(self.id, activity);
        }
    }

    /// Removes the connection from the table once it is closed.
    pub fn deregister(&self) {
        self.connections.table.lock().by_id.remove(&self.id);
    }

    /// Waits for a permit to build a response; `None` if too many scrapes are in progress.
    pub(crate) async fn begin_scrape(&self) -> Option<ScrapePermit> {
        let Connections { connections_max, table, responses, clock } = &*self.connections;
        {
            let mut table = table.lock();
            let scrapes = table.by_id.values().filter(|entry| entry.activity != Activity::Idle);
            if scrapes.count() >= connections_max / 2 {
                return None;
            }
            table.set(self.id, Activity::Scraping);
        }
        let mut acquire = std::pin::pin!(Arc::clone(responses).acquire_owned());
        loop {
            match clock.timeout(SLOW_READER_TIMEOUT, acquire.as_mut()).await {
                Ok(permit) => {
                    return Some(ScrapePermit { peer: self.clone(), _permit: permit.ok()? });
                }
                Err(_) => {
                    table.lock().evict_oldest(|connection| connection.activity == Activity::Sending)
                }
            }
        }
    }

    pub fn begin_request(&self) -> InProgress {
        if let Some(entry) = self.connections.table.lock().by_id.get_mut(&self.id) {
            entry.requests += 1;
        }
        InProgress(self.clone())
    }

    /// Completes once no request has begun, run or ended for between one and two `period`s.
    pub async fn idle_for(&self, period: Duration) {
        let Connections { table, clock, .. } = &*self.connections;
        let idle_since = || {
            let table = table.lock();
            table.by_id.get(&self.id).and_then(|entry| entry.is_idle().then_some(entry.since_tick))
        };
        loop {
            let before = idle_since();
            clock.sleep(period).await;
            if before.is_some() && idle_since() == before {
                return;
            }
        }
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        if let Some(entry) = self.0.connections.table.lock().by_id.get_mut(&self.0.id) {
            entry.requests -= 1;
        }
        self.0.touch();
    }
}

impl ScrapePermit {
    /// Charges `text` to `memory`. A scrape must show a shortage, so it never waits.
    pub(crate) fn into_body(self, text: String, mut memory: BytePermit) -> ScrapeBody {
        memory.cover(text.len());
        self.peer.connections.table.lock().set(self.peer.id, Activity::Sending);
        ScrapeBody { text, _permit: self, _memory: memory }
    }
}

impl Drop for ScrapePermit {
    fn drop(&mut self) {
        self.peer.connections.table.lock().set(self.peer.id, Activity::Idle);
    }
}

impl AsRef<[u8]> for ScrapeBody {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}
