//! `kafka-storage`: generates a cluster id, and formats and describes log directories.
//!
//! Formatting writes `meta.properties`. The broker creates the metadata log at its first start, as
//! it does in an empty directory, unless `--add-scram` needs it earlier.

use std::io::Write;
use std::path::{Path, PathBuf};

use highwater_app::{Preflight, StartError, sasl};
use highwater_cli_base::broker_arguments::BrokerArguments;
use highwater_cli_base::kafka_tools::{
    Exception, Failure, Flag, Flags, Tool, flag, unsupported, warn,
};
use highwater_config::BrokerSettings;
use highwater_env::Env;
use highwater_security::sasl::scram::{ScramUser, parse_user};
use highwater_storage::{FoundDirectory, MetaProperties};

use crate::serve::container;

pub(super) const TOOL: Tool = Tool {
    uses_argparse: true,
    ..Tool::new("kafka-storage", "usage: kafka-storage {info,format,random-uuid} ...", FLAGS, run)
};

const FLAGS: &[Flag] = &[
    flag("config|c", "<file>", "The broker's configuration file."),
    flag("cluster-id|t", "<id>", "The cluster id to format with."),
    flag("ignore-formatted|g", "", "Skip directories that are already formatted."),
    flag("standalone|s", "", "Format for a quorum of this node alone, as is always done."),
    flag("add-scram|S", "<user>", "Create a user: SCRAM-SHA-256=[name=alice,password=secret]."),
    flag("release-version|r", "<release>", "Has no effect; the broker chooses its levels."),
    flag("feature|f", "<name=level>", "Likewise."),
    unsupported("no-initial-controllers|N|initial-controllers|I"),
];

/// The `metadata.version` at which the broker creates a metadata log.
const RELEASE: &str = "4.0-IV3";

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let env = Env::system();
    let operands: Vec<&str> = flags.operands.iter().map(String::as_str).collect();
    let format_only = flags.among(&["cluster-id", "ignore-formatted", "standalone", "add-scram"]);
    match (&operands[..], format_only.first()) {
        (["format"], _) => format(&env, flags, out),
        (["info"], None) => info(&env, &settings(&env, flags)?, out),
        (["random-uuid"], None) => Ok(writeln!(out, "{}", env.random.uuid())?),
        (["info" | "random-uuid"], Some(name)) => Err(usage(&format!("--{name} needs format"))),
        ([command @ ("version-mapping" | "feature-dependencies"), ..], _) => {
            Err(Failure::unsupported(command))
        }
        _ => Err(usage("expected one command: info, format or random-uuid")),
    }
}

fn usage(message: &str) -> Failure {
    Failure::usage(format!("kafka-storage: error: {message}"))
}

/// Loads the settings as the broker will, so that both agree on the node id and the directories.
fn settings(env: &Env, flags: &Flags) -> Result<BrokerSettings, Failure> {
    let file = flags.value("config")?.ok_or_else(|| usage("argument --config/-c is required"))?;
    let arguments = BrokerArguments { config: Some(file.into()), ..Default::default() };
    let loaded = container::load_for_tool(env.files.as_ref(), arguments);
    Ok(loaded.map_err(|error| Failure::Message(error.to_string()))?.settings)
}

/// The metadata directory comes first, because the broker refuses to start if only others are
/// formatted.
fn directories(settings: &BrokerSettings) -> impl Iterator<Item = &PathBuf> {
    let others = settings.log_dirs.iter().filter(|path| **path != settings.metadata_log_dir);
    std::iter::once(&settings.metadata_log_dir).chain(others)
}

/// Does not lock the directory, so that it works beside a running broker.
fn identity(env: &Env, directory: &Path) -> Result<Option<MetaProperties>, String> {
    let path = directory.join(MetaProperties::FILE_NAME);
    let failed = |reason: String| format!("Error loading {}: {reason}", path.display());
    let bytes = env.files.read(&path).map_err(|error| failed(error.to_string()))?;
    let decode = |bytes: Vec<u8>| MetaProperties::decode(&bytes);
    bytes.map(decode).transpose().map_err(|error| failed(error.to_string()))
}

