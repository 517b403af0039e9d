//! Runs the command of `highwater dev -- COMMAND`, and handles the signals that end either.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use highwater_cli_base::CommandError;
use highwater_cli_base::process::{Signals, write_line};
use highwater_observe::warn;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};

// The exit codes of a POSIX shell.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
const SIGNAL_BASE: i32 = 128;

/// Runs the command to its end, forwarding signals, and returns the exit code that a shell would.
pub(super) async fn run(
    program: &OsStr,
    arguments: &[OsString],
    variables: &[(&str, &str)],
    signals: &mut ExitSignals,
) -> Result<ExitCode, CommandError> {
    let mut child = match Command::new(program).args(arguments).envs(variables.to_vec()).spawn() {
        Ok(child) => child,
        Err(error) => {
            write_line(io::stderr, format!("highwater: cannot run {program:?}: {error}"));
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            return Ok(ExitCode::from(if is_missing { NOT_FOUND } else { NOT_EXECUTABLE }));
        }
    };
    loop {
        tokio::select! {
            status = child.wait() => {
                let failed = |e| CommandError::Failed(format!("failed to wait for {program:?}: {e}"));
                return status.map(exit_code).map_err(failed);
            }
            signal = signals.next() => forward(signal, &child),
        }
    }
}

fn forward(signal: Signal, child: &Child) {
    // A terminal sends these to the command itself, and a second Ctrl-C would abort its cleanup.
    if [Signal::INT, Signal::QUIT].contains(&signal) && io::stdin().is_terminal() {
        return;
    }
    // The child has not been reaped, so its id cannot belong to another process.
    let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    if let Some(Err(error)) = pid.map(|pid| kill_process(pid, signal)) {
        warn!(?signal, %error, "failed to forward a signal to the command");
    }
}

fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or_else(|| Some(SIGNAL_BASE + status.signal()?));
    code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
}

/// The broker's signals, and SIGQUIT, whose default action would leave the data behind.
pub(super) struct ExitSignals {
    broker: Signals,
    quit: unix::Signal,
}

impl ExitSignals {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self { broker: Signals::new()?, quit: unix::signal(SignalKind::quit())? })
    }

    /// Waits for the next signal. Cancel safe.
    pub(super) async fn next(&mut self) -> Signal {
        tokio::select! {
            name = self.broker.next() => match name {
                "SIGINT" => Signal::INT,
                "SIGHUP" => Signal::HUP,
                _ => Signal::TERM,
            },
            _ = self.quit.recv() => Signal::QUIT,
        }
    }
}
