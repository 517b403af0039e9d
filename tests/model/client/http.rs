//! Requests to the gateway, each on a connection of its own.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

use super::{Failure, Reply};

/// Sends `request`, such as `GET /subjects`. HTTP/1.0 keeps the response free of chunks.
pub fn exchange(
    address: SocketAddr,
    request: &str,
    body: Option<&Value>,
    wait: Duration,
) -> io::Result<Reply<Value>> {
    let body = body.map(Value::to_string).unwrap_or_default();
    let headers = format!("Host: {address}\r\nContent-Type: application/json");
    let length = body.len();
    let text = format!("{request} HTTP/1.0\r\n{headers}\r\nContent-Length: {length}\r\n\r\n{body}");
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(wait))?;
    stream.write_all(text.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or(ErrorKind::UnexpectedEof)?;
    let body: Value = if body.is_empty() { Value::Null } else { serde_json::from_str(body)? };
    if head.split(' ').nth(1).unwrap().starts_with('2') {
        return Ok(Ok(body));
    }
    crate::trace::detail(format_args!("{request}: {body}"));
    Ok(Err(Failure::Gateway(body["error_code"].as_i64().unwrap())))
}
