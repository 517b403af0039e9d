//! Helpers that run CLI commands against a broker and scrape its metrics.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use highwater_cli::{CommandError, CommandLine};

use crate::broker::TestBroker;

/// Runs `highwater ...` against the broker.
pub(crate) async fn run(broker: &TestBroker, words: &str) -> Result<String, CommandError> {
    let line = format!("highwater {words} --broker {}", broker.address);
    let run = move || {
        let words = line.split_whitespace().collect::<Vec<_>>();
        let arguments = CommandLine::try_parse_from(&words)
            .map_err(|error| CommandError::Usage(error.to_string()))?;
        let mut out = Vec::new();
        arguments.command.unwrap().run(&mut out)?;
        Ok(String::from_utf8(out).unwrap())
    };
    tokio::task::spawn_blocking(run).await.unwrap()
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
    let line = format!("highwater {words} --broker {}", broker.address);
    let run = move || {
        let words: Vec<&str> = line.split_whitespace().collect();
        let parsed = highwater_cli::CommandLine::try_parse_from(&words)
            .map_err(|error| error.to_string())?;
        let mut out = Vec::new();
        parsed.command.unwrap().run(&mut out).map_err(|error| error.to_string())?;
        Ok(String::from_utf8(out).unwrap())
    };
    tokio::task::spawn_blocking(run).await.unwrap()
}

/// Splits each line into whitespace-separated fields.
pub(crate) fn fields(text: &str) -> Vec<Vec<&str>> {
    text.lines().map(|line| line.split_whitespace().collect()).collect()
}
