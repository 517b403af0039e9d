//! The client commands as processes. This file tests `produce` and `consume` with input in various
//! encodings and line endings.

mod admin;
mod cluster;
mod group_consumer;
mod input;
mod mirror;
mod selection;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};

use crate::harness::free_address;
use crate::support::data_directories::DataDirectories;
use crate::support::process::Process;

const BINARY: &str = env!("CARGO_BIN_EXE_highwater");

/// A broker process against which commands are run.
struct Console {
    process: Process,
    _directory: DataDirectories,
}

struct CommandOutput {
    code: Option<i32>,
    out: String,
    error: String,
}

fn spawn(words: &str, address: &str) -> Child {
    let mut command = Command::new(BINARY);
    command.args(words.split(' ')).args(["--broker", address]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn run(words: &str, address: &str, input: &[u8]) -> CommandOutput {
    let mut child = spawn(words, address);
    // A failing command may exit without reading all of its input.
    let _ = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    CommandOutput {
        code: output.status.code(),
        out: text(&output.stdout),
        error: text(&output.stderr),
    }
}

/// The lines of a command's standard output, as it prints them.
fn lines(child: &mut Child) -> impl Iterator<Item = String> + use<> {
    BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap)
}

impl Console {
    fn start(variables: &[(&str, &str)]) -> Self {
        let directory = DataDirectories::one();
        Self { process: Process::start(directory.path(), variables), _directory: directory }
    }

    fn run(&self, words: &str, input: &[u8]) -> CommandOutput {
        run(words, &self.address(), input)
    }

    fn address(&self) -> String {
        self.process.address().to_string()
    }

    fn spawn(&self, words: &str) -> Child {
        spawn(words, &self.address())
    }

    #[track_caller]
    fn json(&self, words: &str) -> Value {
        self.succeed(&format!("{words} -o json"), b"").out.parse().unwrap()
    }

    #[track_caller]
    fn succeed(&self, words: &str, input: &[u8]) -> CommandOutput {
        let output = self.run(words, input);
        assert_eq!(output.code, Some(0), "{words}: {}", output.error);
        output
    }

    #[track_caller]
    fn fail(&self, words: &str, input: &[u8]) -> String {
        let output = self.run(words, input);
        assert_eq!(output.code, Some(1), "{words}: {}", output.out);
        output.error
    }

    /// Consumes a topic and returns two JSON fields of each record.
    fn records(&self, topic: &str, fields: [&str; 2]) -> Value {
        let out = self.succeed(&format!("consume {topic} --json"), b"").out;
        let records = out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        records.map(|record| json!(fields.map(|field| &record[field]))).collect()
    }
}

#[test]
fn encodings_and_line_endings_give_the_same_records() {
    let console = Console::start(&[]);
    let utf_16 = "\u{feff}k\ta\r\nl\tNULL\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    let inputs: [&[u8]; 4] = [
        b"k\ta\nl\tNULL\n\n",
        b"\xef\xbb\xbfk\ta\r\n \r\nl\tNULL",
        b"k\ta\rl\tNULL\r",
        &utf_16.collect::<Vec<u8>>(),
    ];
    for (topic, input) in inputs.iter().enumerate() {
        console.succeed(&format!(r"produce t{topic} -k \t --null NULL"), input);
        let records = console.records(&format!("t{topic}"), ["key", "value"]);
        assert_eq!(records, json!([["k", "a"], ["l", null]]), "{input:?}");
    }
}

#[test]
fn spacing_and_other_bytes_are_kept_with_a_warning_unless_a_flag_decides() {
    let console = Console::start(&[]);
    let warned = console.succeed("produce kept", b"a \n\ncaf\xe9\n").error;
    for part in ["line 1 has whitespace", "line 2 is empty", "line 3 is not UTF-8"] {
        assert!(warned.contains(part), "{warned}");
    }
    let records = console.records("kept", ["value", "valueBase64"]);
    assert_eq!(records, json!([["a ", null], ["", null], ["caf\u{fffd}", "Y2Fm6Q=="]]));
    console.succeed("produce trimmed -k : --trim --null NULL", b" k : NULL \n\n");
    assert_eq!(console.records("trimmed", ["key", "value"]), json!([["k", null]]));
    assert_eq!(console.succeed("produce raw --raw", b"\xff\xfe\r\n").out, "1 record to raw\n");
    assert_eq!(console.records("raw", ["topic", "valueBase64"]), json!([["raw", "//4N"]]));
}

#[test]
fn all_lines_before_a_refused_one_are_written_and_counted() {
    let console = Console::start(&[]);
    console.succeed("topic create t --partitions 3 --set max.message.bytes=1000", b"");
    let large = format!("c:{}", "x".repeat(1000));
    for (round, (line, cause)) in
        [("nokey", "line 3 has no ':'"), (&large, "max.message.bytes")].into_iter().enumerate()
    {
        let message = console.fail("produce t -k :", format!("a:1\nb:2\n{line}\nd:4\n").as_bytes());
        assert!(message.contains(cause), "{message}");
        assert!(message.contains("2 records to t, every line before line 3"), "{message}");
        assert_eq!(console.succeed("consume t", b"").out.lines().count(), 2 * (round + 1));
    }
}

