//! Warns about the variables and files of Kafka's images that are no settings and have no effect.

use std::path::PathBuf;

use highwater_config::Listener;

use super::security::JAAS_PROPERTY;
use super::start::warn;
use super::variables::Variables;

const METRICS: &str = "there is no JVM; highwater.http.listen serves metrics";
const LOGGING: &str = "there is no Log4j; set KAFKA_LOG4J_ROOT_LOGLEVEL or highwater.log.level";
const NODE_ID: &str = "commands are not run; set KAFKA_NODE_ID";
const LISTENERS: &str = "commands are not run; write the address into KAFKA_ADVERTISED_LISTENERS";

/// Each with the reason and the replacement.
const VARIABLES: [(&str, &str); 16] = [
    ("JMX_PORT", METRICS),
    ("KAFKA_JMX_PORT", METRICS),
    ("KAFKA_JMX_HOSTNAME", METRICS),
    ("KAFKA_JMX_OPTS", METRICS),
    ("ZOOKEEPER_SASL_ENABLED", "ZooKeeper is not contacted"),
    ("KAFKA_LOG4J_OPTS", LOGGING),
    ("KAFKA_JVM_PERFORMANCE_OPTS", "there is no JVM"),
    ("KAFKA_HEAP_OPTS", "there is no JVM; highwater.memory.bytes limits the memory"),
    ("HOSTNAME_COMMAND", LISTENERS),
    ("PORT_COMMAND", LISTENERS),
    ("BROKER_ID_COMMAND", NODE_ID),
    ("KAFKA_BROKER_ID_COMMAND", NODE_ID),
    ("KAFKA_NODE_ID_COMMAND", NODE_ID),
    ("RACK_COMMAND", "commands are not run; set KAFKA_BROKER_RACK"),
    (
        "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND",
        "commands are not run, and each container is a cluster of its own",
    ),
    ("KAFKA_CLIENT_LISTENER_NAME", "producer.properties and consumer.properties are not written"),
];

/// The options of the JVM that export metrics.
const JVM_OPTIONS: [&str; 2] = ["-javaagent", "-Dcom.sun.management.jmxremote.port"];

pub(super) fn warn_about(variables: &Variables, mounted_files: &[PathBuf]) {
    let is_log4j = |path: &&PathBuf| {
        path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"log4j"))
    };
    for path in mounted_files.iter().filter(is_log4j) {
        warn(&format!("{path:?} has no effect, because {LOGGING}"));
    }
    for (name, reason) in VARIABLES {
        if variables.get(name).is_some_and(|text| !text.contains(JAAS_PROPERTY)) {
            warn(&format!("{name} has no effect, because {reason}"));
        }
    }
    for (name, text) in variables.iter() {
        if let Some(option) = JVM_OPTIONS.into_iter().find(|option| text.contains(option)) {
            warn(&format!("{option} in {} has no effect, because {METRICS}", name.escape_debug()));
        }
    }
}

/// An underscore in a variable stands for a dot, also within the name of a listener.
pub(super) fn warn_about_listener_names(variables: &[(String, String)], listeners: &[Listener]) {
    let is_listener = |name: &str| listeners.iter().any(|listener| listener.name == name);
    for Listener { name, .. } in listeners {
        if name.split_once('_').is_none_or(|(start, _)| is_listener(start)) {
            continue;
        }
        let prefix = format!("KAFKA_LISTENER_NAME_{name}_");
        for (variable, _) in variables.iter().filter(|(variable, _)| variable.starts_with(&prefix))
        {
            warn(&format!(
                "{} does not apply to the listener {name}; write its name as {}",
                variable.escape_debug(),
                name.replace('_', "__")
            ));
        }
    }
}
