//! Log lines keep their documented targets, whichever crate they come from, so the
//! filters and logger names of operators keep selecting them.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, Stdio};

use crate::in_repository;
use crate::stored_data::unpack;
use crate::support::process::{command, run_command};

const RECOVERY: &str = "highwater::log::recovery::recover_segment";
const GATEWAY: &str = "highwater::gateway::port::security";
const COORDINATOR: &str = "highwater::coordinator::runtime::load";

#[test]
fn every_layer_logs_under_its_released_target() {
    let targets = logged_targets(&[("RUST_LOG", "trace")], None);
    for target in [
        "highwater::app::blueprint",
        "highwater::audit",
        "highwater::broker::lifecycle::recovery",
        "highwater::cli::serve",
        "highwater::kafka::network::server",
        "highwater::security::tls::listeners",
        COORDINATOR,
        GATEWAY,
        RECOVERY,
    ] {
        assert!(targets.contains(target), "no {target} in {targets:#?}");
    }
    assert!(!targets.iter().any(|target| target.starts_with("highwater_")), "{targets:#?}");
}

#[test]
fn a_filter_selects_modules() {
    let filter = format!("off,{RECOVERY}=info,highwater::gateway=info");
    let targets = logged_targets(&[("RUST_LOG", &filter)], None);
    assert_eq!(Vec::from_iter(targets), [GATEWAY, RECOVERY]);
}

#[test]
fn a_logger_of_kafka_selects_its_counterpart() {
    let variables =
        [("KAFKA_LOG4J_ROOT_LOGLEVEL", "ERROR"), ("KAFKA_LOG4J_LOGGERS", "kafka.coordinator=INFO")];
    assert_eq!(Vec::from_iter(logged_targets(&variables, None)), [COORDINATOR]);
}

#[test]
fn a_logger_is_enabled_at_run_time() {
    let targets = logged_targets(&[("RUST_LOG", "off")], Some("highwater.kafka.network=DEBUG"));
    assert!(targets.contains("highwater::kafka::network::server"), "{targets:#?}");
    let is_selected = |target: &String| target.starts_with("highwater::kafka::network::");
    assert!(targets.iter().all(is_selected), "{targets:#?}");
}

/// Recovers a log with a torn write, sets `logger`, runs some commands and stops the broker.
fn logged_targets(variables: &[(&str, &str)], logger: Option<&str>) -> BTreeSet<String> {
    let data = unpack("18a26b4", "killed.tar.gz");
    let segment = data.path().join("compacted-0/00000000000000000000.log");
    let mut segment = OpenOptions::new().append(true).open(segment).expect("a segment");
    segment.write_all(b"torn").expect("it is writable");

    let mut broker = Broker::start(data.path(), variables);
    let mut output = BufReader::new(broker.0.stdout.take().expect("it is piped"));
    let mut log = String::new();
    while !log.contains("listening on ") {
        assert_ne!(output.read_line(&mut log).expect("text"), 0, "{log}");
    }
    let (_, rest) = log.split_once("listening on ").expect("the startup line");
    run_commands(rest.split([',', ' ']).next().expect("at least one part"), logger);
    broker.terminate();
    output.read_to_string(&mut log).expect("text");
    // A line has the time, the level and the target.
    let targets = log.lines().filter_map(|line| line.split_whitespace().nth(2)?.strip_suffix(':'));
    targets.map(str::to_owned).collect()
}

fn run_commands(address: &str, logger: Option<&str>) {
    let run = |line: &str| {
        run_command(&Vec::from_iter(line.split(' ').chain(["--broker", address])), "");
    };
    if let Some(logger) = logger {
        run(&format!("config set --loggers --node 1 {logger}"));
    }
    run("consume compacted");
    run("group list");
    run("acl create --principal User:alice --operation read --topic plain");
}

/// Unlike `Process`, it may log before its startup line. It is killed when dropped.
struct Broker(Child);

impl Broker {
    fn start(data: &Path, variables: &[(&str, &str)]) -> Self {
        let mut command = command();
        command.args(["--gateway", "127.0.0.1:0", "--data-dir"]).arg(data);
        for setting in [
            "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            // The broker logs that it ignores this one.
            "log.initial.task.delay.ms=0",
        ] {
            command.args(["--set", setting]);
        }
        let keystore = in_repository("tests/golden/tls/openssl-plain.p12");
        command.env("KAFKA_SSL_KEYSTORE_LOCATION", keystore).envs(variables.iter().copied());
        Self(command.stdout(Stdio::piped()).spawn().expect("the binary starts"))
    }

    fn terminate(&self) {
        // SAFETY: signals a child that has not been reaped yet.
        assert_eq!(unsafe { libc::kill(self.0.id().cast_signed(), libc::SIGTERM) }, 0);
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // This fails harmlessly if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
