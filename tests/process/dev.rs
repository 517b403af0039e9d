//! `highwater dev`: its lifetime, its command and its HTTP controls.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use highwater_testing::ReservedPorts;
use kafka_protocol::messages::ApiVersionsRequest;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::process::{Process, binary, command_of, run_command};
use crate::support::raw::Connection;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A `highwater dev` process with its own `TMPDIR`.
struct Dev {
    child: Child,
    temporary: TempDir,
    /// The first line of standard output.
    first_line: String,
}

fn dev_command(temporary: &TempDir, arguments: &[&str]) -> Command {
    let mut command = command_of(binary());
    command.arg("dev").args(arguments).env("TMPDIR", temporary.path());
    // An ordinary start would refuse this.
    command.env("KAFKA_NUM_PARTITIONS", "many");
    command
}

impl Dev {
    fn spawn(arguments: &[&str]) -> Self {
        let temporary = TempDir::new().unwrap();
        let mut command = dev_command(&temporary, arguments);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut first_line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut first_line).unwrap();
        Self { child, temporary, first_line }
    }

    fn start() -> Self {
        Self::spawn(&["--ready-file", "-", "--exit-on-stdin-close", "--topic", "orders:1"])
    }

    fn ready(&self, key: &str) -> String {
        serde_json::from_str::<Value>(&self.first_line).unwrap()[key].as_str().unwrap().to_owned()
    }

    fn control_address(&self) -> String {
        self.ready("control").strip_prefix("http://").unwrap().to_owned()
    }

    fn control(&self, request: &str, body: &str) -> (u16, Value) {
        let (status, body) = http(&self.control_address(), request, "host: localhost", body);
        (status, serde_json::from_str(&body).expect(&body))
    }

    /// Sends a request without waiting for its response.
    fn begin(&self, request: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.control_address()).unwrap();
        let headers = format!("host: localhost\r\ncontent-length: {}", body.len());
        write!(stream, "{request} HTTP/1.1\r\n{headers}\r\n\r\n{body}").unwrap();
        stream
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits for the exit code, and checks that no data is left.
    fn wait(mut self) -> Option<i32> {
        let code = self.child.wait().unwrap().code();
        assert!(is_empty(&self.temporary));
        code
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn is_empty(directory: &TempDir) -> bool {
    directory.path().read_dir().unwrap().next().is_none()
}

pub(crate) fn http(address: &str, request: &str, headers: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    let length = body.len();
    let head =
        format!("{request} HTTP/1.1\r\n{headers}\r\ncontent-length: {length}\r\nconnection: close");
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

/// The error code of an ApiVersions request, or `None` without a response.
fn probe(address: &str) -> Option<i16> {
    let mut connection = Connection::open(address, TIMEOUT).ok()?;
    Some(connection.call(0, &ApiVersionsRequest::default()).ok()?.error_code)
}

#[test]
fn brokers_run_side_by_side_and_each_signal_ends_one_cleanly() {
    let signals = [Signal::TERM, Signal::INT, Signal::QUIT];
    for (mut dev, signal) in signals.map(|signal| (Dev::start(), signal)) {
        assert_eq!(probe(&dev.ready("bootstrap")), Some(0));
        assert!(!is_empty(&dev.temporary));
        dev.signal(signal);
        // `Child::wait` would close standard input, which also ends the broker.
        let _stdin = dev.child.stdin.take();
        assert_eq!(dev.wait(), Some(0), "{signal:?}");
    }
}

#[test]
fn closing_standard_input_ends_the_broker_on_request() {
    let mut dev = Dev::start();
    dev.child.stdin.take();
    assert_eq!(dev.wait(), Some(0));
}

#[test]
fn waits_are_limited_and_end_with_their_clients() {
    let dev = Dev::start();
    let is_refused = || dev.control("POST /wait/stable", &wait_body(0)).0 == 409;
    let begin = || dev.begin("POST /wait/stable", &wait_body(3_600_000));
    let mut clients = Vec::from_iter((0..127).map(|_| begin()));
    while !is_refused() {
        clients.push(begin());
    }
    clients[0].set_nonblocking(true).unwrap();
    let unanswered = clients[0].peek(&mut [0]).unwrap_err();
    assert_eq!(unanswered.kind(), ErrorKind::WouldBlock, "the oldest wait goes on");
    drop(clients);
    let deadline = Instant::now() + TIMEOUT;
    while is_refused() {
        assert!(Instant::now() < deadline, "the waits have outlasted their clients");
    }
}

#[test]
fn controls_in_progress_do_not_delay_the_exit() {
    let dev = Dev::spawn(&["--ready-file=-", "--brokers=3"]);
    let _waiting = dev.begin("POST /wait/stable", &wait_body(3_600_000));
    let _restarting = [(); 8].map(|()| dev.begin("POST /restart", ""));
    assert_eq!(dev.control("GET /status", "").0, 200);
    dev.signal(Signal::TERM);
    assert_eq!(dev.wait(), Some(0));
}

fn wait_body(timeout_ms: u32) -> String {
    json!({ "group": "g", "members": 1, "timeout_ms": timeout_ms }).to_string()
}

#[test]
fn the_commands_list_the_offsets_of_groups_in_an_old_release() {
    let dev = Dev::spawn(&["--ready-file=-", "--as-version=2.1", "--topic=orders"]);
    let broker = ["--broker", &dev.ready("bootstrap")];
    let run =
        |words: &str, input| run_command(&Vec::from_iter(words.split(' ').chain(broker)), input);
    run("produce orders", "a\n");
    run("consume orders --group billing", "");
    assert!(run("group describe billing", "").contains("orders"));
}

#[test]
fn the_ready_file_exists_while_the_broker_does() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("ready.json");
    std::fs::write(&path, "stale").unwrap();
    let dev = Dev::spawn(&["--ready-file", path.to_str().unwrap()]);
    let ready: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    assert_eq!(probe(ready["bootstrap"].as_str().unwrap()), Some(0));
    dev.signal(Signal::TERM);
    assert_eq!(dev.wait(), Some(0));
    assert!(is_empty(&directory));
}

#[test]
fn every_exit_has_the_documented_code_and_leaves_no_data() {
    let cases: [(&[&str], i32, &str); 9] = [
        (&["--set", "highwater.log.level=debug", "--", "true"], 0, ""),
        (&["--", "sh", "-c", "exit 7"], 7, ""),
        (&["--", "sh", "-c", "kill -KILL $$"], 137, ""),
        (&["--", "no-such-command"], 127, "cannot run \"no-such-command\""),
        (&["--", "/dev/null"], 126, "cannot run \"/dev/null\""),
        (&["--set", "num.partition=1"], 2, "did you mean num.partitions?"),
        (&["--topic", "a b"], 2, "cannot create topic \"a b\""),
        (&["--topic", "orders:0"], 2, "a positive partition count"),
        (&["--ready-file", "no-such-directory/ready"], 1, "cannot write the ready file"),
    ];
    for (arguments, code, message) in cases {
        let temporary = TempDir::new().unwrap();
        let output = dev_command(&temporary, arguments).output().unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(code), &b""[..]), "{errors}");
        assert!(errors.contains(message) && is_empty(&temporary), "{arguments:?}: {errors}");
    }
}

