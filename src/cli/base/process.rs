//! What a long-running process needs: the signals that stop it, and output that cannot block it.

use std::io::{self, Write};
use std::sync::mpsc;
use std::time::Duration;

use highwater_env::{self as env, Clock};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals within this time of the first are treated as duplicates, because `timeout` and some
/// supervisors signal both the process and its group.
const REPEATED_SIGNAL_GRACE: Duration = Duration::from_secs(1);

/// How long the broker waits for a write to standard output or standard error.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The signals that stop the broker: SIGTERM, SIGINT and, as in Kafka, SIGHUP.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// `None` under `nohup`.
    hangup: Option<Signal>,
}

impl Signals {
    pub fn new() -> io::Result<Self> {
        let hangup = (!env::is_hangup_ignored()).then(|| signal(SignalKind::hangup()));
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: hangup.transpose()?,
        })
    }

    /// Waits for the next signal and returns its name. Cancel safe.
    pub async fn next(&mut self) -> &'static str {
        let hangup = self.hangup.as_mut();
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            Some(()) = async { hangup?.recv().await } => "SIGHUP",
        }
    }

    /// Waits for a second signal, which aborts the clean shutdown, and returns its name. SIGHUP
    /// does not count, because it only means that the terminal has closed.
    pub async fn repeated(&mut self, clock: &dyn Clock) -> &'static str {
        self.hangup = None;
        let duplicates = async {
            loop {
                self.next().await;
            }
        };
        let _: Result<(), _> = clock.timeout(REPEATED_SIGNAL_GRACE, duplicates).await;
        self.next().await
    }
}

/// Writes a line from a separate thread, so that a full, closed or unread stream can neither kill
/// the broker nor block signal handling.
pub fn write_line<W: Write + 'static>(stream: fn() -> W, line: String) {
    let write = move || drop(stream().write_all(format!("{line}\n").as_bytes()));
    let (done, finished) = mpsc::channel::<()>();
    let on_thread = write.clone();
    let spawned = env::spawn_thread("write-line", move || {
        on_thread();
        drop(done);
    });
    match spawned {
        Ok(_) => finished.recv_timeout(WRITE_TIMEOUT).unwrap_or(()),
        Err(_) => write(),
    }
}
