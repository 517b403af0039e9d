//! The entry point of the binary: selects what to run and turns its result into an exit code.

use std::io::{self, Write};
use std::process::ExitCode;

use highwater_cli_base::CommandError;
use highwater_cli_base::process::write_line;
use highwater_env::Env;

use super::command_line::parser;
use super::{AnyCommand, CommandLine, dev, serve};

/// Runs the process's command line.
///
/// The exit code is 0 on success or after a requested shutdown, 1 after a failure, and 2 for an
/// invalid command line or configuration.
pub fn main() -> ExitCode {
    if let Some(code) = super::kafka_tools::run_if_called_as_tool() {
        return code;
    }
    let env = Env::system();
    if let Some(result) = serve::container::run_by_name(&env, parser) {
        return result.unwrap_or_else(|e| report_broker_failure(&e));
    }
    let arguments = CommandLine::parse();
    match arguments.command {
        Some(command) => match command.as_dev() {
            Some(arguments) => dev::run(arguments).unwrap_or_else(|e| report_broker_failure(&e)),
            None => run_command(command),
        },
        None => serve::run(&env, &arguments.broker).unwrap_or_else(|e| report_broker_failure(&e)),
    }
}

fn run_command(command: AnyCommand) -> ExitCode {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let result = command.run(&mut out).and_then(|()| Ok(out.flush()?));
    drop(out);
    match result {
        Err(error) if error.exit_code() != 0 => {
            // If writing to standard error fails, there is nowhere left to report it.
            let _ = writeln!(io::stderr(), "highwater: {error}");
            ExitCode::from(error.exit_code())
        }
        Ok(()) | Err(_) => ExitCode::SUCCESS,
    }
}

/// Reports why a broker exits, without waiting for long on an unread standard error.
fn report_broker_failure(error: &CommandError) -> ExitCode {
    write_line(io::stderr, format!("highwater: {error}"));
    ExitCode::from(error.exit_code())
}
