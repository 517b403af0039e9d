//! Kafka's command-line tools. Called through a link with one of their names, the binary takes that
//! tool's options and prints its output.
//!
//! These modules only parse options and format results. The requests are those of
//! `kafka::client`, and the logic is that of `highwater group`, `produce` and `consume`.

mod acls;
mod api_versions;
mod cluster;
mod configs;
mod consumer_groups;
mod get_offsets;
mod metadata_quorum;
mod storage;
mod topics;

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use highwater_cli_base::kafka_tools::{
    ClientConfig, Failure, Flag, Flags, Properties, Tool, flag, to_stderr, warn,
};
use highwater_cli_records::kafka_tools::{console_consumer, console_producer, producer_perf_test};
use highwater_env::Env;

use crate::serve::container::broker_instead_of_zookeeper;

const TOOLS: &[Tool] = &[
    acls::TOOL,
    api_versions::TOOL,
    cluster::TOOL,
    configs::TOOL,
    console_consumer::TOOL,
    console_producer::TOOL,
    consumer_groups::TOOL,
    get_offsets::TOOL,
    metadata_quorum::TOOL,
    producer_perf_test::TOOL,
    storage::TOOL,
    topics::TOOL,
];

const ZOOKEEPER: Flag =
    flag("zookeeper", "<host:port>", "Connect to the broker of this container instead.");

/// Runs the tool that the process was called as, with or without `.sh`. Returns `None` for any
/// other name.
pub(super) fn run_if_called_as_tool() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    let program = arguments.next()?;
    let name = Path::new(&program).file_name()?.to_str()?;
    let name = name.strip_suffix(".sh").unwrap_or(name);
    let tool = TOOLS.iter().find(|tool| tool.name == name)?;
    let Ok(arguments) = arguments.map(OsString::into_string).collect::<Result<Vec<_>, _>>() else {
        to_stderr("an argument is not valid UTF-8");
        return Some(ExitCode::FAILURE);
    };
    let mut out = io::BufWriter::new(io::stdout().lock());
    Some(match tool.main(&arguments, &mut out) {
        Ok(code) => code,
        // `kafka-topics --list | grep -q orders` is not a failure.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            to_stderr(format_args!("failed to write the output: {error}"));
            ExitCode::FAILURE
        }
    })
}

/// The configuration of a tool that has no client properties of its own.
fn admin_config(flags: &Flags) -> Result<ClientConfig, Failure> {
    const CLIENT_ID: &str = "adminclient-1";
    let mut properties = Properties::load(flags, "command-config", "command-property")?;
    for key in ["request.timeout.ms", "default.api.timeout.ms"] {
        properties.set(key, flags.value("timeout")?);
    }
    let config = if names_zookeeper(flags) && !flags.has("bootstrap-server") {
        let broker = broker_instead_of_zookeeper(&Env::system())?;
        warn(&format!("ZooKeeper is not contacted; using the broker at {broker}"));
        ClientConfig::take_for(&broker, &mut properties, CLIENT_ID)?
    } else {
        ClientConfig::take(flags, &mut properties, CLIENT_ID)?
    };
    properties.finish()?;
    Ok(config)
}

/// True for a command line of Kafka 2, whose tools wrote to ZooKeeper.
fn names_zookeeper(flags: &Flags) -> bool {
    flags.has("zookeeper") || flags.has("authorizer-properties")
}
