//! Starts the broker of a container and reports when it is ready.

use std::io;
use std::path::Path;
use std::process::ExitCode;

use highwater_config::{Loaded, Origin, Sources};
use highwater_env::{self as env, Env, FileSystem};
use highwater_types::{BrokerId, Timestamp};

use super::paths::{self, DEFAULT_DATA_DIR};
use super::probe::AddressFile;
use super::security::{self, Expectations};
use super::users::{self, BitnamiUsers};
use super::variables::Variables;
use super::{init_scripts, siblings, topics};
use crate::datetime::format_timestamp;
use crate::serve::announce::{announce, write_line};
use crate::serve::run_loaded;
use crate::{BrokerArguments, CommandError};

/// The variable by which the image sets its default for `log.dirs`.
const DEFAULT_LOG_DIRS: &str = "HIGHWATER_DEFAULT_LOG_DIRS";

const METRICS_ADVICE: &str = "highwater.http.listen serves metrics";
const JVM_VARIABLES: [(&str, &str); 3] = [
    ("JMX_PORT", METRICS_ADVICE),
    ("KAFKA_JMX_PORT", METRICS_ADVICE),
    ("KAFKA_HEAP_OPTS", "highwater.memory.bytes limits the memory"),
];

pub(super) fn run(env: &Env, mut arguments: BrokerArguments) -> Result<ExitCode, CommandError> {
    let files = env.files.as_ref();
    let root = Path::new("/");
    let mut variables = Variables::new(env::variables());
    let address_file = AddressFile::named_in(&variables);
    address_file.mark_starting(files);
    warn_about_jvm(&variables);
    let expectations = Expectations::of(&variables);
    security::translate_secrets(files, root, &mut variables)?;
    security::translate_bitnami(files, root, &mut variables)?;
    variables.set_default("HIGHWATER_REPLICATION_FACTOR_CAP", true.to_string());
    users::find_jaas_file(files, root, &mut variables);
    let users = BitnamiUsers::take_from(&mut variables)?;
    let topics = topics::take_from(&mut variables)?;
    if arguments.config.is_none() {
        arguments.config = paths::mounted_config(files, root, &variables)?;
    }
    let sources = arguments.sources(files).map_err(|e| CommandError::Usage(e.to_string()))?;
    let mut sources = Sources { variables: variables.into_settings(), ..sources };
    let mut loaded = load(files, sources.clone())?;
    // The defaults for the users depend on the listeners.
    if let defaults @ [_, ..] = &users.defaults(&loaded.settings)[..] {
        sources.variables.extend_from_slice(defaults);
        loaded = load(files, sources)?;
    }
    siblings::check(&loaded)?;
    if let Some(warning) = expectations.check(&loaded.settings)? {
        warn(&warning);
    }
    init_scripts::run_once(files, root)?;

    let durability = loaded.settings.topic_defaults.durability;
    run_loaded(env, loaded, async |running| {
        topics::create(running.broker(), topics).await?;
        address_file.publish(files, running);
        announce(env, running, durability);
        write_line(io::stdout, ready_lines(env.clock.wall(), running.broker().settings.node_id));
        Ok(())
    })
}

/// Loads the settings. Unless the operator chose a data directory, looks for one at the paths of
/// Kafka's images.
pub(crate) fn load(files: &dyn FileSystem, mut sources: Sources) -> Result<Loaded, CommandError> {
    let load = |sources: &Sources| {
        BrokerArguments::load_sources(sources).map_err(|e| CommandError::Usage(e.to_string()))
    };
    let loaded = load(&sources)?;
    let origin = loaded.settings.statics.get("log.dirs").map(|given| &given.origin);
    let is_image_default = matches!(origin, Some(Origin::Variable(name)) if name == DEFAULT_LOG_DIRS)
        && loaded.settings.log_dirs == [Path::new(DEFAULT_DATA_DIR)];
    if !is_image_default {
        return Ok(loaded);
    }
    let choice = paths::choose_data_dir(files, Path::new("/"), &paths::mount_table(files))?;
    if let Some(warning) = &choice.warning {
        warn(warning);
    }
    if choice.path == DEFAULT_DATA_DIR {
        return Ok(loaded);
    }
    // Of two variables with the same name, the later one applies.
    sources.variables.push((DEFAULT_LOG_DIRS.to_owned(), choice.path.to_owned()));
    load(&sources)
}

fn warn_about_jvm(variables: &Variables) {
    for (name, replacement) in JVM_VARIABLES {
        if variables.get(name).is_some() {
            warn(&format!("{name} has no effect, because there is no JVM; {replacement}"));
        }
    }
}

/// Prints a warning regardless of the log level.
pub(super) fn warn(text: &str) {
    write_line(io::stderr, format!("highwater: warning: {text}"));
}

/// The lines that Kafka logs when it is ready, with KRaft and with ZooKeeper. Each Testcontainers
/// module waits for one of them.
fn ready_lines(now: Timestamp, node: BrokerId) -> String {
    let time = format_timestamp(now).replace('T', " ").replace('.', ",").replace('Z', "");
    let messages = [
        format!("[BrokerLifecycleManager id={node}] Transitioning from RECOVERY to RUNNING."),
        format!("[KafkaRaftServer nodeId={node}] Kafka Server started"),
        format!("[KafkaServer id={node}] started"),
    ];
    messages.map(|message| format!("[{time}] INFO {message} (highwater)")).join("\n")
}
