//! Tests of a connection with scripted handlers: ordering, closing, panics and records in files.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_app::{Running, StartArgs, start};
use highwater_broker::Broker;
use highwater_config::{BrokerSettings, Listener};
use highwater_env::{Cached, Disk, Env, File, FileSystem, ManualClock, OpenMode, spawn};
use highwater_log::{Part, Slice};
use highwater_types::Timestamp;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::arrival_order::ArrivalOrder;
use super::close_reason::CloseReason;
use super::connection::Connection;
use super::control::{ShutdownMode, ShutdownSignal};
use super::frame::READ_BYTES;
use crate::api_table::{Api, Confirms, SentTo};
use crate::handler::{Disconnect, Outcome, Peer, Response, ResponsePart};
use crate::request::Handler;

/// API keys that select a scripted handler. No real API uses them.
const READY: i16 = 100;
const LATER: i16 = 101;
const SERIAL: i16 = 102;
const SILENT: i16 = 103;
const CLOSE: i16 = 104;
const PANIC: i16 = 105;
const PANIC_LATER: i16 = 106;
const RECORDS: i16 = 107;
const STORED: i16 = 108;
const LARGE: i16 = 109;
const RETAINED: i16 = 110;
const THREADS: i16 = 111;
const WITH_PERMIT: i16 = 112;

const fn row(key: i16, handler: Handler) -> Api {
    Api {
        key,
        name: "Test",
        versions: 0..=0,
        advertised_from: 0,
        flexible_from: 1,
        layout: &[],
        sent_to: SentTo::AnyAddress,
        confirms: if key == SERIAL { Confirms::Coordinator } else { Confirms::Nothing },
        handler,
    }
}

static ROWS: [Api; 13] = [
    row(READY, |request| Ok(Outcome::Ready(echo(&request.body)))),
    row(LATER, |request| {
        let signal = started(&request.body);
        Ok(Outcome::Later(Box::pin(async move {
            signal.await.expect("the test releases the handler");
            Ok(echo(&request.body))
        })))
    }),
    row(SERIAL, |request| {
        let signal = started(&request.body);
        Ok(Outcome::serial(async move {
            signal.await.expect("the test releases the handler");
            Ok(echo(&request.body))
        }))
    }),
    row(SILENT, |_| Ok(Outcome::NoReply)),
    row(CLOSE, |_| Ok(Outcome::Close(Disconnect("scripted".to_owned())))),
    row(PANIC, |_| panic!("scripted")),
    row(PANIC_LATER, |_| Ok(Outcome::Later(Box::pin(async { panic!("scripted") })))),
    row(RECORDS, |request| Ok(Outcome::Ready(records(&request.body)))),
    row(STORED, |request| Ok(Outcome::Ready(stored(&request.body)))),
    row(LARGE, |_| {
        LARGE_STARTED.fetch_add(1, Ordering::Relaxed);
        Ok(Outcome::Ready(Response::from(BytesMut::zeroed(LARGE_BYTES))))
    }),
    row(RETAINED, |request| {
        let mut parked = RETAINED_BODY.lock();
        RETAINED_BYTES.fetch_add(request.body.len(), Ordering::Relaxed);
        *parked = request.body;
        Ok(Outcome::Later(Box::pin(std::future::pending())))
    }),
    row(THREADS, |_| {
        let handled = thread_name();
        Ok(Outcome::Later(Box::pin(async move {
            tokio::task::yield_now().await;
            Ok(echo(format!("{handled} {}", thread_name()).as_bytes()))
        })))
    }),
    row(WITH_PERMIT, |request| {
        let memory = request.session.response_memory();
        let permit = memory.try_take(memory.limit_bytes()).expect("the pool is unused");
        let response = Response::from(BytesMut::zeroed(memory.limit_bytes()));
        Ok(Outcome::Ready(response.with_permit(permit)))
    }),
];

fn thread_name() -> String {
    format!("{:?}", std::thread::current().id())
}

fn find(key: i16) -> Option<&'static Api> {
    ROWS.iter().find(|api| api.key == key)
}

