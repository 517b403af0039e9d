//! Warns about the variables and files of Kafka's images that are no settings and have no effect.

use std::collections::BTreeSet;
use std::path::PathBuf;

use highwater_config::Listener;

use super::security::JAAS_PROPERTY;
use super::start::warn;
use super::variables::Variables;

const METRICS: &str = "there is no JVM; highwater.http.listen serves metrics";
const LOGGING: &str = "there is no Log4j; set KAFKA_LOG4J_ROOT_LOGLEVEL or highwater.log.level";
const ZOOKEEPER: &str = "ZooKeeper is not contacted";
const NODE_ID: &str = "commands are not run; set KAFKA_NODE_ID";
const LISTENERS: &str = "commands are not run; write the address into KAFKA_ADVERTISED_LISTENERS";

/// Each with the reason and the replacement.
const VARIABLES: [(&str, &str); 15] = [
    ("JMX_PORT", METRICS),
    ("KAFKA_JMX_PORT", METRICS),
    ("KAFKA_JMX_HOSTNAME", METRICS),
    ("ZOOKEEPER_SASL_ENABLED", ZOOKEEPER),
    ("KAFKA_ENABLE_KRAFT", "the broker always keeps its own metadata"),
    ("KAFKA_SKIP_KRAFT_STORAGE_INIT", "an empty data directory is always formatted"),
    ("KAFKA_TOOLS_LOG4J_LOGLEVEL", "the tools have no Log4j"),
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

/// The same for the beginnings of names.
const FAMILIES: [(&str, &str); 3] = [
    ("CONFLUENT_METRICS_", METRICS),
    ("CONFLUENT_SUPPORT_", "nothing is reported to Confluent"),
    ("BITNAMI_DEBUG", "Bitnami's scripts are not run; set highwater.log.level"),
];

/// The beginnings of the JVM options that have a replacement or a reason of their own.
const JVM_OPTIONS: [(&str, &str); 6] = [
    ("-javaagent", METRICS),
    ("-Dcom.sun.management", METRICS),
    ("-Dlog4j", LOGGING),
    ("-Dzookeeper", ZOOKEEPER),
    ("-Djava.security.krb5.conf", "there is no JVM; set KRB5_CONFIG"),
    ("-Xmx", "there is no JVM; highwater.memory.bytes limits the memory"),
];

pub(super) fn warn_about(variables: &Variables, mounted_files: &[PathBuf]) {
    let is_log4j = |path: &&PathBuf| {
        path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"log4j"))
    };
    for path in mounted_files.iter().filter(is_log4j) {
        warn(&format!("{path:?} has no effect, because {LOGGING}"));
    }
    for (name, reason) in VARIABLES {
        if variables.get(name).is_some() {
            warn(&format!("{name} has no effect, because {reason}"));
        }
    }
    for (name, _) in variables.iter().filter(|(_, text)| !text.is_empty()) {
        if let Some((_, reason)) = FAMILIES.iter().find(|(prefix, _)| name.starts_with(prefix)) {
            warn(&format!("{} has no effect, because {reason}", name.escape_debug()));
        }
    }
    for (name, text) in variables.iter().filter(|(name, _)| has_jvm_options(name)) {
        for (subject, reason) in unused_jvm_options(text) {
            warn(&format!("{subject} in {} has no effect, because {reason}", name.escape_debug()));
        }
    }
}

/// Whether this is a variable such as `KAFKA_OPTS` or `JAVA_TOOL_OPTIONS`.
pub(super) fn has_jvm_options(name: &str) -> bool {
    let is_for_java = name.starts_with("KAFKA_") || name.contains("JAVA_");
    name == "EXTRA_ARGS" || is_for_java && (name.ends_with("_OPTS") || name.ends_with("_OPTIONS"))
}

/// The kinds of options, each with the reason why it has no effect. No part of `text` is repeated,
/// because it may have passwords.
fn unused_jvm_options(text: &str) -> BTreeSet<(&'static str, &'static str)> {
    let words = text.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    let options = words.filter(|word| word.starts_with('-') && !word.contains(JAAS_PROPERTY));
    options.map(explain_jvm_option).collect()
}

fn explain_jvm_option(option: &str) -> (&'static str, &'static str) {
    let known = JVM_OPTIONS.into_iter().find(|(start, _)| option.starts_with(start));
    known.unwrap_or(("a JVM option", "there is no JVM, and only the JAAS file is read"))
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
                "{} does not apply to the listener {name}; write its name as {}, and each hyphen of \
                 a mechanism as three underscores",
                variable.escape_debug(),
                name.replace('_', "__")
            ));
        }
    }
}
