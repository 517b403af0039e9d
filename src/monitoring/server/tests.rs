//! Tests with slow, silent, oversized and numerous clients.

use axum::routing::get;
use highwater_env::SystemClock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::*;

/// Short enough to keep the tests fast, and long enough for a busy machine.
const SHORT: Duration = Duration::from_millis(300);

/// Longer than any test runs.
const LONG: Duration = Duration::from_secs(600);

const NO_TIMEOUTS: Limits = Limits {
    connections: 2,
    header_timeout: LONG,
    max_lifetime: LONG,
    drain_timeout: LONG,
    ..LIMITS
};

/// More than the socket buffers hold.
const LARGE: usize = 64 << 20;

async fn scrape(axum::Extension(peer): axum::Extension<Peer>) -> bytes::Bytes {
    match peer.begin_scrape().await {
        Some(permit) => {
            let memory = highwater_env::ByteBudget::new(LARGE).empty_permit();
            bytes::Bytes::from_owner(permit.into_body("x".repeat(LARGE), memory))
        }
        None => "busy".into(),
    }
}

async fn serve_with(limits: Limits) -> Gateway {
    let router = Router::new()
        .route("/", get(|| async { "small" }))
        .route("/large", get(|| async { "x".repeat(LARGE) }))
        .route("/scrape", get(scrape));
    let bound = BoundGateway::bind("127.0.0.1:0").await.expect("a free port");
    bound.serve_routes(router, limits, Arc::new(SystemClock::default()))
}

async fn send(gateway: &Gateway, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(gateway.address()).await.expect("the port is open");
    // The server may already have closed the connection.
    let _ = stream.write_all(bytes).await;
    stream
}

/// Reads until the connection is closed.
async fn read_to_close(mut stream: TcpStream) -> String {
    let mut response = Vec::new();
    // A connection reset also ends the response.
    let _ = stream.read_to_end(&mut response).await;
    String::from_utf8_lossy(&response).into_owned()
}

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n";

async fn is_served(gateway: &Gateway) -> bool {
    read_to_close(send(gateway, REQUEST).await).await.ends_with("small")
}

#[tokio::test]
async fn incomplete_request_headers_time_out() {
    let gateway = serve_with(Limits { header_timeout: SHORT, ..NO_TIMEOUTS }).await;
    let silent = send(&gateway, b"").await;
    let slow = send(&gateway, b"GET / HTTP/1.1\r\nhost: ").await;
    let kept = b"GET / HTTP/1.1\r\nhost: t\r\n\r\n";
    assert!(!read_to_close(silent).await.contains("small"));
    assert!(!read_to_close(slow).await.contains("small"));
    assert!(
        read_to_close(send(&gateway, kept).await).await.ends_with("small"),
        "keep-alive times out too"
    );
    gateway.stop().await;
}

#[tokio::test]
async fn oversized_request_headers_are_rejected() {
    let gateway = serve_with(NO_TIMEOUTS).await;
    let header = format!("GET / HTTP/1.1\r\nhost: t\r\nx: {}\r\n\r\n", "y".repeat(100_000));
    let response = read_to_close(send(&gateway, header.as_bytes()).await).await;
    assert!(!response.contains("200 OK"), "{response}");
    let many = "a: b\r\n".repeat(5_000);
    let response =
        read_to_close(send(&gateway, format!("GET / HTTP/1.1\r\n{many}\r\n").as_bytes()).await)
            .await;
    assert!(!response.contains("200 OK"), "{response}");
    assert!(is_served(&gateway).await);
    gateway.stop().await;
}

#[tokio::test]
async fn a_request_body_is_not_read() {
    let gateway = serve_with(NO_TIMEOUTS).await;
    let head = "POST / HTTP/1.1\r\nhost: t\r\ncontent-length: 1000000000000\r\n\r\n";
    let response = read_to_close(send(&gateway, head.as_bytes()).await).await;
    assert!(response.starts_with("HTTP/1.1 405 "), "{response}");
    gateway.stop().await;
}

