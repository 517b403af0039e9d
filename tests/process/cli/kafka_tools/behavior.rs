//! What recorded output cannot show: waiting for a broker, refusals, and effects on disk.

use std::io::{BufRead, BufReader};
use std::process::Child;

use super::{Installation, Printed};

#[test]
fn a_tool_waits_for_a_broker_that_is_not_up_yet() {
    let tools = Installation::new();
    let create = "kafka-topics --bootstrap-server BROKER --create --topic late";
    let mut tool = tools.command(create).spawn().unwrap();
    let mut warning = String::new();
    BufReader::new(tool.stderr.as_mut().unwrap()).read_line(&mut warning).unwrap();
    assert!(warning.contains("cannot connect") && warning.contains("retrying"), "{warning}");
    let _broker = tools.start_broker();
    let printed = Printed::from(tool.wait_with_output().unwrap());
    assert_eq!((printed.code, printed.stdout.as_str()), (0, "Created topic late.\n"));
}

#[test]
fn every_tool_fails_if_no_broker_comes_up() {
    let tools = Installation::new();
    tools.write("short", "default.api.timeout.ms=50\n");
    for tool in [
        "kafka-topics --list",
        "kafka-broker-api-versions",
        "kafka-configs --describe --topic t",
        "kafka-consumer-groups --list",
        "kafka-console-producer --topic t",
        "kafka-console-consumer --topic t",
    ] {
        let printed =
            tools.run(&format!("{tool} --bootstrap-server BROKER --command-config short"));
        assert_eq!(printed.code, 1, "{tool}: {printed:?}");
        assert!(printed.stderr.contains("TimeoutException"), "{tool}: {printed:?}");
    }
}

#[test]
fn unsupported_and_invalid_input_is_refused_by_name_before_connecting() {
    let tools = Installation::new();
    tools.write("tls", "security.protocol=SSL\nssl.truststore.location=nosuch.jks\n");
    tools.write("sasl", "security.protocol : SASL_PLAINTEXT\n");
    tools.write("number", "request.timeout.ms=soon\n");
    for (line, named) in [
        ("kafka-topics --list --command-config tls", "cannot read nosuch.jks"),
        ("kafka-broker-api-versions --command-config sasl", "sasl.mechanism: expected PLAIN"),
        (
            "kafka-topics --list --command-config number",
            "soon for configuration request.timeout.ms",
        ),
        ("kafka-topics --list --command-config nosuch", "cannot read nosuch"),
        ("kafka-topics --list --delete-config a", "--delete-config is not supported"),
        ("kafka-topics --create --topic a --topic b", "multiple arguments for option topic"),
        ("kafka-topics --create --topic a --replication-factor 40000", "between 1 and 32767"),
        ("kafka-topics --create --topic a --replica-assignment 0:x", "input string: \"x\""),
        ("kafka-configs --alter --topic t --add-config a", "in the format \"key=val\""),
        ("kafka-consumer-groups --list --state asleep", "Invalid state list 'asleep'"),
        (
            "kafka-consumer-groups --reset-offsets --group g --topic t --to-datetime x",
            "to-datetime",
        ),
        ("kafka-console-producer --topic t --producer.config tls", "cannot read nosuch.jks"),
        ("kafka-console-producer --topic t --line-reader a.B", "--line-reader is not supported"),
        ("kafka-console-producer --topic t --compression-codec rar", "rar for configuration"),
        ("kafka-console-producer --topic t --property key.separator=", "key.separator"),
        (
            "kafka-console-producer --topic t --command-property transactional.id=a",
            "transactional.id",
        ),
        ("kafka-console-consumer --topic t --consumer.config sasl", "sasl.mechanism: expected"),
        ("kafka-console-consumer --topic t --formatter a.B", "--formatter a.B is not supported"),
        ("kafka-console-consumer --topic t --key-deserializer a.B", "a.B is not supported"),
        ("kafka-console-consumer --include a)|(b", "invalid regex"),
        ("kafka-storage format -N", "--N is not supported"),
        (
            "kafka-producer-perf-test --topic t --num-records 0 --record-size 1 --throughput 1",
            "'0'",
        ),
    ] {
        let printed = tools.run(&format!("{line} --bootstrap-server BROKER"));
        assert!(printed.code == 1 && printed.stderr.contains(named), "{line}: {printed:?}");
    }
    let printed = tools.run("kafka-topics --list --bootstrap-server portless");
    assert_eq!(printed.stderr, "Invalid url in bootstrap.servers: portless\n");
}

#[test]
fn a_command_line_for_zookeeper_reaches_only_a_broker_that_is_named() {
    let tools = Installation::new();
    let authorizer = "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer";
    let _broker = tools.start_broker_with(&[authorizer, "super.users=User:ANONYMOUS"]);
    tools.write("address", &tools.address);
    for (change, listing, listed) in [
        ("kafka-topics --zookeeper zk:2181 --create --topic old", "kafka-topics --list", "old"),
        (
            "kafka-configs --zookeeper zk:2181 --alter --user app --add-config SCRAM-SHA-512=[password=p]",
            "kafka-configs --describe --user app",
            "SCRAM-SHA-512",
        ),
        (
            "kafka-acls --authorizer-properties zookeeper.connect=zk:2181 --add --allow-principal User:app --cluster",
            "kafka-acls --list",
            "User:app",
        ),
    ] {
        let refused = tools.run(change);
        assert!(refused.code == 1 && refused.stderr.contains("HIGHWATER_BROKER"), "{refused:?}");
        let done = tools.command(change).env("HIGHWATER_ADDRESS_FILE", "address").output().unwrap();
        assert!(done.status.success(), "{done:?}");
        assert!(tools.succeed(&format!("{listing} --bootstrap-server BROKER")).contains(listed));
    }
    // The container's own broker is starting.
    tools.write("address", "");
    let mut list = tools.command("kafka-topics --zookeeper zk:2181 --list");
    assert!(!list.env("HIGHWATER_ADDRESS_FILE", "address").output().unwrap().status.success());
    assert_eq!(list.env("HIGHWATER_BROKER", &tools.address).output().unwrap().stdout, b"old\n");
}

