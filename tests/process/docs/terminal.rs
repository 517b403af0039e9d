//! Runs the steps of one page in a temporary directory, with at most two brokers at a time.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;
use std::{env, fs, iter};

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use tempfile::TempDir;

use super::page::{Example, Step};
use super::pattern;
use crate::support::golden;
use crate::support::process::{binary, command_of};

/// The addresses that examples use. No test binds or connects to them.
const DOCUMENTED_ADDRESS: &str = "127.0.0.1:9092";
const DOCUMENTED_SECOND_ADDRESS: &str = "127.0.0.1:9192";
const DOCUMENTED_HTTP_ADDRESS: &str = "127.0.0.1:9644";
const DOCUMENTED_GATEWAY_ADDRESS: &str = "127.0.0.1:8082";
/// Selects a free port when it is bound, and fails when it is connected to.
const FREE_PORT: &str = "127.0.0.1:0";

/// `cargo test` does not require these, so their examples are skipped if they are not installed.
const OPTIONAL_TOOLS: [&str; 4] = ["kcat", "curl", "grpcurl", "jq"];
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Terminal {
    broker: Option<Broker>,
    /// The other side of a mirror.
    second_broker: Option<Broker>,
    directory: TempDir,
}

/// A broker process, which is killed when dropped.
struct Broker {
    process: Child,
    /// Stays open so that the broker can keep logging.
    stdout: BufReader<ChildStdout>,
    address: String,
    http_address: Option<String>,
    gateway_address: Option<String>,
}

impl Terminal {
    pub(super) fn new() -> Self {
        Self { broker: None, second_broker: None, directory: TempDir::new().unwrap() }
    }