fn echo(body: &[u8]) -> Response {
    Response::from(BytesMut::from(body))
}

/// The channels that release waiting handlers, keyed by request body. The test takes the sender and
/// the handler takes the receiver.
#[derive(Default)]
struct Signals {
    send: HashMap<Bytes, oneshot::Sender<()>>,
    receive: HashMap<Bytes, oneshot::Receiver<()>>,
}

static SIGNALS: LazyLock<Mutex<Signals>> = LazyLock::new(Mutex::default);

/// Prepares a waiting handler. `body` must be unique, because tests run concurrently.
fn expect_wait(body: &'static [u8]) {
    let (send, receive) = oneshot::channel();
    let mut signals = SIGNALS.lock();
    signals.send.insert(Bytes::from_static(body), send);
    signals.receive.insert(Bytes::from_static(body), receive);
}

fn started(body: &Bytes) -> oneshot::Receiver<()> {
    SIGNALS.lock().receive.remove(body).expect("prepared by the test, started once")
}

fn is_started(body: &'static [u8]) -> bool {
    !SIGNALS.lock().receive.contains_key(body)
}

fn release(body: &'static [u8]) {
    let sender = SIGNALS.lock().send.remove(body).expect("prepared by the test");
    sender.send(()).expect("the handler waits");
}

/// A broker whose connections the test creates itself.
struct TestBroker {
    running: Running,
    directory: TempDir,
}

/// Both ends of one connection.
struct TestConnection {
    peer: TcpStream,
    control: Arc<ShutdownSignal>,
    end: JoinHandle<CloseReason>,
}

impl TestBroker {
    async fn start() -> Self {
        Self::start_with(BrokerSettings::default()).await
    }

    async fn start_with(settings: BrokerSettings) -> Self {
        Self::start_in(Env::system(), settings).await
    }

    async fn start_in(env: Env, settings: BrokerSettings) -> Self {
        let directory = TempDir::new().expect("a directory");
        let settings = BrokerSettings {
            listeners: vec![Listener {
                name: "PLAINTEXT".to_owned(),
                host: "127.0.0.1".to_owned(),
                port: 0,
                advertised_host: "127.0.0.1".to_owned(),
                advertised_port: 0,
            }],
            log_dirs: vec![directory.path().to_owned()],
            metadata_log_dir: directory.path().to_owned(),
            ..settings
        };
        let running = start(StartArgs { env, settings }).await.expect("a broker");
        Self { running, directory }
    }

    async fn connect(&self) -> TestConnection {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (peer, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let (stream, address) = accepted.expect("accepted");
        let control = Arc::new(ShutdownSignal::default());
        let broker: Arc<Broker> = Arc::clone(self.running.broker());
        let peer_of = Peer { address, listener: 0 };
        let dispatch = super::dispatch::Dispatch::new(
            Arc::clone(&broker),
            (&peer_of).into(),
            find,
            ArrivalOrder::default(),
        );
        let connection = Connection::new(
            super::transport::Transport::Plain(stream),
            dispatch,
            broker,
            Arc::clone(&control),
        );
        TestConnection { peer: peer.expect("connected"), control, end: spawn(connection.run()) }
    }
}

impl TestConnection {
    async fn send(&mut self, requests: &[(i16, &[u8])]) {
        let mut bytes = Vec::new();
        for (id, (key, body)) in requests.iter().enumerate() {
            let header = [&key.to_be_bytes()[..], &[0, 0, 0, 0, 0, id as u8, 0xff, 0xff]].concat();
            bytes.extend_from_slice(&((header.len() + body.len()) as i32).to_be_bytes());
            bytes.extend_from_slice(&header);
            bytes.extend_from_slice(body);
        }
        self.peer.write_all(&bytes).await.expect("sent");
    }

    /// Returns the correlation id and body of the next response, or `None` at the end of the
    /// stream.
    async fn response(&mut self) -> Option<(i32, Vec<u8>)> {
        let length = self.peer.read_i32().await.ok()?;
        let id = self.peer.read_i32().await.expect("a correlation id");
        let mut body = vec![0; length as usize - 4];
        self.peer.read_exact(&mut body).await.expect("a whole response");
        Some((id, body))
    }