#[test]
fn a_broker_starts_on_formatted_directories_and_keeps_their_identity() {
    let tools = Installation::new();
    let id = tools.succeed("kafka-storage random-uuid").trim().to_owned();
    let format = format!("kafka-storage format -t {id} -c server.properties");
    tools.write("server.properties", "node.id=0\nlog.dirs=broker\n");
    let printed = tools.run(&format!("{format} --feature group.version=1"));
    assert!(printed.code == 0 && printed.stderr.contains("--feature has no effect"), "{printed:?}");
    let info = tools.succeed("kafka-storage info -c server.properties");
    assert!(info.contains(&format!("cluster.id={id},")), "{info}");

    let _broker = tools.start_broker();
    tools.succeed("kafka-topics --bootstrap-server BROKER --create --topic kept");
    assert_eq!(tools.succeed("kafka-storage info -c server.properties"), info);

    // A new directory is left alone unless the formatted one may be skipped.
    tools.write("server.properties", "node.id=0\nlog.dirs=broker,added\n");
    assert_eq!(tools.run(&format).code, 1);
    assert!(!tools.directory.path().join("added").exists());
    assert!(tools.succeed(&format!("{format} -g")).starts_with("Formatting data directory added"));
    assert_eq!(tools.succeed("kafka-topics --bootstrap-server BROKER --list"), "kept\n");
}

#[test]
fn consumers_of_either_protocol_share_a_group_and_commit_when_interrupted() {
    let tools = Installation::new();
    let _broker = tools.start_broker();
    tools.succeed("kafka-topics --bootstrap-server BROKER --create --topic t --partitions 2");
    assert_eq!(
        tools
            .run_with_input("kafka-console-producer --broker-list BROKER --topic t", "a\nb\n")
            .code,
        0
    );
    for protocol in ["classic", "consumer"] {
        let groups = format!("kafka-consumer-groups --bootstrap-server BROKER --group {protocol}");
        let consume = format!(
            "kafka-console-consumer --bootstrap-server BROKER --topic t --from-beginning \
             --group {protocol} --command-property group.protocol={protocol}"
        );
        let mut first = Running(tools.command(&consume).spawn().unwrap());
        let lines = BufReader::new(first.0.stdout.as_mut().unwrap()).lines();
        let mut values: Vec<String> = lines.take(2).map(Result::unwrap).collect();
        values.sort();
        assert_eq!(values, ["a", "b"]);
        let reset =
            tools.succeed(&format!("{groups} --reset-offsets --topic t --to-earliest --execute"));
        assert!(reset.contains("inactive, but the current state is Stable."), "{reset}");

        let second = Running(tools.command(&consume).spawn().unwrap());
        let is_shared = || {
            let members = tools.succeed(&format!("{groups} --describe --members --verbose"));
            let owned = members.lines().filter_map(|line| line.split_whitespace().nth(6));
            owned.filter(|partitions| ["t:0", "t:1"].contains(partitions)).count() == 2
        };
        let began = std::time::Instant::now();
        while !is_shared() {
            assert!(began.elapsed() < crate::harness::TIMEOUT, "each member owns one partition");
        }
        assert!(second.interrupt().ends_with("Processed a total of 0 messages\n"));
        assert!(first.interrupt().ends_with("Processed a total of 2 messages\n"));
        let offsets = tools.succeed(&format!("{groups} --describe"));
        let lags = offsets.lines().filter_map(|line| line.split_whitespace().nth(5));
        assert_eq!(lags.collect::<Vec<_>>(), ["LAG", "0", "0"], "{offsets}");
    }
    let types = tools.succeed("kafka-consumer-groups --bootstrap-server BROKER --list --type");
    let words: Vec<&str> = types.split_whitespace().collect();
    assert_eq!(words, ["GROUP", "TYPE", "classic", "Classic", "consumer", "Consumer"]);
}

/// A tool that runs until it is stopped; killed when dropped.
struct Running(Child);

impl Running {
    /// Presses Ctrl-C and returns the standard error.
    fn interrupt(mut self) -> String {
        let pid = i32::try_from(self.0.id()).unwrap();
        // SAFETY: signals a child that has not been reaped yet.
        assert_eq!(unsafe { libc::kill(pid, libc::SIGINT) }, 0);
        std::io::read_to_string(self.0.stderr.take().unwrap()).unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Kafka's partitioner is sticky.
#[test]
fn a_small_file_without_keys_keeps_its_order() {
    let tools = Installation::new();
    let _broker = tools.start_broker();
    let lines: String = (1..=6).map(|number| format!("{number}\n")).collect();
    tools.run_with_input("kafka-console-producer --bootstrap-server BROKER --topic t", &lines);
    let consume = "kafka-console-consumer --bootstrap-server BROKER --topic t --from-beginning";
    assert_eq!(tools.succeed(&format!("{consume} --max-messages 6")), lines);
}
