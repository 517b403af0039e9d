//! `highwater dev`, which has the gateway on.

use std::io::{BufRead, BufReader, Lines};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Stdio};

use serde_json::{Value, json};

use crate::client::{Client, column};
use crate::process::{command, run_command};

/// A running `highwater dev` with the topic `t`; stopped when dropped.
struct Dev {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Dev {
    fn start(arguments: &[&str]) -> Self {
        let mut command = command();
        command.args(["dev", "--topic=t", "--exit-on-stdin-close"]).args(arguments);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, output }
    }

    fn line(&mut self) -> String {
        self.output.next().unwrap().unwrap()
    }

    fn ready_file(&mut self) -> Value {
        serde_json::from_str(&self.line()).unwrap()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // Waiting closes standard input.
        let _ = self.child.wait();
    }
}

#[track_caller]
fn client(url: &str, scheme: &str) -> Client {
    let address: SocketAddr = url.strip_prefix(scheme).expect(url).parse().unwrap();
    assert!(address.ip().is_loopback() && address.port() != 0, "{url}");
    Client::new(address)
}

#[test]
fn the_ready_file_has_the_gateway_of_its_broker() {
    for arguments in [&["--ready-file=-"][..], &["--ready-file=-", "--gateway", "127.0.0.1:0"]] {
        let mut dev = Dev::start(arguments);
        let ready = dev.ready_file();
        let client = client(ready["gateway"].as_str().unwrap(), "http://");
        run_command(&["produce", "t", "--broker", ready["bootstrap"].as_str().unwrap()], "a\n");
        assert_eq!(column(&client.read("t", "offset=0").ok(), "value"), json!(["YQ=="]));
    }
}

#[test]
fn the_printed_address_serves_the_console() {
    let mut dev = Dev::start(&[]);
    assert!(dev.line().contains("listening on"));
    let line = dev.line();
    assert!(line.contains("console"), "{line}");
    let client = client(line.rsplit(' ').next().unwrap(), "http://");
    let page = client.with("accept", "text/html").get("/");
    assert!(page.status == 200 && page.header("content-type").starts_with("text/html"));
}

#[test]
fn a_user_makes_the_gateway_require_a_login() {
    let mut dev = Dev::start(&["--ready-file=-", "--user=alice:secret"]);
    let client = client(dev.ready_file()["gateway"].as_str().unwrap(), "http://");
    assert_eq!(client.get("/topics").error(), (401, 40101));
    assert_eq!(client.basic("alice", "secret").get("/topics").ok(), json!(["t"]));
}

#[test]
fn a_command_gets_the_url_of_the_gateway() {
    let output = run_command(&["dev", "--tls", "--", "printenv", "HIGHWATER_GATEWAY_URL"], "");
    client(output.trim_end(), "https://");
}
