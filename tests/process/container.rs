//! The binary under the names that the container image gives it, and the image's start scripts.
//! `compat/run image` tests the image itself.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use regex::Regex;
use tempfile::TempDir;

use crate::support::process::{BINARY, command_of, run_command};

/// What the Kafka modules of Testcontainers wait for.
const READY_PATTERNS: [&str; 3] = [
    ".*Transitioning from RECOVERY to RUNNING.*",
    ".*Kafka Server started.*",
    r".*\[KafkaServer id=\d+\] started.*",
];

/// The image's programs and scripts in a temporary directory.
struct Image(TempDir);

/// A broker that has printed its ready lines; killed when dropped.
struct Container {
    child: Child,
    output: String,
}

impl Image {
    fn new() -> Self {
        let image = Self(tempfile::tempdir().unwrap());
        let tools = ["kafka-server-start", "kafka-storage", "cub"];
        for name in ["highwater-entrypoint", "highwater-health"].into_iter().chain(tools) {
            symlink(BINARY, image.path(name)).unwrap();
        }
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("docker/scripts");
        for name in ["run", "launch", "configure"] {
            symlink(scripts.join(name), image.path(name)).unwrap();
        }
        symlink(scripts.join("configure"), image.path("ensure")).unwrap();
        image
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, program: &str) -> Command {
        let path = format!("{}:{}", self.0.path().display(), std::env::var("PATH").unwrap());
        let mut command = command_of(program);
        command.current_dir(self.0.path()).env("PATH", path);
        command.env("HIGHWATER_DEFAULT_LISTENERS", "PLAINTEXT://127.0.0.1:0");
        command.env("HIGHWATER_DEFAULT_LOG_DIRS", self.path("data"));
        command.env("HIGHWATER_ADDRESS_FILE", self.path("address"));
        command
    }

    fn address(&self) -> String {
        fs::read_to_string(self.path("address")).unwrap()
    }
}

impl Container {
    fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut out = BufReader::new(child.stdout.as_mut().unwrap());
        let mut output = String::new();
        while !output.contains("] started") {
            assert_ne!(out.read_line(&mut output).unwrap(), 0, "the broker exited: {output}");
        }
        Self { child, output }
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn failure(command: &mut Command) -> (Option<i32>, String) {
    let Output { status, stderr, .. } = command.output().unwrap();
    (status.code(), String::from_utf8(stderr).unwrap())
}

#[test]
fn ready_lines_follow_the_topics_at_any_log_level_and_on_every_start() {
    let image = Image::new();
    let both_topics = Regex::new(r"(?m)^a +3\b.*\nb +1\b").unwrap();
    for _ in 0..2 {
        let mut run = image.command("./run");
        run.env("KAFKA_LOG4J_ROOT_LOGLEVEL", "OFF")
            .env("KAFKA_CREATE_TOPICS", "a:3:2,b:1:1:compact");
        let container = Container::start(&mut run);
        for pattern in READY_PATTERNS {
            assert!(Regex::new(pattern).unwrap().is_match(&container.output), "{pattern}");
        }
        let listed = run_command(&["topic", "list", "--broker", &image.address()], "");
        assert!(both_topics.is_match(&listed), "{listed}");
    }
}

#[test]
fn probes_succeed_only_while_the_broker_runs() {
    let image = Image::new();
    fs::write(image.path("server.properties"), "node.id=7").unwrap();
    let listeners = format!("listeners=PLAINTEXT://{}", crate::harness::free_address());
    let arguments = ["server.properties", "--override", &listeners];
    let container = Container::start(image.command("kafka-server-start").args(arguments));
    assert!(container.output.contains("[KafkaServer id=7]"), "{}", container.output);
    assert!(listeners.ends_with(&image.address()));

    let ready = |brokers| {
        failure(image.command("cub").args(["kafka-ready", "-b", &image.address(), brokers, "0"]))
    };
    assert_eq!(failure(&mut image.command("highwater-health")), (Some(0), String::new()));
    assert_eq!(ready("1").0, Some(0));
    assert!(ready("3").1.contains("expected 3 brokers but found 1"));
    for words in ["zk-ready zk:2181 0", "kafka-ready -z zk:2181 1 0"] {
        assert_eq!(failure(image.command("cub").args(words.split(' '))).0, Some(0), "{words}");
    }
    drop(container);
    assert_eq!(failure(&mut image.command("highwater-health")).0, Some(1));
    assert_eq!(ready("1").0, Some(1));
}

#[test]
fn a_daemon_outlives_its_start_script_and_keeps_its_output() {
    let image = Image::new();
    fs::write(image.path("server.properties"), "").unwrap();
    let address = crate::harness::free_address();
    let listeners = format!("listeners=PLAINTEXT://{address}");
    let mut start = image.command("kafka-server-start");
    start.args(["-daemon", "server.properties", "--override", &listeners]);
    let log = fs::File::options().create(true).append(true).open(image.path("log")).unwrap();
    start.env("KAFKA_JMX_PORT", "1").stdout(log.try_clone().unwrap()).stderr(log);
    assert!(start.status().unwrap().success());
    let read_log = || fs::read_to_string(image.path("log")).unwrap();
    let id = Regex::new(r"as process (\d+)").unwrap().captures(&read_log()).unwrap()[1].parse();
    let ready = failure(image.command("cub").args(["kafka-ready", "-b", &address, "1", "60"]));
    // SAFETY: the call takes no pointer.
    unsafe { libc::kill(id.unwrap(), libc::SIGKILL) };
    assert_eq!(ready.0, Some(0), "{ready:?}");
    let log = read_log();
    assert!(log.contains("KAFKA_JMX_PORT has no effect"), "{log}");
}

#[test]
fn the_entry_point_runs_subcommands_and_other_programs() {
    let image = Image::new();
    let run = |words: &[&str]| failure(image.command("highwater-entrypoint").args(words));
    assert_eq!(run(&["sh", "-c", "exit 7"]).0, Some(7));
    assert_eq!(run(&["config", "explain", "num.partitions"]).0, Some(0));
    let (code, error) = run(&["no-such-program"]);
    assert!(code == Some(2) && error.contains("no-such-program"), "{error}");
}

#[test]
fn unmet_requests_fail_the_start() {
    let image = Image::new();
    for (variable, text, expected) in [
        ("ALLOW_PLAINTEXT_LISTENER", "no", "forbids plaintext"),
        ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:SASL_PLAINTEXT", "[GSSAPI]"),
        ("KAFKA_CREATE_TOPICS", "a:many", "a:many"),
        ("KAFKA_CREATE_TOPICS", "a/b:1:1", "failed to create a/b"),
    ] {
        let (code, error) = failure(image.command("./run").env(variable, text));
        assert!(code != Some(0) && error.contains(expected), "{error}");
        assert!(failure(&mut image.command("highwater-health")).1.contains("is starting"));
    }
}

#[test]
fn one_of_several_brokers_is_refused_and_a_single_one_is_not() {
    const ZOOKEEPER: (&str, &str) = ("KAFKA_ZOOKEEPER_CONNECT", "127.0.0.1:1");
    let image = Image::new();
    for variables in [
        [ZOOKEEPER, ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "3")],
        [ZOOKEEPER, ("KAFKA_CFG_MIN_INSYNC_REPLICAS", "2")],
        [("KAFKA_PROCESS_ROLES", "broker"), ("KAFKA_CONTROLLER_QUORUM_VOTERS", "9@localhost:1")],
    ] {
        let (code, error) = failure(image.command("./run").envs(variables));
        assert!(code == Some(2) && error.contains("`dev`, with an --advertise"), "{error}");
    }
    for variable in [ZOOKEEPER, ("KAFKA_DEFAULT_REPLICATION_FACTOR", "3")] {
        let _container = Container::start(image.command("./run").envs([variable]));
        run_command(&["produce", variable.0, "--broker", &image.address()], "created\n");
    }
}