#[test]
fn the_command_gets_the_address_and_the_signals() {
    let mut dev = Dev::spawn(&["--", "sh", "-c", "echo $KAFKA_BOOTSTRAP_SERVERS; exec cat"]);
    assert_eq!(probe(dev.first_line.trim()), Some(0));
    let _stdin = dev.child.stdin.take();
    dev.signal(Signal::TERM);
    assert_eq!(dev.wait(), Some(128 + 15));
}

#[test]
fn the_controls_crash_and_restart_the_broker_and_advance_its_clock() {
    let dev = Dev::start();
    let address = dev.ready("bootstrap");
    let consume = || run_command(&["consume", "orders", "--broker", &address], "");
    run_command(&["produce", "orders", "--broker", &address], "kept\n");
    for end in ["POST /crash", "POST /stop"] {
        assert_eq!(dev.control(end, ""), (200, json!({"running": false, "clock_offset_ms": 0})));
        assert_eq!(probe(&address), None);
        assert_eq!(dev.control("POST /restart", "").1["running"], true);
        assert_eq!(consume(), "kept\n");
    }
    let eight_days = 8 * 24 * 3_600_000;
    let (_, status) = dev.control("POST /clock/advance", &json!({"ms": eight_days}).to_string());
    assert_eq!(status["clock_offset_ms"], eight_days);
    assert_eq!(consume(), "");
}

