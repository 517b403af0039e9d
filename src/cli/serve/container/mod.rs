//! The programs of the container image, selected by the name under which the binary is called.
//!
//! | name | purpose |
//! |---|---|
//! | `highwater-entrypoint` | runs the broker, a subcommand or another program |
//! | `kafka-server-start[.sh]` | runs the broker with the arguments of Kafka's script |
//! | `highwater-setup` | runs the init scripts, for Bitnami's `setup.sh` |
//! | `highwater-health` | the health check |
//! | `cub`, `ub` | Confluent's `kafka-ready` and `zk-ready` |
//!
//! A broker started here follows the conventions of the Apache, Confluent and Bitnami images
//! (docs/start/containers.md). An ordinary start uses none of this module.

mod access_settings;
mod bash;
mod controlled;
mod dev;
mod init_scripts;
mod links;
mod marker;
mod paths;
mod probe;
mod security;
mod siblings;
mod start;
#[cfg(test)]
mod tests;
mod topics;
mod unused;
mod users;
mod variables;

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use clap::{FromArgMatches, Parser};
use highwater_cli_base::CommandError;
use highwater_cli_base::broker_arguments::{BrokerArguments, parse_key_value};
use highwater_cli_base::process::write_line;
use highwater_env::Env;

pub(crate) use self::bash::create_users_at_start;
pub(crate) use self::probe::{AddressFile, broker_instead_of_zookeeper};
pub(crate) use self::start::load_for_tool;

/// Starts a broker with the arguments of Kafka's script of this name.
#[derive(Debug, Parser)]
#[command(name = "kafka-server-start")]
struct ServerStart {
    /// Kafka server.properties file
    file: PathBuf,
    /// Override a broker setting; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_key_value)]
    overrides: Vec<(String, String)>,
}

/// Runs the program that the process's name selects, or returns `None` for any other name.
/// `parser` defines the command line of `highwater`.
pub(crate) fn run_by_name(
    env: &Env,
    parser: fn() -> clap::Command,
) -> Option<Result<ExitCode, CommandError>> {
    let program = std::env::args_os().next()?;
    Some(match Path::new(&program).file_name()?.to_str()? {
        "highwater-entrypoint" => entrypoint(env, parser()),
        "kafka-server-start" | "kafka-server-start.sh" => server_start(env),
        "highwater-setup" => start::set_up(env).map(|()| ExitCode::SUCCESS),
        "highwater-health" => probe::health(env).map(|()| ExitCode::SUCCESS),
        "cub" | "ub" => probe::cub(env).map(|()| ExitCode::SUCCESS),
        _ => return None,
    })
}

/// Kafka's images have no entry point, so their users pass whole commands such as `bash -c ...`.
/// Ours also takes the flags and subcommands of `highwater`, with or without that name.
fn entrypoint(env: &Env, parser: clap::Command) -> Result<ExitCode, CommandError> {
    let words: Vec<OsString> = std::env::args_os().skip(1).collect();
    match words.split_first() {
        Some((first, rest)) if Path::new(first).ends_with("highwater") => {
            let mut command = Command::new(std::env::current_exe()?);
            Err(replace_process(command.arg0("highwater-entrypoint").args(rest)))
        }
        Some((first, rest)) if first == "dev" => {
            let mut command = Command::new(std::env::current_exe()?);
            Err(replace_process(command.arg(first).args(dev::prepare(env)).args(rest)))
        }
        Some((first, _)) if first == "help" || parser.find_subcommand(first).is_some() => {
            Err(replace_process(Command::new(std::env::current_exe()?).args(&words)))
        }
        Some((first, rest)) if !first.as_encoded_bytes().starts_with(b"-") => {
            Err(replace_process(Command::new(first).args(rest)))
        }
        _ => {
            let matches = parser.get_matches();
            let arguments = BrokerArguments::from_arg_matches(&matches);
            start::run(env, arguments.unwrap_or_else(|error| error.exit()))
        }
    }
}

fn server_start(env: &Env) -> Result<ExitCode, CommandError> {
    let mut words = std::env::args_os();
    if let (Some(program), Some(first)) = (words.next(), words.next())
        && first == "-daemon"
    {
        return start_daemon(Command::new(std::env::current_exe()?).arg0(program).args(words));
    }
    let ServerStart { file, overrides } = ServerStart::parse();
    let arguments = BrokerArguments { config: Some(file), set: overrides, ..Default::default() };
    start::run(env, arguments)
}

/// As with Kafka's script, this returns at once. The broker's output stays in the container's log.
fn start_daemon(command: &mut Command) -> Result<ExitCode, CommandError> {
    let id = command.stdin(Stdio::null()).process_group(0).spawn()?.id();
    write_line(std::io::stdout, format!("started the broker as process {id}"));
    Ok(ExitCode::SUCCESS)
}

/// Returns only if the program cannot be run.
fn replace_process(command: &mut Command) -> CommandError {
    let error = command.exec();
    let program = command.get_program();
    CommandError::Usage(format!(
        "{program:?} is not a highwater command, and cannot be run as a program: {error}"
    ))
}
