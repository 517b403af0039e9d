//! The binary under the names of Kafka's tools.

mod behavior;
mod replay;

use std::io::{Seek, Write};
use std::process::{Command, Output, Stdio};

use tempfile::TempDir;

use crate::harness::free_address;
use crate::support::process::Process;

const TOOLS: &[&str] = &[
    "kafka-broker-api-versions",
    "kafka-configs",
    "kafka-console-consumer",
    "kafka-console-producer",
    "kafka-consumer-groups",
    "kafka-storage",
    "kafka-topics",
];

/// Those that only the golden files have steps for.
const FURTHER_TOOLS: &[&str] = &[
    "kafka-acls",
    "kafka-cluster",
    "kafka-get-offsets",
    "kafka-metadata-quorum",
    "kafka-producer-perf-test",
];

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/kafka-tools");

/// A working directory with links to the binary, and an address for a broker.
struct Installation {
    directory: TempDir,
    address: String,
}

/// What a tool did.
#[derive(Debug, Default, PartialEq, Eq)]
struct Printed {
    code: i32,
    stdout: String,
    stderr: String,
}

impl Installation {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let tools = TOOLS.iter().chain(FURTHER_TOOLS);
        for name in tools.flat_map(|tool| [(*tool).to_owned(), format!("{tool}.sh")]) {
            let link = directory.path().join(name);
            std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_highwater"), link).unwrap();
        }
        Self { directory, address: free_address() }
    }

    /// Starts a broker with the settings under which Kafka's output was recorded. The tools wait
    /// for it.
    fn start_broker(&self) -> Process {
        self.start_broker_with(&[])
    }

    fn start_broker_with(&self, more: &[&str]) -> Process {
        let settings = [
            "node.id=0",
            "log.segment.delete.delay.ms=1000",
            "num.partitions=4",
            "group.initial.rebalance.delay.ms=0",
            "offsets.topic.num.partitions=1",
        ];
        let data = self.directory.path().join("broker");
        let settings = Vec::from_iter(settings.iter().chain(more).map(ToString::to_string));
        Process::launch(&data, &self.address, &settings)
    }

    /// A command line as in `steps.txt`: single quotes group words.
    fn command(&self, line: &str) -> Command {
        let mut is_quoted = false;
        let words = line.split(|character| {
            is_quoted ^= character == '\'';
            character == ' ' && !is_quoted
        });
        let mut words = words.map(|word| {
            let word = word.replace('\'', "").replace("BROKER", &self.address);
            word.replace("FILES", GOLDEN)
        });
        let mut command = Command::new(self.directory.path().join(words.next().unwrap()));
        command.args(words).current_dir(&self.directory).env_clear();
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run(&self, line: &str) -> Printed {
        self.run_with_input(line, "")
    }

    fn run_with_input(&self, line: &str, input: &str) -> Printed {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(input.as_bytes()).unwrap();
        file.rewind().unwrap();
        self.command(line).stdin(file).output().unwrap().into()
    }

    /// Returns the standard output of a command that must succeed.
    fn succeed(&self, line: &str) -> String {
        let printed = self.run(line);
        assert_eq!(printed.code, 0, "{line}: {printed:?}");
        printed.stdout
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).unwrap();
    }
}

impl From<Output> for Printed {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code().expect("the tool exits by itself"),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }
}