#[test]
fn the_controls_of_a_cluster_move_leaders_and_name_the_cause_of_a_refusal() {
    let dev =
        Dev::spawn(&["--ready-file=-", "--exit-on-stdin-close", "--brokers=3", "--topic=orders"]);
    let bootstrap = dev.ready("bootstrap");
    let addresses = Vec::from_iter(bootstrap.split(','));
    let to_broker = |id: i32| json!({"topic": "orders", "partition": 0, "broker": id});
    assert_eq!(dev.control("POST /leaders", &to_broker(2).to_string()), (200, to_broker(2)));
    run_command(&["produce", "orders", "--broker", &bootstrap], "kept\n");
    dev.control("POST /brokers/2/crash", "");
    let (_, status) = dev.control("POST /brokers/1/isolate", "");
    assert_eq!(status["brokers"], json!({"1": "isolated", "2": "stopped", "3": "running"}));
    assert_eq!(dev.control("GET /leaders/orders/0", ""), (200, to_broker(3)));
    assert_eq!(run_command(&["consume", "orders", "--broker", addresses[2]], ""), "kept\n");
    for (request, body, status, cause) in [
        ("POST /brokers/4/stop", json!({}), 404, "no broker with id 4"),
        ("POST /brokers/two/stop", json!({}), 400, "two"),
        ("GET /brokers/2/stop", json!({}), 405, "method"),
        ("POST /brokers/2/heal", json!({}), 409, "broker 2 is stopped"),
        ("POST /leaders", to_broker(1), 409, "broker 1 is stopped or isolated"),
        ("POST /leaders", json!({"topic": "orders", "broker": 3}), 400, "\"partition\" is missing"),
        ("GET /leaders/orders/1", json!({}), 404, "no partition 1"),
        ("POST /compact", json!({"topic": "missing"}), 404, "no topic"),
        ("POST /faults", json!({"count": true, "broker": 9}), 400, "no broker with id 9"),
        (
            "POST /wait/stable",
            json!({"group": "g", "members": 1, "timeout_ms": 0}),
            408,
            "no group",
        ),
    ] {
        let (found, response) = dev.control(request, &body.to_string());
        assert!(
            found == status && response["error"].as_str().unwrap().contains(cause),
            "{response}"
        );
    }
    dev.control("POST /restart", "");
    assert_eq!(Vec::from_iter(addresses.into_iter().map(probe)), [Some(0); 3]);
    assert_eq!(dev.wait(), Some(0));
}

#[test]
fn brokers_keep_the_addresses_that_separate_containers_would_advertise() {
    let mut ports = ReservedPorts::default();
    let [first, second, shared] = [(); 3].map(|()| ports.choose().unwrap());
    let advertise = |own| format!("--advertise=OUTSIDE://{own},INSIDE://{shared}");
    let (one, two) = (advertise(first), advertise(second));
    let dev = Dev::spawn(&["--ready-file=-", "--exit-on-stdin-close", "--topic=t", &one, &two]);
    assert_eq!(dev.ready("bootstrap"), format!("{first},{second}"));
    dev.control("POST /leaders", r#"{"topic": "t", "partition": 0, "broker": 2}"#);
    run_command(&["produce", "t", "--broker", &shared.to_string()], "kept\n");
    dev.control("POST /brokers/1/crash", "");
    assert_eq!(run_command(&["consume", "t", "--broker", &second.to_string()], ""), "kept\n");
}

#[test]
fn advertised_listeners_that_cannot_share_a_host_are_refused() {
    for (second, cause) in [
        ("--advertise=OUTSIDE://two:9092", "INSIDE and OUTSIDE both have the port 9092"),
        ("--advertise=two:9093", "Unable to parse two:9093"),
        ("--set=listeners=INSIDE://:9092", "advertised listeners of its own"),
        ("--brokers=2", "cannot be used with"),
    ] {
        let arguments = ["--advertise=INSIDE://one:9092", second, "--", "true"];
        let output = dev_command(&TempDir::new().unwrap(), &arguments).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(cause), "{error}");
    }
}

