//! A minimal HTTP/1.0 client.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use crate::support::process::Process;

pub(crate) struct Http {
    address: String,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Http {
    pub(crate) fn at(url: &str) -> Self {
        Self { address: url.trim_start_matches("http://").to_owned() }
    }

    /// `port` is the name that the startup line gives it.
    pub(crate) fn of(broker: &Process, port: &str) -> Self {
        let (_, rest) = broker.first_line().split_once(&format!("{port} on ")).expect("an address");
        Self::at(rest.split(',').next().expect("at least one part"))
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        self.request("GET", path, "").json()
    }

    pub(crate) fn request(&self, method: &str, path: &str, json: &str) -> Response {
        let request = format!(
            "{method} {path} HTTP/1.0\r\nhost: {}\r\ncontent-type: application/json\r\n\
             content-length: {}\r\n\r\n{json}",
            self.address,
            json.len(),
        );
        let mut stream = TcpStream::connect(&self.address).expect("the port is open");
        stream.write_all(request.as_bytes()).expect("it reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        let (head, body) = response.split_once("\r\n\r\n").expect("an HTTP response");
        let status = head.split(' ').nth(1).expect("a status").parse().expect("a number");
        Response { status, head: head.to_owned(), body: body.to_owned() }
    }
}

impl Response {
    /// The body of a successful response.
    pub(crate) fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        serde_json::from_str(&self.body).expect("JSON")
    }
}