    async fn end(self) -> CloseReason {
        self.end.await.expect("a connection never panics")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ready_response_waits_for_earlier_ones() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    expect_wait(b"reply order");
    client.send(&[(LATER, b"reply order"), (READY, b"b"), (SILENT, b""), (READY, b"c")]).await;
    while !is_started(b"reply order") {
        tokio::task::yield_now().await;
    }
    let mut byte = [0];
    let early = client.peer.try_read(&mut byte);
    assert_eq!(early.map_err(|error| error.kind()), Err(io::ErrorKind::WouldBlock));
    release(b"reply order");
    assert_eq!(client.response().await, Some((0, b"reply order".to_vec())));
    assert_eq!(client.response().await, Some((1, b"b".to_vec())));
    assert_eq!(client.response().await, Some((3, b"c".to_vec())));
}

/// After a read that fills the buffer, the connection expects more requests.
#[tokio::test(flavor = "multi_thread")]
async fn responses_are_flushed_when_requests_exactly_fill_a_read() {
    const HEAD_BYTES: usize = 14;
    let bench = TestBroker::start().await;
    for closes in [false, true] {
        let mut client = bench.connect().await;
        let silent = vec![7; READ_BYTES - 2 * HEAD_BYTES - b"last".len()];
        client.send(&[(SILENT, &silent), (READY, b"last")]).await;
        if closes {
            client.peer.shutdown().await.expect("still open");
        }
        // A connection that held the responses back would only wake at the buffer release timeout.
        let response = timeout(Duration::from_secs(4), client.response()).await;
        assert_eq!(response.expect("not held back"), Some((1, b"last".to_vec())));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn later_requests_start_while_a_response_is_pending() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    expect_wait(b"first effect");
    expect_wait(b"second effect");
    client.send(&[(LATER, b"first effect"), (LATER, b"second effect")]).await;
    while !is_started(b"second effect") {
        tokio::task::yield_now().await;
    }
    release(b"second effect");
    release(b"first effect");
    assert_eq!(client.response().await, Some((0, b"first effect".to_vec())));
    assert_eq!(client.response().await, Some((1, b"second effect".to_vec())));
}

/// The request's retry, on another connection, may already have taken effect.
#[tokio::test]
async fn a_request_that_waits_for_its_coordinator_is_dropped_once_its_client_has_left() {
    let clock = Arc::new(ManualClock::new(Timestamp::new(0)));
    let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..Env::system() };
    let bench = TestBroker::start_in(env, BrokerSettings::default()).await;
    for (body, waited_ms, leaves, is_executed) in [
        (&b"timed out"[..], 5_000, true, false),
        (b"still connected", 5_000, false, true),
        (b"half-closed at once", 0, true, true),
    ] {
        let mut client = bench.connect().await;
        expect_wait(body);
        client.send(&[(SERIAL, body), (SILENT, b"")]).await;
        while !is_started(body) {
            tokio::task::yield_now().await;
        }
        clock.advance_ms(waited_ms);
        if leaves {
            client.peer.shutdown().await.expect("still open");
        }
        // The runtime has seen the end of the stream once it has served a later connection.
        let mut later = bench.connect().await;
        later.send(&[(READY, b"")]).await;
        later.response().await;
        if let Some(sender) = SIGNALS.lock().send.remove(body) {
            let _ = sender.send(());
        }
        assert_eq!(client.response().await.is_some(), is_executed, "{}", body.escape_ascii());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_starts_while_a_serial_effect_is_under_way() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    expect_wait(b"pending before serial");
    expect_wait(b"serial");
    expect_wait(b"after serial");
    let requests: [(i16, &[u8]); 3] =
        [(LATER, b"pending before serial"), (SERIAL, b"serial"), (LATER, b"after serial")];
    client.send(&requests).await;
    while !is_started(b"serial") {
        tokio::task::yield_now().await;
    }
    // The earlier response can be sent, which shows that the connection has been polled.
    release(b"pending before serial");
    assert_eq!(client.response().await, Some((0, b"pending before serial".to_vec())));
    assert!(!is_started(b"after serial"));
    release(b"serial");
    assert_eq!(client.response().await, Some((1, b"serial".to_vec())));
    release(b"after serial");
    assert_eq!(client.response().await, Some((2, b"after serial".to_vec())));
}

#[tokio::test(flavor = "multi_thread")]
async fn close_sends_earlier_responses_and_drops_later_requests() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    expect_wait(b"before close");
    client.send(&[(LATER, b"before close"), (CLOSE, b""), (READY, b"never")]).await;
    while !is_started(b"before close") {
        tokio::task::yield_now().await;
    }
    release(b"before close");
    assert_eq!(client.response().await, Some((0, b"before close".to_vec())));
    assert_eq!(client.response().await, None);
    assert!(matches!(client.end().await, CloseReason::Request(Some(_), _)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_ends_its_connection_and_no_other() {
    let bench = TestBroker::start().await;
    let mut other = bench.connect().await;
    for key in [PANIC, PANIC_LATER] {
        let mut client = bench.connect().await;
        client.send(&[(READY, b"a"), (key, b"")]).await;
        // A response that was ready in the same poll as the panic may be lost.
        while client.response().await.is_some() {}
        let end = client.end().await;
        assert!(matches!(&end, CloseReason::Panic(text) if text == "scripted"), "{end}");
    }
    other.send(&[(READY, b"still here")]).await;
    assert_eq!(other.response().await, Some((0, b"still here".to_vec())));
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_sends_pending_responses_and_starts_no_request() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    expect_wait(b"owed at stop");
    client.send(&[(LATER, b"owed at stop")]).await;
    while !is_started(b"owed at stop") {
        tokio::task::yield_now().await;
    }
    client.control.request_shutdown(ShutdownMode::Drain);
    client.send(&[(READY, b"too late")]).await;
    release(b"owed at stop");
    assert_eq!(client.response().await, Some((0, b"owed at stop".to_vec())));
    assert_eq!(client.response().await, None);
    assert!(matches!(client.end().await, CloseReason::Shutdown));
}

#[tokio::test(flavor = "multi_thread")]
async fn abort_does_not_wait_for_pending_responses() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    expect_wait(b"owed at abort");
    client.send(&[(LATER, b"owed at abort")]).await;
    while !is_started(b"owed at abort") {
        tokio::task::yield_now().await;
    }
    client.control.request_shutdown(ShutdownMode::Abort);
    assert_eq!(client.response().await, None);
    assert!(matches!(client.end().await, CloseReason::Shutdown));
}

/// Opens connections that each announce a large frame, send up to half of it and then stall.
async fn stalled(bench: &TestBroker, count: usize) -> Vec<TestConnection> {
    let mut peers = Vec::new();
    for _ in 0..count {
        let mut client = bench.connect().await;
        client.peer.write_i32(LARGE_FRAME_BYTES as i32).await.expect("sent");
        let half = vec![7; LARGE_FRAME_BYTES / 2];
        let mut sent = 0;
        while let Ok(bytes) = client.peer.try_write(&half[sent..])
            && bytes > 0
        {
            sent += bytes;
        }
        peers.push(client);
    }
    peers
}

/// Two complete frames of this size need more than [`small_budget`] allows.
const LARGE_FRAME_BYTES: usize = 2 << 20;

async fn wait_until(holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(10), wait).await.expect("soon");
}

fn small_budget() -> BrokerSettings {
    BrokerSettings { memory_bytes: 6 << 20, ..BrokerSettings::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn frames_waiting_for_memory_do_not_block_small_requests() {
    let bench = TestBroker::start_with(small_budget()).await;
    let stalled = stalled(&bench, 20).await;
    let budget = &bench.running.broker().budget;
    wait_until(|| budget.has_waiters()).await;
    for _ in 0..20 {
        let mut client = bench.connect().await;
        client.send(&[(READY, b"short")]).await;
        let response = timeout(Duration::from_secs(4), client.response()).await;
        assert_eq!(response.expect("at once"), Some((0, b"short".to_vec())));
    }
    drop(stalled);
}

/// Each frame needs memory that another holds, which must not deadlock.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_large_frames_do_not_deadlock() {
    let bench = Arc::new(TestBroker::start_with(small_budget()).await);
    let body = Arc::new(vec![7; LARGE_FRAME_BYTES]);
    let send = |_| {
        let bench = Arc::clone(&bench);
        let body = Arc::clone(&body);
        spawn(async move {
            let mut client = bench.connect().await;
            for _ in 0..3 {
                client.send(&[(SILENT, &body), (READY, b"next")]).await;
                assert_eq!(client.response().await, Some((1, b"next".to_vec())));
            }
        })
    };
    let sending: Vec<_> = (0..16).map(send).collect();
    for sending in sending {
        let sent = timeout(Duration::from_secs(20), sending).await;
        sent.expect("no deadlock").expect("all requests get a response");
    }
}

/// Like the requests of a group member that waits for a rebalance.
#[tokio::test(flavor = "multi_thread")]
async fn pending_requests_hold_only_the_memory_that_handlers_retain() {
    let bench = TestBroker::start_with(small_budget()).await;
    let budget = &bench.running.broker().budget;
    let before = budget.used_bytes();
    let body = vec![7; 200_000];
    let mut client = bench.connect().await;
    client.send(&[(RETAINED, &body[..]); 60]).await;
    let sent = 60 * body.len();
    assert!(sent > budget.limit_bytes(), "more than there is memory for");
    wait_until(|| RETAINED_BYTES.load(Ordering::Relaxed) == sent).await;
    let kept = budget.used_bytes() - before;
    assert!(kept <= 2 * (body.len() + READ_BYTES), "{kept} bytes for dropped requests");
}

static RETAINED_BYTES: AtomicUsize = AtomicUsize::new(0);
/// The last request is retained, so that the next one never finds the buffer free.
static RETAINED_BODY: Mutex<Bytes> = Mutex::new(Bytes::new());

/// This applies whether the client sends nothing or an occasional byte.
#[tokio::test(flavor = "multi_thread")]
async fn stalled_frame_is_closed_under_memory_pressure() {
    // This timeout gives a progress check every second.
    let settings = BrokerSettings { connections_max_idle_ms: 2_000, ..small_budget() };
    let bench = TestBroker::start_with(settings).await;
    let mut first = stalled(&bench, 1).await.remove(0);
    let budget = &bench.running.broker().budget;
    wait_until(|| budget.used_bytes() >= LARGE_FRAME_BYTES).await;
    let slow_sender = async {
        let mut pause = tokio::time::interval(Duration::from_millis(100));
        while first.peer.write_all(&[7]).await.is_ok() {
            pause.tick().await;
        }
    };
    let honest = async {
        let mut client = bench.connect().await;
        client.send(&[(READY, &vec![7; LARGE_FRAME_BYTES])]).await;
        client.response().await
    };
    let both = async { tokio::join!(honest, slow_sender) };
    let (response, ()) =
        timeout(Duration::from_secs(20), both).await.expect("the stalled connection is closed");
    assert_eq!(response.map(|(_, body)| body.len()), Some(LARGE_FRAME_BYTES));
    assert!(matches!(first.end().await, CloseReason::SlowSender));
}

/// A file whose reads may miss the page cache. Byte `i` is `i % 251`.
#[derive(Debug)]
struct UncachedFile {
    len: usize,
    /// Every n-th non-blocking read misses.
    missing_each: usize,
    reads: Mutex<usize>,
}

impl File for UncachedFile {
    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let from = (position as usize).min(self.len);
        let len = buffer.len().min(self.len - from);
        for (at, byte) in buffer[..len].iter_mut().enumerate() {
            *byte = ((from + at) % 251) as u8;
        }
        Ok(len)
    }

    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        let mut reads = self.reads.lock();
        *reads += 1;
        if reads.is_multiple_of(self.missing_each) {
            // Report a miss in each of the ways that systems do.
            return match *reads / self.missing_each % 3 {
                0 => Ok(None),
                1 => Ok(Some(0)),
                _ => Err(io::ErrorKind::PermissionDenied.into()),
            };
        }
        // A part of it is resident.
        let part = (buffer.len() / 2).max(1);
        self.read_at(&mut buffer[..part], position).map(Some)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.len as u64)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_modified(&self, _: Timestamp) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn reserve(&self, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }
}

/// Builds a response of fields, in-memory records, file records and more fields. The body selects
/// whether the file is truncated.
fn records(body: &[u8]) -> Response {
    const ANNOUNCED: usize = 3_000_000;
    let len = if body == b"cut" { ANNOUNCED - 1 } else { ANNOUNCED };
    let file = UncachedFile { len: len + 1000, missing_each: 3, reads: Mutex::new(0) };
    let large = Bytes::from(vec![b's'; 700_000]);
    let mut slice = Slice { len: large.len() + 3 + ANNOUNCED, ..Slice::default() };
    slice.parts.push(Part::Shared(large));
    slice.parts.push(Part::Shared(Bytes::from_static(b"sml")));
    slice.parts.push(Part::File { file: Arc::new(file), position: 1000, len: ANNOUNCED });
    let mut response = Response::default();
    response.parts.push(ResponsePart::Inline(BytesMut::from(&b"head"[..])));
    response.parts.push(ResponsePart::Records(slice));
    response.parts.push(ResponsePart::Inline(BytesMut::from(&b"tail"[..])));
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn records_from_memory_and_files_arrive_whole_and_in_order() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    client.send(&[(RECORDS, b"whole"), (READY, b"next")]).await;
    let (_, body) = client.response().await.expect("a response");
    let file: Vec<_> = (1000..3_001_000).map(|at| (at % 251) as u8).collect();
    let expected = [b"head", &vec![b's'; 700_000][..], b"sml", &file, b"tail"].concat();
    assert!(body == expected, "{} of {} bytes", body.len(), expected.len());
    assert_eq!(client.response().await, Some((1, b"next".to_vec())));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_shorter_than_announced_ends_the_connection() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    client.send(&[(RECORDS, b"cut")]).await;
    let mut received = Vec::new();
    let _ = client.peer.read_to_end(&mut received).await;
    let end = client.end().await;
    assert!(
        matches!(&end, CloseReason::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof),
        "{end}"
    );
}

/// Builds a response from the cached file named by `path`, skipping its first 1000 bytes.
fn stored(path: &[u8]) -> Response {
    let path = Path::new(std::str::from_utf8(path).expect("a path"));
    let file = Disk.open(path, OpenMode::ReadOnly).expect("written by the test");
    let len = file.len().expect("a length") as usize - 1000;
    assert_eq!(file.cached(1000, len).expect("open"), Cached::All, "just written");
    let mut slice = Slice { len, ..Slice::default() };
    slice.parts.push(Part::File { file, position: 1000, len });
    let mut response = Response::from(BytesMut::from(&b"head"[..]));
    response.parts.push(ResponsePart::Records(slice));
    response.parts.push(ResponsePart::Inline(BytesMut::from(&b"tail"[..])));
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn sendfile_preserves_response_order() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    let content: Vec<_> = (0..3_001_000).map(|at| (at % 251) as u8).collect();
    let path = bench.directory.path().join("stored");
    let file = Disk.open(&path, OpenMode::CreateNew).expect("a new file");
    file.write_all_at(&content, 0).expect("written");
    let path = path.to_str().expect("a path in text").as_bytes();
    client.send(&[(STORED, path), (READY, b"next")]).await;
    let (_, body) = client.response().await.expect("a response");
    let expected = [b"head", &content[1000..], b"tail"].concat();
    assert!(body == expected, "{} of {} bytes", body.len(), expected.len());
    assert_eq!(client.response().await, Some((1, b"next".to_vec())));
}

const LARGE_BYTES: usize = 1 << 20;
static LARGE_STARTED: AtomicUsize = AtomicUsize::new(0);

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_never_reads_holds_little_and_is_closed_as_idle() {
    const REQUESTS: usize = 200;
    let settings = BrokerSettings { connections_max_idle_ms: 300, ..BrokerSettings::default() };
    let bench = TestBroker::start_with(settings).await;
    let mut non_reader = bench.connect().await;
    let mut other = bench.connect().await;
    non_reader.send(&[(LARGE, &b""[..]); REQUESTS]).await;
    while LARGE_STARTED.load(Ordering::Relaxed) == 0 {
        tokio::task::yield_now().await;
    }
    other.send(&[(READY, b"not held up")]).await;
    assert_eq!(other.response().await, Some((0, b"not held up".to_vec())));
    let TestConnection { peer, end, .. } = non_reader;
    assert!(matches!(end.await.expect("no panic"), CloseReason::Idle));
    // Only the responses in the socket buffer and the outbox, plus the one that filled it, were
    // built.
    let started = LARGE_STARTED.load(Ordering::Relaxed);
    assert!(
        started < REQUESTS / 4,
        "{started} responses of 1 MiB were built for a client that does not read"
    );
    drop(peer);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connection_releases_its_buffer_and_stays_usable() {
    let settings = BrokerSettings { connections_max_idle_ms: 2_000, ..BrokerSettings::default() };
    let bench = TestBroker::start_with(settings).await;
    let budget = Arc::clone(&bench.running.broker().budget);
    let before = budget.used_bytes();
    let mut client = bench.connect().await;
    client.send(&[(READY, b"a")]).await;
    assert_eq!(client.response().await, Some((0, b"a".to_vec())));
    assert!(budget.used_bytes() > before, "the buffer counts");
    // This much is free only after the buffer has been released.
    drop(budget.take(budget.limit_bytes() - before).await.expect("within the limit"));
    client.send(&[(READY, b"b")]).await;
    assert_eq!(client.response().await, Some((0, b"b".to_vec())));
}

/// This test's runtime has a single async thread, the test's own.
#[tokio::test]
async fn a_large_request_is_handled_and_encoded_off_the_async_threads() {
    let bench = TestBroker::start().await;
    let mut client = bench.connect().await;
    client.send(&[(THREADS, b"short"), (THREADS, &vec![7; 5 << 20])]).await;
    for inline in [2, 0] {
        let (_, threads) = client.response().await.expect("a response");
        let threads = String::from_utf8(threads).expect("text");
        assert_eq!(threads.matches(&thread_name()).count(), inline, "{threads}");
    }
}

/// A busy connection would otherwise keep its buffer indefinitely.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_frame_is_not_starved_by_a_steady_load_of_smaller_ones() {
    let bench = TestBroker::start_with(small_budget()).await;
    let body = vec![7; 300_000];
    let mut busy = Vec::new();
    for _ in 0..12 {
        busy.push(bench.connect().await);
    }
    let mut round = async || {
        for client in &mut busy {
            client.send(&[(SILENT, &body), (READY, b"next")]).await;
            assert_eq!(client.response().await, Some((1, b"next".to_vec())));
        }
    };
    round().await;
    let load = async {
        loop {
            round().await;
        }
    };
    let large = async {
        let mut client = bench.connect().await;
        client.send(&[(SILENT, &vec![7; LARGE_FRAME_BYTES]), (READY, b"large")]).await;
        client.response().await
    };
    tokio::select! {
        response = large => assert_eq!(response, Some((1, b"large".to_vec()))),
        () = load => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_response_is_closed_under_memory_pressure() {
    // This timeout gives a progress check every second.
    let settings = BrokerSettings { connections_max_idle_ms: 2_000, ..BrokerSettings::default() };
    let bench = TestBroker::start_with(settings).await;
    let mut silent = bench.connect().await;
    silent.send(&[(WITH_PERMIT, b"")]).await;
    let memory = &bench.running.broker().response_memory;
    wait_until(|| memory.used_bytes() > 0).await;
    assert!(memory.take(1 << 20).await.is_some());
    assert!(matches!(silent.end().await, CloseReason::SlowReader));
}
