//! Maps environment variables to settings, as Kafka's container image does (`KafkaDockerWrapper`).
//! Bitnami's `KAFKA_CFG_` prefix is treated like `KAFKA_`.

/// Variables that configure a JVM, the image's scripts, client commands or tests. They are silently
/// ignored.
const NOT_SETTINGS: &[&str] = &[
    "HIGHWATER_BIN",
    "HIGHWATER_BROKER",
    "HIGHWATER_FUZZ_CASES",
    "HIGHWATER_FUZZ_SEED",
    "HIGHWATER_WRITE_DOCS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// Prefix of the variables that set a default, which the properties file overrides.
const DEFAULT_PREFIX: &str = "HIGHWATER_DEFAULT_";

/// The log level in the images of Apache Kafka and Confluent.
const ROOT_LOG_LEVEL: &str = "KAFKA_LOG4J_ROOT_LOGLEVEL";

/// The setting and value for which a variable provides a default: `HIGHWATER_DEFAULT_LOG_DIRS` is
/// for `log.dirs`.
pub(super) fn default_of_variable(variable: &str, text: &str) -> Option<(String, String)> {
    if variable != ROOT_LOG_LEVEL {
        return Some((to_key(variable.strip_prefix(DEFAULT_PREFIX)?), text.to_owned()));
    }
    // Log4j allows appenders after the level: `INFO, stdout`.
    let level = text.split(',').next().unwrap_or(text);
    let level = match level.trim().to_ascii_lowercase().as_str() {
        "" => return None,
        "warning" => "warn".to_owned(),
        "fatal" => "error".to_owned(),
        "all" => "trace".to_owned(),
        level => level.to_owned(),
    };
    Some(("highwater.log.level".to_owned(), level))
}

/// The setting that a variable sets, if it sets one: `KAFKA_NUM_PARTITIONS` is `num.partitions`,
/// `HIGHWATER_HTTP_LISTEN` is `highwater.http.listen`.
pub fn setting_of_variable(variable: &str) -> Option<String> {
    let is_default = variable == ROOT_LOG_LEVEL || variable.starts_with(DEFAULT_PREFIX);
    if is_default || NOT_SETTINGS.contains(&variable) {
        return None;
    }
    // The Apache Kafka and Bitnami images take the cluster id from these.
    if matches!(variable, "CLUSTER_ID" | "KAFKA_KRAFT_CLUSTER_ID") {
        return Some("highwater.cluster.id".to_owned());
    }
    if let Some(rest) = variable.strip_prefix("KAFKA_CFG_").or(variable.strip_prefix("KAFKA_")) {
        return Some(to_key(rest)).filter(|key| !key.is_empty());
    }
    let own = variable.strip_prefix("HIGHWATER_").filter(|rest| !rest.is_empty())?;
    Some(format!("highwater.{}", to_key(own)))
}

/// Lower case; `_` is a dot, `__` an underscore, `___` a hyphen.
fn to_key(name: &str) -> String {
    name.to_ascii_lowercase()
        .replace("___", "-")
        .replace("__", "\0")
        .replace('_', ".")
        .replace('\0', "_")
}
