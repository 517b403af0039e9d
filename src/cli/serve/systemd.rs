//! Notifies systemd of the broker's state, for a unit with `Type=notify` (`sd_notify(3)`).
//!
//! One thread sends all notifications, because a send blocks while systemd's socket is full.
//! Without `NOTIFY_SOCKET` there is no thread.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use highwater_env::{self as env, Clock};
use highwater_observe::{Health, Metrics, warn};
use sd_notify::NotifyState;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::task::JoinHandle;

const INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The shortest time between two periodic notifications, whatever `WatchdogSec` is.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// A quarter of the watchdog timeout leaves room for two late notifications.
const INTERVALS_PER_WATCHDOG_TIMEOUT: u32 = 4;

/// Each notification during startup moves the start timeout this far ahead.
const START_EXTENSION_MICROS: u32 = 60_000_000;

/// How long the process waits at exit for notifications that have not been sent.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The status is cut to this length; systemd drops datagrams of more than 4 KiB.
const STATUS_CHARS_MAX: usize = 500;

/// Reports the broker's stage to systemd until it is dropped.
pub(super) struct Systemd(Option<Channels>);

struct Channels {
    /// Carries one message for each change of the stage.
    stages: Sender<Stage>,
    /// Disconnects when the thread ends.
    finished: Receiver<()>,
}

pub(super) enum Stage {
    Starting,
    Ready(Arc<Health>, Arc<Metrics>),
    /// The broker has left its cluster.
    JoiningAgain,
    Stopping,
}

impl Systemd {
    /// Reports that startup is in progress. Must be called within the runtime.
    pub(super) fn starting(clock: &Arc<dyn Clock>) -> Self {
        if std::env::var_os("NOTIFY_SOCKET").is_none() {
            return Self(None);
        }
        let (stages, received) = mpsc::channel();
        let (done, finished) = mpsc::channel();
        let watchdog = sd_notify::watchdog_enabled().map(|timeout| Watchdog::new(clock, timeout));
        let spawned = env::spawn_thread("systemd", move || {
            report(&received, watchdog);
            drop(done);
        });
        if let Err(error) = spawned {
            warn!(%error, "failed to start the thread that notifies systemd; the unit's start will time out");
        }
        Self(Some(Channels { stages, finished }))
    }

    pub(super) fn enter(&self, stage: Stage) {
        if let Some(channels) = &self.0 {
            // This fails only if the thread did not start, which has been logged.
            let _ = channels.stages.send(stage);
        }
    }
}

