//! Helpers that run CLI commands against a broker and scrape its metrics.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use highwater_cli::CommandError;

use crate::broker::TestBroker;
use crate::support::commands::run_line_async;

/// Runs `highwater ...` against the broker.
pub(crate) async fn run(broker: &TestBroker, words: &str) -> Result<String, CommandError> {
    run_line_async(format!("{words} --broker {}", broker.address)).await
}

/// Scrapes `/metrics`. The broker must have an HTTP listener.
pub(crate) async fn metrics(broker: &TestBroker) -> String {
    page(broker, "/metrics").await
}

/// The whole response to a GET request.
pub(crate) async fn page(broker: &TestBroker, path: &'static str) -> String {
    let address = broker.http_address().unwrap();
    tokio::task::spawn_blocking(move || get(address, path)).await.unwrap()
}

pub(crate) fn get(address: SocketAddr, path: &str) -> String {
    exchange(address, "GET", path)
}

/// Sends a request without a body.
pub(crate) fn exchange(address: SocketAddr, method: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    let request =
        format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// The value of a series.
pub(crate) fn value(metrics: &str, series: &str) -> Option<f64> {
    let line = metrics.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    line.map(|value| value.parse().unwrap())
}

/// Like [`run`], for the commands that the released `Arguments` lacks.
pub(crate) async fn run_added(broker: &TestBroker, words: &str) -> Result<String, String> {
    run(broker, words).await.map_err(|error| error.to_string())
}

/// Splits each line into whitespace-separated fields.
pub(crate) fn fields(text: &str) -> Vec<Vec<&str>> {
    text.lines().map(|line| line.split_whitespace().collect()).collect()
}
