//! The binary under the names that the container image gives it, and the image's start scripts.
//! `compat/run image` tests the image itself.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use regex::Regex;
use tempfile::TempDir;

use crate::support::process::{binary, command_of, run_command};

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
        let tools = ["kafka-server-start", "kafka-storage", "kafka-topics", "kafka-configs", "cub"];
        for name in ["highwater-entrypoint", "highwater-health"].into_iter().chain(tools) {
            symlink(binary(), image.path(name)).unwrap();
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
fn a_variable_turns_the_controls_on() {
    let image = Image::new();
    let controls = crate::harness::free_address();
    let mut run = image.command("./run");
    run.env("HIGHWATER_CONTROL", &controls).env("KAFKA_CREATE_TOPICS", "a:1:1");
    let _container = Container::start(&mut run);
    let control = |request, body| crate::dev::http(&controls, request, "host: localhost", body);
    assert_eq!(
        control("POST /records", r#"{"topic": "a", "records": [{"value": "kept"}]}"#).0,
        200
    );
    assert_eq!([control("POST /crash", "").0, control("POST /restart", "").0], [200; 2]);
    assert_eq!(run_command(&["consume", "a", "--broker", &image.address()], ""), "kept\n");
    assert!(control("GET /requests?api=Fetch", "").1.contains(r#""topics":["a"]"#));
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
fn the_command_highwater_starts_the_broker_of_the_image() {
    let image = Image::new();
    let mut command = image.command("highwater-entrypoint");
    let container = Container::start(command.args(["highwater", "--set", "node.id=7"]));
    assert!(container.output.contains("[KafkaServer id=7]"), "{}", container.output);
}

#[test]
fn unmet_requests_fail_the_start() {
    let image = Image::new();
    for (variable, text, expected) in [
        (
            "ALLOW_PLAINTEXT_LISTENER",
            "no",
            "forbids plaintext, which the listener PLAINTEXT uses; set it to yes",
        ),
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
    const NODE_2: (&str, &str) = ("KAFKA_NODE_ID", "2");
    const OWN_CONTROLLER: (&str, &str) =
        ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.2:1");
    let image = Image::new();
    let run = || {
        let mut run = image.command("./run");
        run.env("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER");
        run
    };
    for variables in [
        [ZOOKEEPER, ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "3")],
        [ZOOKEEPER, ("KAFKA_CFG_MIN_INSYNC_REPLICAS", "2")],
        [ZOOKEEPER, ("KAFKA_CREATE_TOPICS", "a:1:1,b:3:3")],
        [("KAFKA_PROCESS_ROLES", "broker"), ("KAFKA_CONTROLLER_QUORUM_VOTERS", "9@localhost:1")],
        [("KAFKA_PROCESS_ROLES", "controller"), NODE_2],
        [("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:1"), NODE_2],
        [("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:1,2@localhost:2"), NODE_2],
        [("KAFKA_INITIAL_CONTROLLERS", "1@localhost:1:a,2@localhost:2:b"), NODE_2],
        [("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", "127.0.0.3:1"), OWN_CONTROLLER],
        [("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", "127.0.0.2:2"), OWN_CONTROLLER],
        [("KAFKA_INITIAL_CONTROLLERS", "1@localhost:1:a"), NODE_2],
    ] {
        let (code, error) = failure(run().envs(variables));
        assert!(code == Some(2) && error.contains("`dev`, with an --advertise"), "{error}");
    }
    for variable in [
        ZOOKEEPER,
        ("KAFKA_DEFAULT_REPLICATION_FACTOR", "3"),
        ("KAFKA_INITIAL_CONTROLLERS", "1@localhost:1:a"),
        ("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", "127.0.0.2:1"),
    ] {
        let _container = Container::start(run().envs([variable, OWN_CONTROLLER]));
        run_command(&["produce", variable.0, "--broker", &image.address()], "created\n");
    }
}

#[test]
fn no_partition_is_below_its_capped_minimum_of_replicas() {
    let image = Image::new();
    let variables = [("KAFKA_MIN_INSYNC_REPLICAS", "2"), ("KAFKA_CREATE_TOPICS", "a:1:3")];
    let _container = Container::start(image.command("./run").envs(variables));
    let describe = |filter| {
        let arguments = ["--describe", filter, "--bootstrap-server", &image.address()];
        image.command("kafka-topics").args(arguments).output().unwrap().stdout
    };
    assert!(describe("--under-min-isr-partitions").is_empty());
    assert!(!describe("--at-min-isr-partitions").is_empty());
}

#[test]
fn what_has_no_effect_is_named_at_any_log_level() {
    let image = Image::new();
    let mut run = image.command("./run");
    run.env("KAFKA_LOG4J_ROOT_LOGLEVEL", "OFF")
        .stderr(fs::File::create(image.path("log")).unwrap());
    let cases = [
        ("HOSTNAME_COMMAND", "hostname", "HOSTNAME_COMMAND has no effect"),
        ("EXTRA_ARGS", "-javaagent:exporter.jar", "-javaagent in EXTRA_ARGS has no effect"),
        ("KAFKA_OPTS", "-Da=hunter2 '-Db=c -hunter2'", "a JVM option in KAFKA_OPTS has no effect"),
        ("KAFKA_HEAP_OPTS", "-Xmx1G", "highwater.memory.bytes limits the memory"),
        ("KAFKA_ENABLE_KRAFT", "no", "KAFKA_ENABLE_KRAFT has no effect"),
        ("CONFLUENT_METRICS_ENABLE", "true", "CONFLUENT_METRICS_ENABLE has no effect"),
        ("BITNAMI_DEBUG", "true", "BITNAMI_DEBUG has no effect"),
        ("KAFKA_ZOOKEEPER_CONNECT", "127.0.0.1:1", "ZooKeeper is not contacted"),
        ("KAFKA_MOUNTED_CONF_DIR", image.0.path().to_str().unwrap(), "log4j2.yaml\" has no effect"),
        ("CUSTOM_INIT_SCRIPT", "export KAFKA_NODE_ID=2", "exports does not reach the broker"),
    ];
    fs::write(image.path("log4j2.yaml"), "Configuration:").unwrap();
    let _container = Container::start(run.envs(cases.map(|(name, text, _)| (name, text))));
    let log = fs::read_to_string(image.path("log")).unwrap();
    assert!(cases.iter().all(|(.., warning)| log.contains(warning)), "{log}");
    assert!(!log.contains("hunter2"), "{log}");
}

#[test]
fn a_variable_that_misses_its_listener_is_named_with_the_right_spelling() {
    let image = Image::new();
    let (_, log) = failure(image.command("./run").envs([
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
        ("KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG", "unread"),
    ]));
    assert!(log.contains("write its name as SASL__PLAINTEXT, and each hyphen"), "{log}");
}

#[test]
fn a_script_changes_the_settings_of_the_same_start() {
    let image = Image::new();
    let mut run = image.command("./run");
    run.env("KAFKA_MOUNTED_CONF_DIR", image.path(""));
    let container =
        Container::start(run.env("CUSTOM_INIT_SCRIPT", "echo node.id=7 > server.properties"));
    assert!(container.output.contains("[KafkaServer id=7]"), "{}", container.output);
}

#[test]
fn dev_has_the_cap_and_the_health_check_of_the_image_and_names_what_it_does_not_read() {
    let image = Image::new();
    let script = "highwater-health && kafka-topics --create --topic a --replication-factor 5 \
                  --bootstrap-server $KAFKA_BOOTSTRAP_SERVERS";
    let mut dev = image.command("highwater-entrypoint");
    dev.args(["dev", "--brokers=2", "--", "env", "-u", "HIGHWATER_BROKER", "sh", "-c", script]);
    let (code, log) = failure(dev.env("KAFKA_CLIENT_USERS", "app"));
    assert!(code == Some(0) && log.contains("does not read KAFKA_CLIENT_USERS"), "{log}");
}

fn can_log_in(address: &str, mechanism: &str, user: &str, password: &str) -> bool {
    let mut client = command_of(binary());
    client.args(["topic", "list", "--broker", address, "--sasl-user", user]);
    client.args(["--sasl-mechanism", mechanism]).env("HIGHWATER_SASL_PASSWORD", password);
    client.output().unwrap().status.success()
}

/// `kafka_configure_server_jaas` and `kafka_zookeeper_create_sasl_scram_users` in Bitnami's image.
#[test]
fn users_follow_the_variables_and_the_inter_broker_user_stays_on_its_listener() {
    let image = Image::new();
    let [client, internal] = [(); 2].map(|()| crate::harness::free_address().to_string());
    for (users, password, other) in [("app", "old", "new"), ("app,added", "new", "old")] {
        let passwords = Vec::from_iter(users.split(',').map(|_| password)).join(",");
        fs::write(image.path("passwords"), passwords + "\n").unwrap();
        let _container = Container::start(image.command("./run").envs([
            ("KAFKA_CFG_LISTENERS", &*format!("SASL_PLAINTEXT://{client},INTERNAL://{internal}")),
            (
                "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
                "SASL_PLAINTEXT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
            ),
            (
                "KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_SASL_ENABLED_MECHANISMS",
                "PLAIN,SCRAM-SHA-512",
            ),
            ("KAFKA_CLIENT_USERS", users),
            ("KAFKA_CLIENT_PASSWORDS_FILE", "passwords"),
            ("KAFKA_INTER_BROKER_USER", "admin"),
            ("KAFKA_INTER_BROKER_PASSWORD", "a,b"),
        ]));
        for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
            assert!(users.split(',').all(|user| can_log_in(&client, mechanism, user, password)));
            assert!(!can_log_in(&client, mechanism, "app", other));
            assert!(!can_log_in(&client, mechanism, "admin", "a,b"));
        }
        assert!(!can_log_in(&client, "SCRAM-SHA-256", "app", password));
        assert!(can_log_in(&internal, "PLAIN", "admin", "a,b"));
    }
}

#[test]
fn the_users_of_each_image_can_log_in() {
    const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    const PLAIN: (&str, &str) = ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN");
    let continued = format!(r#"{MODULE} \ user_app="se\\\\cret";"#);
    let lists = [("KAFKA_CLIENT_USERS", "other,app"), ("KAFKA_CLIENT_PASSWORDS", "x,se\\cret\n")];
    let format = "kafka-storage format -t AAAAAAAAAAAAAAAAAAAAAg -c empty \
                  --add-scram 'SCRAM-SHA-512=[name=app,password=se\\cret]'";
    let in_zookeeper = "kafka-configs --zookeeper zookeeper:2181 --alter --user app --add-config \
                        'SCRAM-SHA-256=[password=a],SCRAM-SHA-512=[iterations=4097,password=se\\cret]'";
    let scram = ("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512");
    let listening = Regex::new(r"127\.0\.0\.1:\d+").unwrap();
    for (variables, appended, mechanism) in [
        (lists, "", "PLAIN"),
        ([("KAFKA_BROKER_USER", "app"), ("KAFKA_BROKER_PASSWORD", "se\\cret")], "", "PLAIN"),
        (
            [("KAFKA_CFG_NODE_ID", "1"), ("KAFKA_CFG_NUM_PARTITIONS", "2")],
            "export KAFKA_MOUNTED_CONF_DIR=$PWD",
            "PLAIN",
        ),
        (lists, "", "SCRAM-SHA-256"),
        (lists, "export KAFKA_OPTS=-Djava.security.auth.login.config=zookeeper_jaas", "PLAIN"),
        ([PLAIN, ("KAFKA_LISTENER_NAME_MY-APP_PLAIN_SASL_JAAS_CONFIG", &continued)], "", "PLAIN"),
        ([PLAIN, ("EXTRA_ARGS", "-Xss1m -Djava.security.auth.login.config=jaas")], "", "PLAIN"),
        ([scram, ("CLUSTER_ID", "AAECAwQFBgcICQoLDA0ODw")], format, "SCRAM-SHA-512"),
        ([scram, ("CUSTOM_INIT_SCRIPT", in_zookeeper)], "", "SCRAM-SHA-512"),
        (
            lists,
            "export CUSTOM_INIT_SCRIPT='kafka-configs --zookeeper z:1 --alter --user more \
                 --add-config SCRAM-SHA-256=[password=a]'",
            "SCRAM-SHA-256",
        ),
    ] {
        let image = Image::new();
        let jaas = format!("KafkaServer {{ {MODULE} user_app=\"se\\\\cret\"; }};");
        fs::write(image.path("jaas"), &jaas).unwrap();
        fs::write(image.path("zookeeper_jaas"), format!("Client {{ {MODULE}; }};")).unwrap();
        fs::write(image.path("kafka_jaas.conf"), jaas).unwrap();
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
        assert!(can_log_in(address.as_str(), mechanism, "app", "se\\cret"), "{variables:?}");
    }
}