impl Drop for Systemd {
    fn drop(&mut self) {
        if let Some(Channels { stages, finished }) = self.0.take() {
            drop(stages);
            let _ = finished.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

/// Sends a notification at each new stage and at each interval, until `stages` disconnects.
fn report(stages: &Receiver<Stage>, mut watchdog: Option<Watchdog>) {
    let interval = watchdog.as_ref().map_or(INTERVAL_MAX, Watchdog::interval);
    let mut stage = Stage::Starting;
    let mut is_announced = false;
    let mut is_failing = false;
    loop {
        let status = stage.status();
        let mut states = vec![NotifyState::Status(&status)];
        match stage {
            Stage::Starting => states.push(NotifyState::ExtendTimeoutUsec(START_EXTENSION_MICROS)),
            Stage::Ready(..) if !is_announced => states.push(NotifyState::Ready),
            Stage::Stopping if !is_announced => states.push(NotifyState::Stopping),
            Stage::Ready(..) | Stage::JoiningAgain | Stage::Stopping => {}
        }
        if watchdog.as_mut().is_some_and(Watchdog::runtime_has_responded) {
            states.push(NotifyState::Watchdog);
        }
        let sent = notify(&states);
        if let (Err(error), false) = (&sent, is_failing) {
            warn!(%error, "failed to notify systemd at NOTIFY_SOCKET; retrying");
        }
        is_failing = sent.is_err();
        is_announced |= sent.is_ok();
        match stages.recv_timeout(interval) {
            Ok(next) => {
                stage = next;
                is_announced = false;
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Like `sd_notify::notify`, which cannot reach a socket in the abstract namespace (`@name`).
fn notify(states: &[NotifyState<'_>]) -> io::Result<()> {
    let address = std::env::var("NOTIFY_SOCKET").unwrap_or_default();
    let Some(name) = address.strip_prefix('@') else { return sd_notify::notify(states) };
    let message: String = states.iter().map(|state| format!("{state}\n")).collect();
    let socket = Socket::new(Domain::UNIX, Type::DGRAM, None)?;
    socket.send_to(message.as_bytes(), &SockAddr::unix(format!("\0{name}"))?).map(drop)
}

impl Stage {
    /// The line that `systemctl status` shows.
    fn status(&self) -> String {
        match self {
            Self::Starting => "starting".to_owned(),
            Self::Ready(health, metrics) => {
                match (health.why_not_ready(), metrics.recovery_logs_left.get()) {
                    (Some(reason), _) => format!("degraded: {}", single_line(&reason)),
                    (None, ..=0) => "serving".to_owned(),
                    (None, logs) => format!("serving; logs left to recover: {logs}"),
                }
            }
            Self::JoiningAgain => "degraded: joining the cluster again".to_owned(),
            Self::Stopping => "stopping".to_owned(),
        }
    }
}

/// A line break would start a new assignment in the notification.
fn single_line(text: &str) -> String {
    text.replace('\n', "; ").chars().take(STATUS_CHARS_MAX).collect()
}

/// Checks that the async runtime still runs tasks and fires timers.
///
/// It does not check the disks: a restart does not help a slow one.
struct Watchdog {
    clock: Arc<dyn Clock>,
    timeout: Duration,
    probe: JoinHandle<()>,
}

impl Watchdog {
    fn new(clock: &Arc<dyn Clock>, timeout: Duration) -> Self {
        Self { clock: Arc::clone(clock), timeout, probe: Self::probe(&**clock) }
    }

    fn interval(&self) -> Duration {
        (self.timeout / INTERVALS_PER_WATCHDOG_TIMEOUT).clamp(INTERVAL_MIN, INTERVAL_MAX)
    }

    /// Whether the runtime has completed the current probe. If so, starts the next one.
    fn runtime_has_responded(&mut self) -> bool {
        let has_responded = self.probe.is_finished();
        if has_responded {
            self.probe = Self::probe(&*self.clock);
        }
        has_responded
    }

    fn probe(clock: &dyn Clock) -> JoinHandle<()> {
        env::spawn(clock.sleep(Duration::from_millis(1)))
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::Env;
    use highwater_observe::Phase;

    use super::*;

    /// The test's runtime has one thread, so it is stalled whenever the test does not await.
    #[tokio::test]
    async fn the_watchdog_is_fed_only_while_the_runtime_runs() {
        let mut watchdog = Watchdog::new(&Env::system().clock, Duration::from_secs(1));
        for _ in 0..2 {
            assert!(!watchdog.runtime_has_responded());
            assert!(!watchdog.runtime_has_responded());
            (&mut watchdog.probe).await.unwrap();
            assert!(watchdog.runtime_has_responded());
        }
    }

    #[test]
    fn the_status_shows_recovery_and_failures_on_one_bounded_line() {
        let health = Arc::<Health>::default();
        let metrics = Arc::<Metrics>::default();
        let stage = Stage::Ready(Arc::clone(&health), Arc::clone(&metrics));
        health.enter(Phase::Ready);
        metrics.recovery_logs_left.add(3);
        assert_eq!(stage.status(), "serving; logs left to recover: 3");

        health.directory_failed("/a\nSTOPPING=1".into(), "€".repeat(5_000));
        let status = stage.status();
        assert!(status.starts_with("degraded: log directory /a; STOPPING=1 is offline: €"));
        assert!(status.len() < 4_000);
    }
}