#[test]
fn the_controls_add_count_and_remove_faults() {
    let dev = Dev::start();
    let address = dev.ready("bootstrap");
    dev.control(
        "POST /faults",
        r#"{"error": "INVALID_REQUEST", "api": "ApiVersions", "times": 2}"#,
    );
    dev.control("POST /faults", r#"{"disconnect": true, "times": "always"}"#);
    assert_eq!([(); 3].map(|()| probe(&address)), [Some(42), Some(42), None]);
    let (_, faults) = dev.control("GET /faults", "");
    assert_eq!((&faults[0]["fired"], &faults[1]["fired"]), (&json!(2), &json!(1)));
    assert_eq!(dev.control("DELETE /faults/2", "").0, 200);
    assert_eq!((dev.control("GET /faults/2", "").0, probe(&address)), (404, Some(0)));
    dev.control("DELETE /faults", "");
    assert_eq!(dev.control("GET /faults", ""), (200, json!([])));
}

#[test]
fn a_fault_takes_the_error_names_of_librdkafka() {
    let dev = Dev::start();
    for name in ["NOT_LEADER_FOR_PARTITION", "RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION"] {
        let (_, fault) = dev.control("POST /faults", &json!({ "error": name }).to_string());
        assert_eq!(fault["error"], "NOT_LEADER_OR_FOLLOWER");
    }
}

#[test]
fn records_pass_as_text_or_base64_into_a_topic_with_configs() {
    let dev = Dev::spawn(&["--ready-file=-", "--topic=t:2:cleanup.policy=compact,delete"]);
    let text = json!({"topic": "t", "records": [{"key": "k", "value": "ä", "partition": 1}]});
    assert_eq!(
        dev.control("POST /records", &text.to_string()).1,
        json!([{"partition": 1, "offset": 0}])
    );
    assert_eq!(dev.control("POST /wait/records", r#"{"topic": "t"}"#).1[0]["value"], "ä");
    let record = json!({"key": "aw==", "value": "/w==", "partition": 1});
    let binary = json!({"topic": "t", "encoding": "base64", "records": [record]});
    dev.control("POST /records", &binary.to_string());
    assert_eq!(dev.control("POST /compact", r#"{"topic": "t"}"#).0, 200);
    assert_eq!(dev.control("POST /wait/records", r#"{"topic": "t"}"#).0, 409);
    let (_, records) = dev.control("POST /wait/records", r#"{"topic": "t", "encoding": "base64"}"#);
    assert_eq!((&records[0]["value"], &records[1]), (&json!("/w=="), &Value::Null));
}

#[test]
fn a_failed_run_prints_the_report_and_a_strict_one_fails_if_it_skips_records() {
    let write = r#"echo a | "$0" produce t"#;
    let read = format!(r#"{write} && "$0" consume t --group g"#);
    let skip = format!(r#"{write} && "$0" group reset-offsets g --topic t --to-latest --execute"#);
    let fail = format!("{read}; exit 3");
    for (option, script, code, expected) in [
        ("--strict", &read, 0, ""),
        ("--brokers=1", &skip, 0, ""),
        ("--strict", &skip, 1, "1 committed without being delivered"),
        ("--chaos=5", &fail, 3, "chaos with the seed 5"),
    ] {
        let arguments = ["--topic=t", option, "--", "sh", "-c", script, binary()];
        let output = dev_command(&TempDir::new().unwrap(), &arguments).output().unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{script}: {errors}");
        assert!(errors.contains(expected) && errors.contains("report") == (code != 0), "{errors}");
    }
}

#[test]
fn invalid_control_requests_get_an_explanation() {
    let dev = Dev::start();
    for (request, body, expected) in [
        ("POST /faults", "[", "not a JSON object"),
        ("POST /faults", r#"{"eror": 6}"#, "unknown field \"eror\""),
        ("POST /faults", r#"{"error": "BROKEN"}"#, "a Kafka error code"),
        ("POST /faults", r#"{"error": 6, "delay_ms": 1}"#, "exactly one of"),
        ("POST /faults", r#"{"error": 6, "api": "Publish"}"#, "unknown API"),
        ("POST /faults", r#"{"error": 27, "api": "JoinGroup", "topic": "t"}"#, "can never fire"),
        (
            "POST /records",
            r#"{"topic": "orders", "records": ["a"]}"#,
            "a record is not a JSON object",
        ),
        ("POST /records", r#"{"topic": "orders", "records": [{"value": 1}]}"#, "expected a string"),
        ("GET /requests?api=produce", "", "unknown API"),
        ("GET /requests?client=a", "", "unknown field \"client\""),
        ("POST /clock/advance", r#"{"ms": -1}"#, "0 or more"),
        ("POST /clock/advance", r#"{"ms": 1000000000000000}"#, "1,000 years"),
        ("POST /crash", r#"{"broker": 2}"#, "/brokers/ID/"),
        ("POST /crash", "broker=2", "/brokers/ID/"),
        ("POST /crash?broker=2", "", "/brokers/ID/"),
        ("POST /brokers/1/crash", r#"{"broker": 2}"#, "takes no body"),
        ("DELETE /faults?id=2", "", "/faults/ID"),
        ("DELETE /faults", r#"{"id": 2}"#, "/faults/ID"),
    ] {
        let (status, response) = dev.control(request, body);
        assert!(
            status == 400 && response["error"].as_str().unwrap().contains(expected),
            "{response}"
        );
    }
    assert_eq!(dev.control("GET /status", "").1["running"], true);
    assert_eq!(dev.control("DELETE /faults", "{ }\n").0, 200);
    assert_eq!(dev.control("POST /crash", &" ".repeat((16 << 20) + 1)).0, 413);
    let field = "\"(error|delay_ms|disconnect|count|hold|broker|api|topic|partition|after|times|ms)\": \
                 (true|null|-?[0-9]{1,21}|\"\\PC{0,9}\")";
    let bodies =
        prop::collection::vec(field, 0..4).prop_map(|fields| format!("{{{}}}", fields.join(",")));
    let checked = TestRunner::deterministic().run(&bodies, |body| {
        for request in ["POST /faults", "POST /clock/advance"] {
            prop_assert!([200, 400].contains(&dev.control(request, &body).0));
        }
        Ok(())
    });
    checked.unwrap();
}

#[test]
fn the_controls_refuse_what_a_web_page_can_send() {
    let dev = Dev::start();
    for headers in [
        "host: localhost\r\norigin: https://page.example",
        "host: localhost\r\nsec-fetch-site: cross-site",
        "host: rebound.example",
    ] {
        assert_eq!(http(&dev.control_address(), "POST /stop", headers, "").0, 403, "{headers}");
    }
    assert_eq!(dev.control("GET /status", "").1["running"], true);
}

#[test]
fn an_ordinary_start_has_no_controls() {
    let directory = TempDir::new().unwrap();
    let broker = Process::start(directory.path(), &[("HIGHWATER_HTTP_LISTEN", "127.0.0.1:0")]);
    let address = broker.first_line().split_once("http on ").unwrap().1.split(',').next().unwrap();
    for request in ["GET /status", "POST /crash", "POST /clock/advance", "POST /faults"] {
        assert_eq!(http(address, request, "host: localhost", "{}").0, 404, "{request}");
    }
    let mut with_flag = command_of(binary());
    with_flag.args(["--listen", "127.0.0.1:0", "--control", "127.0.0.1:0"]);
    assert_eq!(with_flag.output().unwrap().status.code(), Some(2));
}
