//! Refuses a container whose settings show that it is one of several brokers. Each would accept
//! records as a cluster of its own, and consumers would get some of them without any error.

use highwater_config::{Layers, Loaded, Note};

use crate::CommandError;

/// With a value above 1, a single Kafka broker does not work either.
const REPLICA_COUNTS: [&str; 5] = [
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

pub(super) fn check(loaded: &Loaded) -> Result<(), CommandError> {
    let Some(evidence) = evidence(loaded).filter(|_| loaded.settings.etcd().is_none()) else {
        return Ok(());
    };
    Err(CommandError::Usage(format!(
        "{evidence}, so this container is part of a Kafka cluster, but each container would be a \
         separate cluster. For tests, replace them all with one that runs `dev`, with an \
         --advertise for the advertised listeners of each (docs/start/containers.md). Otherwise \
         remove that setting to run a single node, or set up a cluster as \
         docs/operations/cluster.md describes"
    )))
}

fn evidence(loaded: &Loaded) -> Option<String> {
    let statics = &loaded.settings.statics;
    let layers = Layers::from_statics(statics);
    let controllers = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    if let Some(key) = controllers.into_iter().find(|key| !layers.list(key).is_empty())
        && layers.list("process.roles") == ["broker"]
    {
        return Some(format!("{key} names a separate controller"));
    }
    let is_zookeeper =
        |note: &Note| matches!(note, Note::Unknown { key, .. } if key == "zookeeper.connect");
    let has_replicas = |key: &&str| statics.get(key).is_some() && layers.number(key) > 1;
    let key = REPLICA_COUNTS.into_iter().find(has_replicas)?;
    let has_zookeeper = loaded.notes.iter().any(is_zookeeper);
    has_zookeeper.then(|| format!("zookeeper.connect is set, and {key} is {}", layers.number(key)))
}
