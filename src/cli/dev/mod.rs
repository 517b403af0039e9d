//! `highwater dev`: a test broker or a [`TestCluster`] as a process.
//!
//! Every way out of [`run`] drops the brokers, which removes their data.

mod arguments;
mod child;
mod ready_file;

use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use highwater_cli_base::CommandError;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::process::write_line;
use highwater_cli_files::backup::restore::restore_into;
use highwater_env::{self as env, Disk};
use highwater_testing::{BrokerError, ClusterBroker, TestCluster};
use serde_json::{Value, json};
use tokio::sync::oneshot;

pub(super) use self::arguments::DevArguments;
use self::child::ExitSignals;
use self::ready_file::{Readers, ReadyFile};
use super::controls::{ControlPort, url};
use super::serve::container::AddressFile;
use super::serve::start_logging;

/// Runs a throwaway broker until a signal arrives or its command exits.
pub(super) fn run(arguments: &DevArguments) -> Result<ExitCode, CommandError> {
    let settings = arguments.broker().settings(arguments.brokers()).map_err(command_error)?;
    let _logging = start_logging(&settings, io::stderr)?;
    ControlPort::runtime()?.block_on(serve(arguments))
}

async fn serve(arguments: &DevArguments) -> Result<ExitCode, CommandError> {
    // Install the handlers first: a signal must not kill the process once it has a directory.
    let mut signals = ExitSignals::new().map_err(failed_to("handle signals"))?;
    let path = arguments.ready_file.as_deref().filter(|path| !is_standard_output(path));
    let ready_file = path.map(ReadyFile::claim).transpose()?;
    let controls = ControlPort::bind(&arguments.control).await?;
    let cluster = Arc::new(launch(arguments)?);
    let control_url = controls.serve(Arc::clone(&cluster));
    if let Some(file) = &ready_file {
        let readers = cluster.command_config().map_or(Readers::Default, |_| Readers::Owner);
        file.write(&describe(&cluster, &control_url), readers)?;
    }
    let (settings, bound) = cluster.brokers()[0].listeners();
    AddressFile(arguments.address_file.clone()).publish(&Disk, settings, bound);
    announce(arguments, &cluster, &control_url);
    let code = wait_for_exit(arguments, &cluster, &control_url, &mut signals).await;
    let code = code.and_then(|code| conclude(arguments, &cluster, code));
    // The runtime would wait for the controls in progress.
    cluster.discard_brokers();
    code
}

fn launch(arguments: &DevArguments) -> Result<TestCluster, CommandError> {
    let Some(archive) = arguments.from_dir.as_deref().filter(|path| path.is_file()) else {
        return arguments.broker().launch(arguments.brokers()).map_err(command_error);
    };
    let restored = tempfile::tempdir().map_err(failed_to("create a directory"))?;
    restore_into(archive, restored.path())?;
    arguments.broker().from_dir(restored.path()).launch(arguments.brokers()).map_err(command_error)
}