#[test]
fn batches_keep_to_the_limit_of_the_topic() {
    let console = Console::start(&[("KAFKA_MESSAGE_MAX_BYTES", "4096")]);
    let lines: String = (0..3000).map(|number| format!("line {number}\n")).collect();
    assert_eq!(console.succeed("produce t", lines.as_bytes()).out, "3000 records to t\n");
    assert_eq!(console.succeed("consume t", b"").out, lines);
    console.succeed("produce unacknowledged --acks 0", lines.as_bytes());
    assert_eq!(console.succeed("consume unacknowledged --follow --max 3000", b"").out, lines);
}

#[test]
fn keyless_lines_go_round_robin_from_a_random_partition() {
    let console = Console::start(&[("KAFKA_NUM_PARTITIONS", "6")]);
    console.succeed("produce many", "x\n".repeat(12).as_bytes());
    let printed = console.succeed("consume many --print partition --separator =", b"").out;
    assert_eq!(printed, (0..6).map(|at| format!("{at}=x\n").repeat(2)).collect::<String>());
    // The chance that all records land in one partition is 1 in 6^13.
    (0..14).for_each(|_| drop(console.succeed("produce single", b"x\n")));
    let printed = console.succeed("consume single --print partition", b"").out;
    assert_ne!(printed.lines().next(), printed.lines().last());
}

#[test]
fn a_missing_topic_and_an_offset_out_of_range_are_named() {
    let console = Console::start(&[("KAFKA_AUTO_CREATE_TOPICS_ENABLE", "false")]);
    for words in ["produce typo", "produce typo --no-create", "consume typo"] {
        let message = console.fail(words, b"x\n");
        assert!(message.contains("topic typo: no such topic"), "{message}");
    }
    console.succeed("topic create t", b"");
    console.succeed("produce t", b"x\n");
    assert!(console.fail("consume t --from 2", b"").contains("t-0 ends at 1"));
    assert_eq!(console.succeed("consume t --from 1", b"").out, "");
}

#[test]
fn the_first_broker_of_a_list_that_responds_is_used() {
    let console = Console::start(&[]);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let list =
        format!("{}, PLAINTEXT://{}", silent.local_addr().unwrap(), console.process.address());
    assert_eq!(run("topic create t --timeout 1", &list, b"").out, "created t\n");
}

#[test]
fn consume_defaults_to_read_committed() {
    const TIMEOUT: Duration = Duration::from_secs(60);
    let console = Console::start(&[]);
    console.succeed("topic create t", b"");
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", console.process.address().to_string());
    let producer: BaseProducer = config.set("transactional.id", "a\nb\x1b[2J").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    for value in ["first", "aborted", "second", "open"] {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::<str, str>::to("t").payload(value)).unwrap();
        producer.flush(TIMEOUT).unwrap();
        match value {
            "aborted" => producer.abort_transaction(TIMEOUT).unwrap(),
            "open" => {}
            _ => producer.commit_transaction(TIMEOUT).unwrap(),
        }
    }
    let committed = console.succeed("consume t", b"");
    assert_eq!(committed.out, "first\nsecond\n");
    assert!(committed.error.contains("open transaction at offset 6"), "{}", committed.error);
    let all = console.succeed("consume t --isolation read_uncommitted", b"").out;
    assert_eq!(all, "first\naborted\nsecond\nopen\n");
    for words in ["txn list", "txn describe a\nb\x1b[2J"] {
        assert!(console.succeed(words, b"").out.contains(r"a\nb\u{1b}[2J"), "{words}");
    }
}

#[test]
fn produce_reconnects_if_the_broker_closed_its_idle_connection() {
    let directory = DataDirectories::one();
    let address = free_address();
    let mut broker = Process::start_on(directory.path(), &address);
    run("topic create t", &address, b"");
    let mut producer = spawn("produce t", &address);
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"before\n").unwrap();
    assert_eq!(run("consume t --follow --max 1", &address, b"").out, "before\n");
    // A clean shutdown sends the producer its response first.
    broker.signal(libc::SIGTERM);
    assert_eq!(broker.wait(), Some(0));
    let _broker = Process::start_on(directory.path(), &address);
    input.write_all(b"after\n").unwrap();
    drop(input);
    assert!(producer.wait().unwrap().success());
    assert_eq!(run("consume t", &address, b"").out, "before\nafter\n");
}

#[test]
fn a_silent_bootstrap_address_is_passed_over_and_an_empty_host_is_this_one() {
    let directory = DataDirectories::one();
    let address = free_address();
    let _broker = Process::start_on(directory.path(), &address);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let (_, port) = address.rsplit_once(':').unwrap();
    let addresses = format!("{},:{port}", silent.local_addr().unwrap());
    let output = run("topic create t --timeout 3600", &addresses, b"");
    assert_eq!(output.code, Some(0), "{}", output.error);
}

#[test]
fn follow_resumes_after_a_broker_restart() {
    let directory = DataDirectories::one();
    let address = free_address();
    let broker = Process::start_on(directory.path(), &address);
    run("produce t", &address, b"before\n");
    let mut consumer = spawn("consume t --follow --max 2", &address);
    let mut lines = lines(&mut consumer);
    assert_eq!(lines.next().as_deref(), Some("before"));
    drop(broker);
    let mut notes = BufReader::new(consumer.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.next().unwrap().ends_with("reconnecting"));
    let _broker = Process::start_on(directory.path(), &address);
    run("produce t", &address, b"after\n");
    assert_eq!(lines.collect::<Vec<_>>(), ["after"]);
    assert!(consumer.wait().unwrap().success());
}
