//! Every command, flag, setting, metric, route and API version of a release is still there.

use std::io::{Read, Write};
use std::net::TcpStream;

use highwater::config::table;
use highwater::kafka::api_table::APIS;

use crate::fixture;
use crate::process::{Process, run_command};

/// The fields of the released rows of one kind.
fn released(kind: &str) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(fixture("18a26b4", "surface.tsv")).expect("a fixture");
    let rows = text.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix('\t'));
    let rows: Vec<_> = rows.map(|row| row.split('\t').map(str::to_owned).collect()).collect();
    assert!(!rows.is_empty(), "no rows of kind {kind}");
    rows
}

#[test]
fn commands_and_their_flags_remain() {
    let flags = released("flag");
    for command in released("command") {
        let arguments: Vec<&str> = command[0].split_whitespace().chain(["--help"]).collect();
        let help = run_command(&arguments, "");
        let options = help.split("\nExample").next().expect("at least one part");
        let words: Vec<&str> = options.split([' ', '\n', ',', ']']).collect();
        for flag in flags.iter().filter(|flag| flag[0] == command[0]) {
            assert!(words.contains(&flag[1].as_str()), "highwater {} lost {}", flag[0], flag[1]);
        }
    }
}

#[test]
fn settings_remain() {
    for row in released("broker-setting") {
        assert!(table::broker(&row[0]).is_some(), "{row:?}");
    }
    for row in released("topic-setting") {
        assert!(table::topic(&row[0]).is_some(), "{row:?}");
    }
}

#[test]
fn api_versions_remain() {
    for row in released("api") {
        let api = APIS.iter().find(|api| api.name == row[0]).expect(&row[0]);
        for version in &row[1..] {
            assert!(api.versions.contains(&version.parse().expect("a number")), "{row:?}");
        }
    }
}

#[test]
fn routes_and_metrics_remain() {
    let data = tempfile::tempdir().expect("a directory");
    let broker = Process::start(data.path(), &[("HIGHWATER_HTTP_LISTEN", "127.0.0.1:0")]);
    let (_, rest) = broker.first_line().split_once("http on ").expect("an HTTP address");
    let address = rest.split(',').next().expect("at least one part");
    for row in released("route") {
        assert!(get(address, &row[0]).starts_with("HTTP/1.0 200"), "{row:?}");
    }
    let metrics = get(address, "/metrics");
    for row in released("metric") {
        assert!(metrics.contains(&format!("# TYPE {} {}\n", row[0], row[1])), "{row:?}");
    }
}

fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the port is open");
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).expect("it reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response
}