fn format(env: &Env, flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let cluster_id = flags.value("cluster-id")?.filter(|id| !id.is_empty());
    let cluster_id = cluster_id.ok_or_else(|| usage("argument --cluster-id/-t is required"))?;
    let settings = settings(env, flags)?;
    let failed = |error: &dyn std::error::Error| Failure::Message(error.to_string());
    let users = flags.values("add-scram").into_iter().map(|spec| parse_user(spec, &*env.random));
    let users: Result<Vec<_>, _> = users.collect();
    let users = users.map_err(|error| Failure::Message(format!("Invalid --add-scram: {error}")))?;
    for name in flags.among(&["release-version", "feature"]) {
        warn(&format!("--{name} has no effect; the broker chooses its feature levels"));
    }
    // Every directory is checked before the first is written.
    let mut empty = Vec::new();
    for path in directories(&settings) {
        let Some(found) = identity(env, path).map_err(Failure::Message)? else {
            empty.push(
                FoundDirectory::inspect(env, path, settings.node_id).map_err(|e| failed(&e))?,
            );
            continue;
        };
        expect_same(path, "cluster.id", cluster_id, &found.cluster_id)?;
        if settings.node_id_given {
            expect_same(
                path,
                "node.id",
                &settings.node_id.to_string(),
                &found.node_id.to_string(),
            )?;
        }
        if !flags.has("ignore-formatted") {
            return Err(Failure::Message(format!(
                "Log directory {} is already formatted. Use --ignore-formatted to ignore this \
                 directory and format the others.",
                path.display()
            )));
        }
    }
    if empty.is_empty() {
        writeln!(out, "All of the log directories are already formatted.")?;
    }
    // As in Kafka, a cluster that exists gets no users, so the command can run before every start.
    let is_new = empty.iter().any(|directory| directory.path() == settings.metadata_log_dir);
    for directory in empty {
        let kind = match (directory.path() == settings.metadata_log_dir, flags.has("standalone")) {
            (true, true) => "dynamic metadata voter",
            (true, false) => "metadata",
            (false, _) => "data",
        };
        let path = directory.path().display().to_string();
        let formatted = directory.claim(Some(cluster_id), None).map_err(|error| failed(&error))?;
        formatted.sync_dir().map_err(|e| Failure::Message(format!("cannot sync {path}: {e}")))?;
        writeln!(out, "Formatting {kind} directory {path} with metadata.version {RELEASE}.")?;
    }
    if is_new && !users.is_empty() {
        add_users(env, settings, &users).map_err(|error| failed(&error))?;
    }
    Ok(())
}

/// Creates the metadata log with `users` in it.
fn add_users(env: &Env, settings: BrokerSettings, users: &[ScramUser]) -> Result<(), StartError> {
    let claimed = Preflight::read(env, settings)?.claim(env)?;
    sasl::create_users(&claimed.metadata, users)?;
    // The users are durable. After a failed close, the broker starts as it does after a crash.
    let _ = claimed.metadata.close();
    Ok(())
}

fn expect_same(directory: &Path, key: &str, expected: &str, found: &str) -> Result<(), Failure> {
    if expected == found {
        return Ok(());
    }
    let path = directory.join(MetaProperties::FILE_NAME);
    let message =
        format!("Invalid {key} in: {}. Expected {expected}, but read {found}", path.display());
    Err(Failure::Thrown(Exception::new("java.lang.RuntimeException", &message)))
}

fn info(env: &Env, settings: &BrokerSettings, out: &mut dyn Write) -> Result<(), Failure> {
    let mut found = Vec::new();
    let mut problems = Vec::new();
    let mut first: Option<MetaProperties> = None;
    let mut paths: Vec<&PathBuf> = directories(settings).collect();
    paths.sort();
    for path in paths {
        let name = path.display();
        if matches!(env.files.stat(path), Ok(None)) {
            problems.push(format!("{name} does not exist"));
            continue;
        }
        found.push(name.to_string());
        match identity(env, path) {
            Err(problem) => problems.push(problem),
            Ok(None) => problems.push(format!("{name} is not formatted.")),
            Ok(Some(meta)) => {
                let first = first.get_or_insert_with(|| meta.clone());
                if first.cluster_id != meta.cluster_id {
                    problems.push("Mismatched cluster IDs between storage directories.".to_owned());
                } else if first.node_id != meta.node_id {
                    problems.push("Mismatched node IDs between storage directories.".to_owned());
                }
            }
        }
    }
    write_list(["log directory", "log directories"], &found, out)?;
    if let Some(MetaProperties { cluster_id, node_id, directory_id }) = first {
        let directory = directory_id.map(|id| format!("directory.id={id}, ")).unwrap_or_default();
        let fields = format!("cluster.id={cluster_id}, {directory}node.id={node_id}, version=1");
        writeln!(out, "Found metadata: {{{fields}}}\n")?;
    }
    write_list(["problem", "problems"], &problems, out)?;
    if problems.is_empty() { Ok(()) } else { Err(Failure::Reported) }
}

fn write_list(
    [one, many]: [&str; 2],
    items: &[String],
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if !items.is_empty() {
        let noun = if items.len() == 1 { one } else { many };
        writeln!(out, "Found {noun}:\n  {}\n", items.join("\n  "))?;
    }
    Ok(())
}
