//! The signals that end `highwater dev`, or that it forwards to its command.

use std::io;

use highwater_cli_base::process::Signals;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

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
