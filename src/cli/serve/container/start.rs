//! Starts the broker of a container and reports when it is ready.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use highwater_broker::Broker;
use highwater_cli_base::broker_arguments::BrokerArguments;
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::process::write_line;
use highwater_cli_base::{CommandError, failed, usage};
use highwater_config::{Layers, Loaded, Origin, Sources};
use highwater_env::{self as env, Env, FileSystem};
use highwater_testing::quick_group_defaults;
use highwater_types::{BrokerId, Timestamp};

use super::access_settings::AccessSettings;
use super::init_scripts::{InitScripts, Outcome};
use super::links::Links;
use super::paths::{self, DEFAULT_DATA_DIR};
use super::probe::AddressFile;
use super::security::{self, Expectations};
use super::users::BitnamiUsers;
use super::variables::Variables;
use super::{controlled, siblings, topics, unused};
use crate::serve::{announce, run_loaded};

/// The variable by which the image sets its default for `log.dirs`.
const DEFAULT_LOG_DIRS: &str = "HIGHWATER_DEFAULT_LOG_DIRS";
const SCRAM_USERS: &str = "highwater.scram.users";

pub(super) fn run(env: &Env, arguments: BrokerArguments) -> Result<ExitCode, CommandError> {
    let files = env.files.as_ref();
    let root = Path::new("/");
    let mut variables = Variables::new(env::variables());
    let address_file = AddressFile::named_in(&variables);
    address_file.mark_starting(files);
    unused::warn_about(&variables, &paths::mounted_files(files, root, &variables));
    Links::find(files, root, &variables).update(&paths::mount_table(files));
    let scripts = InitScripts::find(files, root, &variables, arguments.config.as_deref())?;
    let Outcome { warnings, texts, scram_users } = scripts.run_all()?;
    warnings.iter().for_each(|warning| warn(warning));
    security::read_variable_files(files, &mut variables)?;
    let expectations = Expectations::of(&variables);
    security::translate_secrets(files, root, &mut variables)?;
    security::translate_bitnami(files, root, &mut variables)?;
    variables.set_default("HIGHWATER_REPLICATION_FACTOR_CAP", true.to_string());
    let users = BitnamiUsers::take_from(files, root, &mut variables)?;
    let topics = topics::take_from(&mut variables)?;
    let initial_controllers = siblings::take_initial_controllers(&mut variables);
    let control = variables.take(controlled::VARIABLE);
    let mut sources = sources(files, arguments, variables)?;
    let mut loaded = load(files, sources.clone())?;
    AccessSettings::new(files, root).check(&texts, sources.file.as_ref(), &loaded.settings)?;
    unused::warn_about_listener_names(&sources.variables, &loaded.settings.listeners);
    let directories = loaded.settings.log_dirs.iter();
    let user = rustix::process::geteuid().as_raw();
    directories.filter_map(|path| paths::ownership_remedy(path, user)).for_each(|text| warn(&text));
    // The defaults for the users depend on the listeners.
    if let defaults @ [_, ..] = &users.defaults(&loaded.settings, &*env.random)[..] {
        sources.variables.extend_from_slice(defaults);
        loaded = load(files, sources.clone())?;
    }
    if !scram_users.is_empty() {
        // Of two credentials of one user, the later one applies.
        let others = Layers::from_statics(&loaded.settings.statics).text(SCRAM_USERS);
        sources.flags.push((SCRAM_USERS.to_owned(), scram_users + &others.unwrap_or_default()));
        loaded = load(files, sources.clone())?;
    }
    if control.is_some() {
        let is_set = |key: &str| loaded.settings.statics.get(key).is_some();
        let presets = quick_group_defaults(is_set).into_iter();
        sources.presets = presets.map(|(key, value)| (key.into(), value.into())).collect();
        loaded = load(files, sources)?;
    }
    siblings::check(&mut loaded, &initial_controllers, &topics)?;
    if let Some(warning) = expectations.check(&loaded.settings)? {
        warn(&warning);
    }

    let on_started = async |broker: &Arc<Broker>, addresses: &[SocketAddr]| {
        topics::create(broker, topics).await?;
        address_file.publish(files, &broker.settings, addresses);
        Ok(ready_lines(env.clock.wall(), broker.settings.node_id))
    };
    serve(env, loaded, control, on_started)
}

/// `on_started` returns the lines that tell of the start.
fn serve(
    env: &Env,
    loaded: Loaded,
    control: Option<String>,
    on_started: impl AsyncFnOnce(&Arc<Broker>, &[SocketAddr]) -> Result<String, CommandError>,
) -> Result<ExitCode, CommandError> {
    if let Some(address) = control {
        return controlled::run(env, &address, loaded, async |node| {
            let broker =
                node.internals().ok_or_else(|| failed("a control has stopped the broker"))?;
            write_line(io::stdout, on_started(&broker, node.listeners().1).await?);
            Ok(())
        });
    }
    let durability = loaded.settings.topic_defaults.durability;
    run_loaded(env, loaded, async |running| {
        let lines = on_started(running.broker(), running.addresses()).await?;
        announce(env, running, durability);
        write_line(io::stdout, lines);
        Ok(())
    })
}

/// Runs the init scripts ahead of the start, for a command that goes on to use what they write.
pub(super) fn set_up(env: &Env) -> Result<(), CommandError> {
    let files = env.files.as_ref();
    let root = Path::new("/");
    let variables = &Variables::new(env::variables());
    Links::find(files, root, variables).update(&paths::mount_table(files));
    InitScripts::find(files, root, variables, None)?.set_up()?.inspect(|text| warn(text));
    Ok(())
}

/// Loads the settings that say where the broker keeps its data.
pub(crate) fn load_for_tool(
    files: &dyn FileSystem,
    arguments: BrokerArguments,
) -> Result<Loaded, CommandError> {
    load(files, sources(files, arguments, Variables::new(env::variables()))?)
}

fn sources(
    files: &dyn FileSystem,
    mut arguments: BrokerArguments,
    mut variables: Variables,
) -> Result<Sources, CommandError> {
    arguments.config = paths::choose_config(files, Path::new("/"), &variables, arguments.config)?;
    if let Some(chosen) = &arguments.config {
        let unread = paths::unread_config_files(files, Path::new("/"), &variables, chosen);
        unread
            .iter()
            .for_each(|path| warn(&format!("{path:?} is not read, because {chosen:?} is")));
    }
    let sources = arguments.sources(files).map_err(usage)?;
    variables.resolve_escapes()?;
    variables.translate_advertised_host(&sources);
    Ok(Sources { variables: variables.into_settings(), ..sources })
}

/// Loads the settings. Unless the operator chose a data directory, looks for one at the paths of
/// Kafka's images.
fn load(files: &dyn FileSystem, mut sources: Sources) -> Result<Loaded, CommandError> {
    let load = |sources: &Sources| BrokerArguments::load_sources(files, sources).map_err(usage);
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
