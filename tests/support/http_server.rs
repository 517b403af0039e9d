//! A minimal server for the fakes of outside services, with one thread for each connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// Listens on a loopback port. Dropping it closes the port.
#[derive(Debug)]
pub struct Server {
    pub address: SocketAddr,
    is_closed: Arc<AtomicBool>,
}

pub struct Request {
    pub method: String,
    /// The path and the query.
    pub target: String,
    headers: Vec<String>,
    pub body: Vec<u8>,
}

pub struct Response {
    pub status: u16,
    /// Complete lines.
    pub headers: String,
    pub body: Vec<u8>,
}

impl Server {
    pub fn of_connections(serve: impl Fn(TcpStream) + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let is_closed = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&is_closed);
        let serve = Arc::new(serve);
        thread::spawn(move || {
            let streams = listener.incoming().take_while(|_| !is_stopped.load(Ordering::Acquire));
            for stream in streams.flatten() {
                let serve = Arc::clone(&serve);
                thread::spawn(move || serve(stream));
            }
        });
        Self { address, is_closed }
    }

    /// Closes the connection where `respond` returns `None`.
    pub fn http(respond: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static) -> Self {
        // An error means that the client has gone.
        Self::of_connections(move |stream| drop(serve_http(stream, &respond)))
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::Release);
        let _ = TcpStream::connect(self.address);
    }
}

impl Request {
    /// `name` is in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

impl Response {
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers: String::new(), body: body.into() }
    }
}

fn serve_http(stream: TcpStream, respond: &dyn Fn(&Request) -> Option<Response>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let headers: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let mut words = headers.iter().take(1).flat_map(|line| line.split(' ')).map(str::to_owned);
        let (Some(method), Some(target)) = (words.next(), words.next()) else { return Ok(()) };
        let mut request = Request { method, target, headers, body: Vec::new() };
        let len = request.header("content-length").and_then(|len| len.parse().ok());
        request.body.resize(len.unwrap_or(0), 0);
        reader.read_exact(&mut request.body)?;
        let Some(Response { status, headers, body }) = respond(&request) else { return Ok(()) };
        let head =
            format!("HTTP/1.1 {status} -\r\n{headers}content-length: {}\r\n\r\n", body.len());
        reader.get_mut().write_all(&[head.as_bytes(), &body].concat())?;
    }
}