#[test]
fn the_users_of_each_image_can_log_in() {
    const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    const PLAIN: (&str, &str) = ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN");
    let continued = format!("{MODULE} \\ user_app=\"se\\\\cret\";");
    let lists = [("KAFKA_CLIENT_USERS", "other,app"), ("KAFKA_CLIENT_PASSWORDS", "x,se\\cret")];
    let format = "kafka-storage format -t AAAAAAAAAAAAAAAAAAAAAg -c empty \
                  --add-scram 'SCRAM-SHA-512=[name=app,password=se\\cret]'";
    let scram = ("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512");
    let listening = Regex::new(r"127\.0\.0\.1:\d+").unwrap();
    for (variables, appended, mechanism) in [
        (lists, "", "PLAIN"),
        (lists, "", "SCRAM-SHA-256"),
        ([PLAIN, ("KAFKA_LISTENER_NAME_MY-APP_PLAIN_SASL_JAAS_CONFIG", &continued)], "", "PLAIN"),
        ([PLAIN, ("EXTRA_ARGS", "-Xss1m -Djava.security.auth.login.config=jaas")], "", "PLAIN"),
        ([scram, ("CLUSTER_ID", "AAECAwQFBgcICQoLDA0ODw")], format, "SCRAM-SHA-512"),
    ] {
        let image = Image::new();
        let jaas = format!("KafkaServer {{ {MODULE} user_app=\"se\\\\cret\"; }};");
        fs::write(image.path("jaas"), jaas).unwrap();
        fs::write(image.path("empty"), "").unwrap();
        let script = format!(". ./configure\n{appended}\nexec ./launch");
        let mut command = image.command("bash");
        command
            .args(["-c", &script])
            .envs(variables)
            .env("KAFKA_LISTENERS", "MY-APP://127.0.0.1:0");
        command.env("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "MY-APP:SASL_PLAINTEXT");
        let container = Container::start(&mut command);
        let address = listening.find(&container.output).unwrap();
        let mut client = command_of(BINARY);
        client.args(["topic", "list", "--broker", address.as_str(), "--sasl-user", "app"]);
        client.args(["--sasl-mechanism", mechanism]).env("HIGHWATER_SASL_PASSWORD", "se\\cret");
        let (code, error) = failure(&mut client);
        assert_eq!(code, Some(0), "{variables:?}: {error}");
    }
}