async fn wait_for_exit(
    arguments: &DevArguments,
    cluster: &TestCluster,
    control_url: &str,
    signals: &mut ExitSignals,
) -> Result<ExitCode, CommandError> {
    if let [program, rest @ ..] = arguments.command.as_slice() {
        let command_config = cluster.command_config().unwrap_or_default();
        let command_config = command_config.to_string_lossy();
        let gateway_url = cluster.brokers()[0].gateway_url().unwrap_or_default();
        let variables = [
            ("KAFKA_BOOTSTRAP_SERVERS", cluster.bootstrap_servers()),
            ("HIGHWATER_CONTROL_URL", control_url),
            ("HIGHWATER_GATEWAY_URL", gateway_url),
            // The default address of the other `highwater` commands.
            ("HIGHWATER_BROKER", cluster.bootstrap_servers()),
            // Their credentials. The caller's are for another cluster, and empty means none.
            ("HIGHWATER_COMMAND_CONFIG", &*command_config),
            ("HIGHWATER_PROFILE", ""),
        ];
        return child::run(program, rest, &variables, signals).await;
    }
    tokio::select! {
        _ = signals.next() => {}
        closed = stdin_closed(), if arguments.exit_on_stdin_close => closed?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the report of a run that has failed, and with `--strict` fails one that has lost records.
fn conclude(
    arguments: &DevArguments,
    cluster: &TestCluster,
    code: ExitCode,
) -> Result<ExitCode, CommandError> {
    let has_failed = code != ExitCode::SUCCESS;
    if !has_failed && !arguments.strict {
        return Ok(code);
    }
    let report = cluster.report();
    let strict_failure = report.strict_failure();
    if !has_failed && strict_failure.is_none() {
        return Ok(code);
    }
    write_line(
        io::stderr,
        format!("highwater: report of the run\n{}", report.to_string().trim_end()),
    );
    match strict_failure {
        Some(failure) if !has_failed => Err(CommandError::Failed(format!("--strict: {failure}"))),
        _ => Ok(code),
    }
}

fn is_standard_output(path: &Path) -> bool {
    path == Path::new("-")
}

/// The content of the ready file.
fn describe(cluster: &TestCluster, control_url: &str) -> String {
    let mut ready = json!({
        "bootstrap": cluster.bootstrap_servers(),
        "control": control_url,
        "data_dir": cluster.data_dir().to_string_lossy(),
        "pid": std::process::id(),
    });
    add_urls(&mut ready, &cluster.brokers()[0]);
    if !cluster.is_single_node() {
        ready["brokers"] = cluster.brokers().iter().map(describe_broker).collect();
    }
    let client = cluster.client_settings();
    ready["consumer"] =
        json!({ "java": client.java_consumer(), "librdkafka": client.librdkafka_consumer() });
    if let Some(path) = cluster.command_config() {
        ready["client"] = json!({ "java": client.java(), "librdkafka": client.librdkafka() });
        ready["command_config"] = path.to_string_lossy().into();
    }
    ready.to_string()
}

fn describe_broker(member: &ClusterBroker) -> Value {
    let mut entry = json!({ "id": member.id(), "address": member.address() });
    add_urls(&mut entry, member);
    entry
}

fn add_urls(entry: &mut Value, member: &ClusterBroker) {
    if let Some(address) = member.http_address() {
        entry["http"] = url(address).into();
    }
    if let Some(url) = member.gateway_url() {
        entry["gateway"] = url.into();
    }
}

/// Prints where the broker is. With a command, standard output belongs to the command.
fn announce(arguments: &DevArguments, cluster: &TestCluster, control_url: &str) {
    if arguments.ready_file.as_deref().is_some_and(is_standard_output) {
        write_line(io::stdout, describe(cluster, control_url));
    } else if arguments.command.is_empty() {
        let version = env!("CARGO_PKG_VERSION");
        let address = cluster.bootstrap_servers();
        let directory = cluster.data_dir().display();
        let mut line = format!(
            "highwater {version} listening on {address}, controls on {control_url}, temporary data in {directory}"
        );
        if let Some(path) = cluster.command_config() {
            line += &format!(", client settings in {}", path.display());
        }
        if let Some(url) = cluster.brokers()[0].gateway_url() {
            line += &format!("\nconsole, REST, gRPC and schema registry on {url}");
        }
        write_line(io::stdout, line);
    }
}

/// Completes at the end of standard input. A read cannot be cancelled, so its thread is detached.
async fn stdin_closed() -> Result<(), CommandError> {
    let (open, closed) = oneshot::channel::<()>();
    env::spawn_thread("stdin", move || {
        // A read error also means that the parent is gone.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        drop(open);
    })
    .map_err(failed_to("start a thread"))?;
    let _ = closed.await;
    Ok(())
}

fn command_error(error: BrokerError) -> CommandError {
    match error {
        BrokerError::Settings(_) => CommandError::Usage(error.to_string()),
        BrokerError::Topic { .. } => {
            CommandError::Usage(printable(&error.to_string()).into_owned())
        }
        _ => CommandError::Failed(error.to_string()),
    }
}

fn failed_to(action: &'static str) -> impl FnOnce(io::Error) -> CommandError {
    move |source| command_error(BrokerError::system(action)(source))
}
