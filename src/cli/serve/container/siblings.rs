//! Refuses a container whose settings show that it is one of several brokers. Each would accept
//! records as a cluster of its own, and consumers would get some of them without any error.

use highwater_broker::topics::TopicSpec;
use highwater_cli_base::{CommandError, usage};
use highwater_config::{Layers, Loaded, Note, SEVERAL_BROKERS, host_of, is_loopback};

use super::start::warn;
use super::variables::Variables;

/// With a value above 1, a single Kafka broker does not work either.
const REPLICA_COUNTS: [&str; 5] = [
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

/// Bitnami's list for `kafka-storage format --initial-controllers`.
const INITIAL_CONTROLLERS: &str = "KAFKA_INITIAL_CONTROLLERS";

/// Returns the node ids in [`INITIAL_CONTROLLERS`], as they are written.
pub(super) fn take_initial_controllers(variables: &mut Variables) -> Vec<String> {
    let list = variables.take(INITIAL_CONTROLLERS).unwrap_or_default();
    let entries = list.split([',', ';', ' ', '\n']).filter_map(|entry| entry.split_once('@'));
    entries.map(|(id, _)| id.to_owned()).collect()
}

/// `topics` are those to create at startup. One warning replaces the notes about ZooKeeper.
pub(super) fn check(
    loaded: &mut Loaded,
    initial_controllers: &[String],
    topics: &[TopicSpec],
) -> Result<(), CommandError> {
    if loaded.settings.etcd().is_some() {
        return Ok(());
    }
    let is_zookeeper =
        |note: &Note| matches!(note, Note::Unknown { key, .. } if key == "zookeeper.connect");
    let has_zookeeper = loaded.notes.iter().any(is_zookeeper);
    let replicas = if has_zookeeper { replicas(loaded, topics) } else { None };
    let replicas = replicas.map(|replicas| format!("zookeeper.connect is set, and {replicas}"));
    if let Some(evidence) = other_controller(loaded, initial_controllers).or(replicas) {
        return Err(usage(format!(
            "{evidence}, so this container is part of a Kafka cluster, but each container \
             would be a separate cluster. If this is the only one, change that setting. \
             {SEVERAL_BROKERS}"
        )));
    }
    if has_zookeeper {
        warn(&format!(
            "ZooKeeper is not contacted, and its settings have no effect. A single broker \
             needs none, but several would be separate clusters. {SEVERAL_BROKERS}"
        ));
        loaded.notes.retain(
            |note| !matches!(note, Note::Unknown { key, .. } if key.starts_with("zookeeper.")),
        );
    }
    Ok(())
}

fn other_controller(loaded: &Loaded, initial_controllers: &[String]) -> Option<String> {
    let layers = Layers::from_statics(&loaded.settings.statics);
    let own_id = loaded.settings.node_id.to_string();
    if let Some(id) = initial_controllers.iter().find(|id| **id != own_id) {
        let id = id.escape_debug();
        return Some(format!("{INITIAL_CONTROLLERS} names node {id} and this is node {own_id}"));
    }
    let key = [VOTERS, BOOTSTRAP_SERVERS].into_iter().find(|key| !layers.list(key).is_empty())?;
    let is_separate = layers.list("process.roles") == ["broker"]
        || key == BOOTSTRAP_SERVERS
            && layers.list(key).iter().any(|server| is_other_node(layers, server));
    is_separate.then(|| format!("{key} names a separate controller"))
}

/// A node can tell by the port of its own controller listener, and by its host if that is a name.
fn is_other_node(layers: Layers<'_>, controller: &str) -> bool {
    let entries = [layers.list("listeners"), layers.list("advertised.listeners")].concat();
    let own = Vec::from_iter(entries.iter().filter_map(|entry| entry.split_once("://")));
    let names = layers.list("controller.listener.names");
    let is_controller = |name: &str| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    let own_controllers = own.iter().filter(|(name, _)| is_controller(name));
    let own_controllers = Vec::from_iter(own_controllers.map(|(_, address)| *address));
    let has_other_port = !own_controllers.is_empty()
        && own_controllers.iter().all(|address| port_of(address) != port_of(controller));
    let host = host_of(controller);
    let has_other_host = is_specific_host(host)
        && own_controllers.iter().any(|address| is_specific_host(host_of(address)))
        && own.iter().all(|(_, address)| !host_of(address).eq_ignore_ascii_case(host));
    has_other_port || has_other_host
}

fn is_specific_host(host: &str) -> bool {
    !is_loopback(host) && !matches!(host, "" | "0.0.0.0" | "::")
}

fn port_of(address: &str) -> Option<&str> {
    address.rsplit_once(':').map(|(_, port)| port.trim())
}

fn replicas(loaded: &Loaded, topics: &[TopicSpec]) -> Option<String> {
    let statics = &loaded.settings.statics;
    let layers = Layers::from_statics(statics);
    let has_replicas = |key: &&str| statics.get(key).is_some() && layers.number(key) > 1;
    if let Some(key) = REPLICA_COUNTS.into_iter().find(has_replicas) {
        return Some(format!("{key} is {}", layers.number(key)));
    }
    let topic = topics.iter().find(|topic| topic.replication_factor > 1)?;
    Some(format!(
        "KAFKA_CREATE_TOPICS gives {:?} {} replicas",
        topic.name, topic.replication_factor
    ))
}
