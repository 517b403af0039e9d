//! The limits on bodies, headers and connections.

use std::convert::Infallible;
use std::io::Read;
use std::net::TcpStream;

use axum::body::Body;
use serde_json::json;

use crate::client::{BINARY, base64};
use crate::start;

#[test]
fn an_oversized_body_gets_413_whether_or_not_its_length_is_declared() {
    let (_broker, client) = start(&[("highwater.gateway.request.max.bytes", "64KiB")]);
    for client in [client.clone(), client.http2()] {
        let declared = client.produce("t", json!([{ "value": base64(vec![0; 1 << 20]) }]));
        assert_eq!(declared.error(), (413, 413));
        let chunks = futures_util::stream::iter(vec![Ok::<_, Infallible>(" ".repeat(4096)); 17]);
        let client = client.with("content-type", BINARY);
        let chunked = client.send("POST", "/topics/t", Body::from_stream(chunks)).unwrap();
        assert!(chunked.status == 413 && chunked.text().contains("request.max.bytes"));
    }
}

#[test]
fn a_small_body_that_would_take_too_much_memory_is_refused() {
    let (_broker, client) = start(&[("highwater.memory.bytes", "1MiB")]);
    let refused = client.produce("t", vec![json!({}); 10_000].into());
    assert!(refused.status == 413 && refused.text().contains("highwater.memory.bytes"));
    // Together these exceed the budget, so each must have released its memory.
    for _ in 0..10 {
        client.produce("t", vec![json!({}); 1000].into()).ok();
    }
}

#[test]
fn oversized_headers_are_refused() {
    let (_broker, client) = start(&[]);
    client.with("padding", &"x".repeat(30_000)).get("/").ok();
    let refused = client.with("padding", &"x".repeat(200_000)).send("GET", "/", Body::empty());
    assert!(refused.ok().is_none_or(|reply| reply.status == 431));
}

#[test]
fn a_new_connection_evicts_an_idle_one_but_not_a_long_poll() {
    let (_broker, client) = start(&[("highwater.gateway.connections.max", "4")]);
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| client.read("t", "offset=0&timeout=60000"));
        client.wait_for_long_polls(1);
        let mut silent: Vec<_> =
            (0..8).map(|_| TcpStream::connect(client.address).unwrap()).collect();
        assert_eq!(silent[0].read(&mut [0]).unwrap(), 0);
        client.produce("t", json!([{}])).ok();
        assert_eq!(poll.join().unwrap().ok()[0]["offset"], 0);
    });
}

#[test]
fn a_compressed_body_is_refused_by_name() {
    let (_broker, client) = start(&[]);
    let refused = client.with("content-encoding", "gzip").produce("t", json!([{}]));
    assert!(refused.status == 415 && refused.text().contains("Content-Encoding"));
}
