//! Deleted groups and offsets stay deleted if the broker is killed right after acknowledging the
//! deletion.

use std::path::Path;
use std::process::{Command, Output};

use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::{Offset, TopicPartitionList};

use crate::harness::{TIMEOUT, committed_offset, create_topic, free_address, group_client};
use crate::support::data_directories::DataDirectories;
use crate::support::process::Process;

const TOPICS: [&str; 2] = ["orders", "returns"];

/// A broker that can be killed and restarted on the same directory.
struct Machine {
    address: String,
    /// Dropped before the directories, which are then verified.
    broker: Process,
    data: DataDirectories,
}

impl Machine {
    /// Starts a broker with two topics, and groups that have committed an offset in each.
    fn with_groups(groups: &[&str]) -> Self {
        let data = DataDirectories::one();
        let address = free_address();
        let broker = start(data.path(), &address);
        TOPICS.iter().for_each(|topic| create_topic(&address, topic, 1));
        groups.iter().for_each(|group| commit(&address, group, 5));
        Self { data, address, broker }
    }

    fn kill_and_restart(&mut self) {
        self.broker.kill();
        self.broker = start(self.data.path(), &self.address);
        // The CLI does not wait for a starting broker, but this client does.
        group_client(&self.address, "nobody").fetch_metadata(None, TIMEOUT).expect("it is back");
    }

    /// Runs a CLI command against the broker.
    fn highwater(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_highwater"));
        command.args(arguments).env("HIGHWATER_BROKER", &self.address);
        command.output().expect("the command runs")
    }

    fn succeeds(&self, arguments: &[&str]) -> String {
        let output = self.highwater(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Names of groups that exist.
    fn groups(&self) -> Vec<String> {
        let listed = self.succeeds(&["group", "list"]);
        let names = listed.lines().skip(1).filter_map(|line| line.split_whitespace().next());
        names.map(str::to_owned).collect()
    }

    /// Returns a group's committed offset in each topic.
    fn committed(&self, group: &str) -> [Option<i64>; 2] {
        let client = group_client(&self.address, group);
        TOPICS.map(|topic| committed_offset(&client, topic))
    }
}

fn start(data: &Path, address: &str) -> Process {
    Process::launch(data, address, &[])
}

fn commit(address: &str, group: &str, offset: i64) {
    let mut offsets = TopicPartitionList::new();
    for topic in TOPICS {
        offsets.add_partition_offset(topic, 0, Offset::Offset(offset)).expect("an offset");
    }
    group_client(address, group).commit(&offsets, CommitMode::Sync).expect("it is acknowledged");
}

#[test]
fn a_deleted_group_does_not_come_back() {
    let mut machine = Machine::with_groups(&["a", "b", "c", "d", "e"]);
    machine.succeeds(&["group", "delete", "a", "b", "c"]);
    assert!(
        !machine.highwater(&["group", "delete", "b"]).status.success(),
        "the group no longer exists"
    );
    for _ in 0..2 {
        assert_eq!(machine.groups(), ["d", "e"]);
        assert_eq!(machine.committed("a"), [None, None]);
        assert_eq!(machine.committed("d"), [Some(5), Some(5)]);
        machine.kill_and_restart();
    }
    // The group id can be reused, and the new group has only its own offsets.
    commit(&machine.address, "a", 1);
    machine.kill_and_restart();
    assert_eq!(machine.committed("a"), [Some(1), Some(1)]);
    assert_eq!(machine.groups(), ["a", "d", "e"]);
}

#[test]
fn deleted_offsets_do_not_come_back() {
    let mut machine = Machine::with_groups(&["g"]);
    machine.succeeds(&["group", "delete-offsets", "g", "--topic", "returns"]);
    for _ in 0..2 {
        assert_eq!(machine.committed("g"), [Some(5), None]);
        machine.kill_and_restart();
    }
}

#[test]
fn a_recreated_topic_does_not_inherit_committed_offsets() {
    let mut machine = Machine::with_groups(&["g"]);
    machine.succeeds(&["topic", "delete", "returns"]);
    machine.kill_and_restart();
    create_topic(&machine.address, "returns", 1);
    for _ in 0..2 {
        assert_eq!(machine.committed("g"), [Some(5), None], "the other topic keeps its offset");
        machine.kill_and_restart();
    }
}