#[tokio::test]
async fn a_non_http_connection_is_closed() {
    let gateway = serve_with(NO_TIMEOUTS).await;
    for hello in
        [&b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"[..], b"\0\0\0\x0a\0\x12\0\0\r\n\r\n"]
    {
        let response = read_to_close(send(&gateway, hello).await).await;
        assert!(response.is_empty() || response.starts_with("HTTP/1.1 400 "), "{response}");
    }
    gateway.stop().await;
}

#[tokio::test]
async fn connections_that_never_read_do_not_block_new_ones() {
    let gateway =
        serve_with(Limits { max_lifetime: SHORT, drain_timeout: SHORT, ..NO_TIMEOUTS }).await;
    let request = b"GET /large HTTP/1.1\r\nhost: t\r\n\r\n";
    let stalled = [send(&gateway, request).await, send(&gateway, request).await];
    assert!(is_served(&gateway).await, "the stalled connections do not block a new one");
    drop(stalled);
    gateway.stop().await;
}

#[tokio::test]
async fn shutdown_does_not_wait_for_clients() {
    let gateway = serve_with(NO_TIMEOUTS).await;
    let request = b"GET /large HTTP/1.1\r\nhost: t\r\n\r\n";
    let stalled = [send(&gateway, request).await, send(&gateway, request).await];
    let waiting = send(&gateway, REQUEST).await;
    timeout(LONG / 10, gateway.stop()).await.expect("shutdown completes while the table is full");
    drop((stalled, waiting));
}

#[tokio::test]
async fn the_oldest_idle_connection_is_evicted_first() {
    let gateway = serve_with(Limits { connections: 4, ..NO_TIMEOUTS }).await;
    let mut idle = Vec::new();
    for _ in 0..40 {
        idle.push(send(&gateway, b"GET / HT").await);
    }
    assert!(is_served(&gateway).await);
    let mut newest = idle.pop().expect("40 connections");
    newest.write_all(&REQUEST[8..]).await.expect("still open");
    assert!(read_to_close(newest).await.ends_with("small"));
    assert_eq!(read_to_close(idle.remove(0)).await, "");
    gateway.stop().await;
}

#[tokio::test]
async fn a_wait_of_the_controls_is_not_evicted() {
    let barrier = Arc::new(std::sync::Barrier::new(2));
    let in_wait = Arc::clone(&barrier);
    let controls: control::Controls = Arc::new(move |request| {
        if request.uri.path() == "/wait/stable" {
            in_wait.wait();
            in_wait.wait();
        }
        Ok("done".into())
    });
    let meet = || {
        let barrier = Arc::clone(&barrier);
        highwater_broker::off_thread(move || barrier.wait())
    };
    let bound = BoundGateway::bind("127.0.0.1:0").await.expect("a free port");
    let router = control::router(controls, bound.address.ip());
    let limits = Limits { watches_clients: true, ..NO_TIMEOUTS };
    let gateway = bound.serve_routes(router, limits, Arc::new(SystemClock::default()));
    let waiting = send(&gateway, b"POST /wait/stable HTTP/1.0\r\n\r\n").await;
    meet().await;
    let idle = send(&gateway, b"GET / HT").await;
    let status = read_to_close(send(&gateway, b"GET /status HTTP/1.0\r\n\r\n").await).await;
    meet().await;
    assert!(status.contains("done"), "{status}");
    assert!(read_to_close(waiting).await.contains("done"));
    assert_eq!(read_to_close(idle).await, "");
    gateway.stop().await;
}

#[tokio::test]
async fn unread_scrapes_block_neither_probes_nor_the_next_scrape() {
    const SCRAPE: &[u8] = b"GET /scrape HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n";
    for (connections, next_bytes) in [(4, 0..1_000), (6, LARGE..usize::MAX)] {
        let gateway = serve_with(Limits { connections, ..NO_TIMEOUTS }).await;
        let mut stalled = [send(&gateway, SCRAPE).await, send(&gateway, SCRAPE).await];
        for stream in &mut stalled {
            stream.read_u8().await.expect("the response has begun");
        }
        assert!(is_served(&gateway).await);
        // Rejected if half of the connections are scraping; otherwise it evicts a slow reader.
        assert!(next_bytes.contains(&read_to_close(send(&gateway, SCRAPE).await).await.len()));
        gateway.stop().await;
    }
}

#[tokio::test]
async fn the_wildcard_address_accepts_ipv4_and_ipv6() {
    let bound = BoundGateway::bind(":0").await.expect("a free port");
    let port = bound.address.port();
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.expect("IPv4");
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.is_ok() {
        TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.expect("IPv6");
    }
}

#[tokio::test]
async fn a_half_closed_connection_gets_its_response() {
    let gateway = serve_with(NO_TIMEOUTS).await;
    let mut stream = send(&gateway, b"GET / HTTP/1.0\r\n\r\n").await;
    stream.shutdown().await.expect("it is open");
    assert!(read_to_close(stream).await.ends_with("small"));
    gateway.stop().await;
}