    pub(super) fn run(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Command(example) => self.run_example(example),
            Step::Properties(text) => {
                fs::write(self.directory.path().join("server.properties"), text).unwrap();
                let check = "highwater config check --config server.properties";
                self.run_example(&Example::ignoring_output(check))
            }
            Step::StopBroker => self.broker.take().map_or(Ok(()), Broker::stop),
            Step::OpenTransaction => self.open_transaction().map_err(|error| error.to_string()),
            Step::CopyKafkaDirectory => {
                let data = golden::unpack("clean-4.4", "data.tar.gz");
                fs::rename(data.path(), self.directory.path().join("kafka")).unwrap();
                let properties = "node.id=1\nlog.dirs=kafka\nsuper.users=User:ANONYMOUS\n\
                    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
                self.run(&Step::Properties(properties.to_owned()))
            }
        }
    }

    fn run_example(&mut self, example: &Example) -> Result<(), String> {
        let Example { command, output: expected, exit_code } = example;
        let (program, arguments) = command.split_once(' ').unwrap_or((command, ""));
        let is_missing = |word: &&str| OPTIONAL_TOOLS.contains(word) && !is_installed(word);
        if let Some(tool) = command.split([' ', '\'']).find(is_missing) {
            println!("skipping `{command}`: {tool} is not installed");
            return Ok(());
        }
        let has_subcommand = arguments.starts_with(|first: char| first.is_ascii_alphabetic());
        let output = if program == "highwater" && !has_subcommand {
            self.start_broker(arguments)?
        } else {
            self.run_command(command, *exit_code)?
        };
        let addresses = self.addresses().into_iter();
        let output = addresses.fold(output, |text, (shown, actual)| text.replace(actual, shown));
        match expected {
            Some(expected) if !pattern::matches(expected, &output) => {
                Err(format!("`{command}` printed\n{output}\ninstead of\n{expected}"))
            }
            _ => Ok(()),
        }
    }

    /// Returns standard output and standard error, interleaved as on a terminal.
    fn run_command(&self, command: &str, exit_code: i32) -> Result<String, String> {
        let script = self.substitute_addresses(command)?;
        let seconds = TIMEOUT.as_secs().to_string();
        let mut shell = self.command("timeout");
        shell.args([&seconds, "bash", "-o", "pipefail", "-c", &format!("exec 2>&1; {script}")]);
        let result = shell.env("HIGHWATER_BROKER", self.address()).output().unwrap();
        let output = String::from_utf8_lossy(&result.stdout).into_owned();
        if result.status.code() != Some(exit_code) {
            return Err(format!("`{command}` ended with {}:\n{output}", result.status));
        }
        Ok(output)
    }

    /// Replaces a running broker, and returns the line with which the new one reports readiness.
    fn start_broker(&mut self, arguments: &str) -> Result<String, String> {
        let of_second = arguments.strip_prefix(&format!("--listen {DOCUMENTED_SECOND_ADDRESS}"));
        let replaced =
            if of_second.is_some() { self.second_broker.take() } else { self.broker.take() };
        replaced.map_or(Ok(()), Broker::stop)?;
        let (broker, ready) = self.spawn_broker(of_second.unwrap_or(arguments))?;
        let slot = if of_second.is_some() { &mut self.second_broker } else { &mut self.broker };
        *slot = Some(broker);
        Ok(ready)
    }

    fn spawn_broker(&self, arguments: &str) -> Result<(Broker, String), String> {
        let listener = self.listener(arguments)?;
        let arguments = self.substitute_addresses(arguments)?;
        let script = format!("exec highwater --listen {listener} {arguments}");
        let mut process =
            self.command("bash").args(["-c", &script]).stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        let mut broker = Broker {
            process,
            stdout,
            address: String::new(),
            http_address: None,
            gateway_address: None,
        };

        let mut lines = (&mut broker.stdout).lines().map(Result::unwrap);
        let ready = lines.find(|line| line.starts_with("highwater "));
        let ready = ready.ok_or("the broker exited before it was ready")?;
        let field = |name| Some(ready.split_once(name)?.1.split(',').next()?.to_owned());
        broker.address = field("listening on ").ok_or(format!("no address in `{ready}`"))?;
        broker.http_address = field("http on ");
        broker.gateway_address = field("gateway on ");
        Ok((broker, ready))
    }

    /// Returns a listener on a free port, with the protocol that the broker's file gives it.
    fn listener(&self, arguments: &str) -> Result<String, String> {
        let mut listener = FREE_PORT.to_owned();
        if !arguments.contains("--config") {
            return Ok(listener);
        }
        let path = self.directory.path().join("server.properties");
        let properties = fs::read_to_string(path).unwrap_or_default();
        for line in properties.lines().filter(|line| line.contains("listen")) {
            match line.strip_prefix("listeners=").and_then(|value| value.split_once("://")) {
                Some((protocol, DOCUMENTED_ADDRESS)) => {
                    listener = format!("{protocol}://{FREE_PORT}");
                }
                _ => return Err(format!("an example cannot start a broker with `{line}`")),
            }
        }
        Ok(listener)
    }

    fn open_transaction(&self) -> rdkafka::error::KafkaResult<()> {
        let producer: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", self.address())
            .set("transactional.id", "shipping-3")
            .set("transaction.timeout.ms", "600000")
            .create()?;
        producer.init_transactions(TIMEOUT)?;
        producer.begin_transaction()?;
        let record = BaseRecord::<str, str>::to("orders").payload("uncommitted");
        producer.send(record).map_err(|(error, _)| error)?;
        producer.flush(TIMEOUT)
    }

    /// Returns a command that runs in the page's directory and finds the built `highwater` first.
    fn command(&self, program: &str) -> Command {
        let inherited = env::var_os("PATH").unwrap_or_default();
        let built = Path::new(binary()).parent().unwrap().to_owned();
        let path = env::join_paths(iter::once(built).chain(env::split_paths(&inherited))).unwrap();
        let mut command = command_of(program);
        command.current_dir(self.directory.path()).stdin(Stdio::null());
        command.env("PATH", path).env("HOME", self.directory.path()).env("no_proxy", "*");
        command.env_remove("XDG_CONFIG_HOME");
        command
    }

    fn substitute_addresses(&self, command: &str) -> Result<String, String> {
        let addresses = self.addresses().into_iter();
        let command =
            addresses.fold(command.to_owned(), |text, (shown, actual)| text.replace(shown, actual));
        if [":9092", ":9192", ":9644", ":8082"].iter().any(|port| command.contains(port)) {
            return Err(format!("`{command}` would use a default port; write it with 127.0.0.1"));
        }
        Ok(command)
    }

    fn address(&self) -> &str {
        self.broker.as_ref().map_or(FREE_PORT, |broker| &broker.address)
    }

    /// Each address of the examples, with the one that stands in for it.
    fn addresses(&self) -> [(&'static str, &str); 4] {
        let broker = self.broker.as_ref();
        let http = broker.and_then(|broker| broker.http_address.as_deref());
        let gateway = broker.and_then(|broker| broker.gateway_address.as_deref());
        let second = self.second_broker.as_ref().map(|broker| broker.address.as_str());
        [
            (DOCUMENTED_ADDRESS, self.address()),
            (DOCUMENTED_SECOND_ADDRESS, second.unwrap_or(FREE_PORT)),
            (DOCUMENTED_HTTP_ADDRESS, http.unwrap_or(FREE_PORT)),
            (DOCUMENTED_GATEWAY_ADDRESS, gateway.unwrap_or(FREE_PORT)),
        ]
    }
}

impl Broker {
    fn stop(mut self) -> Result<(), String> {
        let pid = i32::try_from(self.process.id()).unwrap();
        // SAFETY: the child has not been waited for, so its process id cannot have been reused.
        assert_eq!(unsafe { libc::kill(pid, libc::SIGTERM) }, 0);
        let status = self.process.wait().unwrap();
        if status.success() { Ok(()) } else { Err(format!("the broker ended with {status}")) }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(super) fn is_installed(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|directory| directory.join(program).is_file())
}
