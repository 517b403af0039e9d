//! Maps environment variables to settings, as Kafka's container image does (`KafkaDockerWrapper`).
//! Bitnami's `KAFKA_CFG_` prefix is treated like `KAFKA_`.

/// Variables that configure a JVM, the image's scripts, client commands or tests. They are silently
/// ignored.
const NOT_SETTINGS: &[&str] = &[
    "HIGHWATER_ADDRESS_FILE",
    "HIGHWATER_BIN",
    "HIGHWATER_BROKER",
    "HIGHWATER_COMMAND_CONFIG",
    "HIGHWATER_CONTROL",
    "HIGHWATER_CONTROL_URL",
    "HIGHWATER_FUZZ_CASES",
    "HIGHWATER_FUZZ_SEED",
    "HIGHWATER_GATEWAY_URL",
    "HIGHWATER_NEW_PASSWORD",
    "HIGHWATER_PROFILE",
    "HIGHWATER_SASL_PASSWORD",
    "HIGHWATER_SASL_TOKEN",
    "HIGHWATER_WRITE_DOCS",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_OPTS",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// The variables whose options reach Kafka's JVM, in the order in which it reads them.
const JVM_OPTIONS: [&str; 10] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// Prefix of the variables that set a default, which the properties file overrides.
const DEFAULT_PREFIX: &str = "HIGHWATER_DEFAULT_";

/// The log level in the images of Apache Kafka and Confluent.
const ROOT_LOG_LEVEL: &str = "KAFKA_LOG4J_ROOT_LOGLEVEL";

/// The levels of single loggers in those images: `kafka.controller=WARN,kafka.log=DEBUG`.
const LOGGER_LEVELS: &str = "KAFKA_LOG4J_LOGGERS";

/// Kafka's loggers that have a counterpart, with its log target. The others are ignored.
const LOGGER_TARGETS: &[(&str, &str)] = &[
    ("kafka", "highwater"),
    ("kafka.controller", "highwater::metadata"),
    ("kafka.coordinator", "highwater::coordinator"),
    ("kafka.log", "highwater::log"),
    ("kafka.network", "highwater::kafka::network"),
    ("kafka.server", "highwater::broker"),
];

pub(crate) struct VariableDefault<'a> {
    pub(crate) variable: &'a str,
    pub(crate) key: String,
    pub(crate) text: String,
}

/// The defaults among `variables`: `HIGHWATER_DEFAULT_LOG_DIRS` is one for `log.dirs`.
pub(crate) fn defaults_of_variables(variables: &[(String, String)]) -> Vec<VariableDefault<'_>> {
    let prefixed = variables.iter().filter_map(|(variable, text)| {
        let key = to_key(variable.strip_prefix(DEFAULT_PREFIX)?);
        Some(VariableDefault { variable, key, text: text.clone() })
    });
    jaas_file(variables).into_iter().chain(prefixed).chain(log_filter(variables)).collect()
}

/// Finds the JAAS file among the JVM options. As in Java, the last one applies, a second `=` may
/// precede it, and it may be a `file:` URL.
fn jaas_file(variables: &[(String, String)]) -> Option<VariableDefault<'static>> {
    let (variable, path) = JVM_OPTIONS.into_iter().rev().find_map(|variable| {
        let (_, options) = variables.iter().find(|(name, _)| name == variable)?;
        let options = options.split_whitespace().map(|option| option.trim_matches(['"', '\'']));
        let mut paths =
            options.filter_map(|option| option.strip_prefix("-Djava.security.auth.login.config="));
        Some((variable, paths.next_back()?))
    })?;
    let path = path.trim_start_matches(['=', '"', '\'']);
    let text = path.strip_prefix("file:").unwrap_or(path).to_owned();
    Some(VariableDefault { variable, key: "highwater.jaas.file".to_owned(), text })
}

/// Translates the Log4j variables into a log filter.
fn log_filter(variables: &[(String, String)]) -> Option<VariableDefault<'static>> {
    let text_of = |name| variables.iter().find(|(other, _)| other == name).map(|(_, text)| text);
    // Log4j allows appenders after the level: `INFO, stdout`.
    let root = text_of(ROOT_LOG_LEVEL).and_then(|text| log_level(text.split(',').next()?));
    let loggers = text_of(LOGGER_LEVELS).into_iter().flat_map(|text| text.split(','));
    let directives: Vec<String> = loggers.filter_map(log_directive).collect();
    let (variable, root) = match root {
        Some(root) => (ROOT_LOG_LEVEL, root),
        None if directives.is_empty() => return None,
        None => (LOGGER_LEVELS, "info".to_owned()),
    };
    let text = [vec![root], directives].concat().join(",");
    Some(VariableDefault { variable, key: "highwater.log.level".to_owned(), text })
}

fn log_directive(logger: &str) -> Option<String> {
    let (name, level) = logger.split_once('=')?;
    let (_, target) = LOGGER_TARGETS.iter().find(|(known, _)| *known == name.trim())?;
    Some(format!("{target}={}", log_level(level)?))
}

fn log_level(log4j_level: &str) -> Option<String> {
    match log4j_level.trim().to_ascii_lowercase().as_str() {
        "" => None,
        "warning" => Some("warn".to_owned()),
        "fatal" => Some("error".to_owned()),
        "all" => Some("trace".to_owned()),
        level => Some(level.to_owned()),
    }
}

/// The setting that a variable sets, if it sets one: `KAFKA_NUM_PARTITIONS` is `num.partitions`,
/// `HIGHWATER_HTTP_LISTEN` is `highwater.http.listen`.
pub fn setting_of_variable(variable: &str) -> Option<String> {
    let is_default =
        [ROOT_LOG_LEVEL, LOGGER_LEVELS].contains(&variable) || variable.starts_with(DEFAULT_PREFIX);
    if is_default || NOT_SETTINGS.contains(&variable) {
        return None;
    }
    // The Apache Kafka and Bitnami images take the cluster id from these.
    if matches!(variable, "CLUSTER_ID" | "KAFKA_CLUSTER_ID" | "KAFKA_KRAFT_CLUSTER_ID") {
        return Some("highwater.cluster.id".to_owned());
    }
    // Bitnami's image keeps the underscore in these two names of listeners.
    let of_listener = variable.strip_prefix("KAFKA_CFG_LISTENER_NAME_").unwrap_or_default();
    for listener in ["SASL_PLAINTEXT", "SASL_SSL"] {
        if let Some(rest) =
            of_listener.strip_prefix(listener).and_then(|rest| rest.strip_prefix('_'))
        {
            return Some(format!("listener.name.{}.{}", listener.to_lowercase(), to_key(rest)));
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(pairs: &[(&str, &str)]) -> Option<String> {
        let variables: Vec<_> = pairs.iter().map(|&(a, b)| (a.to_owned(), b.to_owned())).collect();
        log_filter(&variables).map(|default| default.text)
    }

    #[test]
    fn log4j_loggers_with_a_counterpart_join_the_filter() {
        let loggers = (LOGGER_LEVELS, "kafka.log=DEBUG, state.change.logger=INFO, kafka=FATAL");
        assert_eq!(filter(&[loggers]).unwrap(), "info,highwater::log=debug,highwater=error");
        let both = filter(&[loggers, (ROOT_LOG_LEVEL, "WARN")]).unwrap();
        assert_eq!(both, "warn,highwater::log=debug,highwater=error");
        assert_eq!(filter(&[(LOGGER_LEVELS, "state.change.logger=INFO,kafka")]), None);
    }
}
