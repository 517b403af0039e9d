//! Tests with slow, silent, oversized and numerous clients.

use axum::routing::get;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::*;
use crate::env::SystemClock;

/// Short enough to keep the tests fast, and long enough for a busy machine.
const SHORT: Duration = Duration::from_millis(300);

/// Longer than any test runs.
const LONG: Duration = Duration::from_secs(600);

const PATIENT: Limits =
    Limits { connections: 2, head_within: LONG, kept_for: LONG, finish_within: LONG };

/// More than the socket buffers hold.
const LARGE: usize = 64 << 20;

async fn scrape(axum::Extension(peer): axum::Extension<Peer>) -> bytes::Bytes {
    match peer.begin_scrape().await {
        Some(permit) => bytes::Bytes::from_owner(permit.into_body("x".repeat(LARGE))),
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
async fn rest(mut stream: TcpStream) -> String {
    let mut answer = Vec::new();
    // A connection reset also ends the response.
    let _ = stream.read_to_end(&mut answer).await;
    String::from_utf8_lossy(&answer).into_owned()
}

const ASK: &[u8] = b"GET / HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n";

async fn is_served(gateway: &Gateway) -> bool {
    rest(send(gateway, ASK).await).await.ends_with("small")
}

#[tokio::test]
async fn a_head_that_never_ends_is_not_waited_for() {
    let gateway = serve_with(Limits { head_within: SHORT, ..PATIENT }).await;
    let silent = send(&gateway, b"").await;
    let slow = send(&gateway, b"GET / HTTP/1.1\r\nhost: ").await;
    let kept = b"GET / HTTP/1.1\r\nhost: t\r\n\r\n";
    assert!(!rest(silent).await.contains("small"));
    assert!(!rest(slow).await.contains("small"));
    assert!(rest(send(&gateway, kept).await).await.ends_with("small"), "keep-alive times out too");
    gateway.stop().await;
}

#[tokio::test]
async fn a_head_that_is_too_large_is_refused() {
    let gateway = serve_with(PATIENT).await;
    let header = format!("GET / HTTP/1.1\r\nhost: t\r\nx: {}\r\n\r\n", "y".repeat(100_000));
    let answer = rest(send(&gateway, header.as_bytes()).await).await;
    assert!(!answer.contains("200 OK"), "{answer}");
    let many = "a: b\r\n".repeat(5_000);
    let answer =
        rest(send(&gateway, format!("GET / HTTP/1.1\r\n{many}\r\n").as_bytes()).await).await;
    assert!(!answer.contains("200 OK"), "{answer}");
    assert!(is_served(&gateway).await);
    gateway.stop().await;
}

#[tokio::test]
async fn a_body_is_not_taken_in() {
    let gateway = serve_with(PATIENT).await;
    let head = "POST / HTTP/1.1\r\nhost: t\r\ncontent-length: 1000000000000\r\n\r\n";
    let answer = rest(send(&gateway, head.as_bytes()).await).await;
    assert!(answer.starts_with("HTTP/1.1 405 "), "{answer}");
    gateway.stop().await;
}

#[tokio::test]
async fn what_is_no_http_is_closed() {
    let gateway = serve_with(PATIENT).await;
    for hello in
        [&b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"[..], b"\0\0\0\x0a\0\x12\0\0\r\n\r\n"]
    {
        let answer = rest(send(&gateway, hello).await).await;
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 400 "), "{answer}");
    }
    gateway.stop().await;
}

#[tokio::test]
async fn connections_that_take_nothing_make_room() {
    let gateway = serve_with(Limits { kept_for: SHORT, finish_within: SHORT, ..PATIENT }).await;
    let request = b"GET /large HTTP/1.1\r\nhost: t\r\n\r\n";
    let stuck = [send(&gateway, request).await, send(&gateway, request).await];
    assert!(is_served(&gateway).await, "the stalled connections do not block a new one");
    drop(stuck);
    gateway.stop().await;
}

#[tokio::test]
async fn a_stop_is_not_held_up_by_peers() {
    let gateway = serve_with(PATIENT).await;
    let request = b"GET /large HTTP/1.1\r\nhost: t\r\n\r\n";
    let stuck = [send(&gateway, request).await, send(&gateway, request).await];
    let waiting = send(&gateway, ASK).await;
    timeout(LONG / 10, gateway.stop()).await.expect("shutdown completes while the table is full");
    drop((stuck, waiting));
}

#[tokio::test]
async fn idle_connections_make_room_and_the_oldest_goes_first() {
    let gateway = serve_with(Limits { connections: 4, ..PATIENT }).await;
    let mut idle = Vec::new();
    for _ in 0..40 {
        idle.push(send(&gateway, b"GET / HT").await);
    }
    assert!(is_served(&gateway).await);
    let mut newest = idle.pop().expect("40 connections");
    newest.write_all(&ASK[8..]).await.expect("still open");
    assert!(rest(newest).await.ends_with("small"));
    assert_eq!(rest(idle.remove(0)).await, "");
    gateway.stop().await;
}

#[tokio::test]
async fn scrapes_that_are_never_read_hold_up_neither_probes_nor_the_next_scrape() {
    const SCRAPE: &[u8] = b"GET /scrape HTTP/1.1\r\nhost: t\r\nconnection: close\r\n\r\n";
    for (connections, next_bytes) in [(4, 0..1_000), (6, LARGE..usize::MAX)] {
        let gateway = serve_with(Limits { connections, ..PATIENT }).await;
        let mut stuck = [send(&gateway, SCRAPE).await, send(&gateway, SCRAPE).await];
        for stream in &mut stuck {
            stream.read_u8().await.expect("the response has begun");
        }
        assert!(is_served(&gateway).await);
        // Rejected if half of the connections are scraping; otherwise it evicts a slow reader.
        assert!(next_bytes.contains(&rest(send(&gateway, SCRAPE).await).await.len()));
        gateway.stop().await;
    }
}

#[tokio::test]
async fn the_wildcard_address_takes_both_families() {
    let bound = BoundGateway::bind(":0").await.expect("a free port");
    let port = bound.address.port();
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.expect("IPv4");
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.is_ok() {
        TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.expect("IPv6");
    }
}

#[tokio::test]
async fn a_peer_that_shuts_down_its_sending_side_gets_its_response() {
    let gateway = serve_with(PATIENT).await;
    let mut stream = send(&gateway, b"GET / HTTP/1.0\r\n\r\n").await;
    stream.shutdown().await.expect("it is open");
    assert!(rest(stream).await.ends_with("small"));
    gateway.stop().await;
}
