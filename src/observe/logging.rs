//! Logging to standard output, one line with fields per event.
//!
//! A dedicated thread writes the lines, so that a full pipe never blocks request handling. Up to
//! [`QUEUED_LINES_MAX`] lines are queued. Further ones are dropped, and their number is reported
//! once the queue drains.

use std::io::{self, Write};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Once};
use std::time::Duration;

use highwater_env as env;
use parking_lot::{Condvar, Mutex};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;

use super::loggers;
use crate::error;

pub const QUEUED_LINES_MAX: usize = 4096;

/// How long process exit waits for queued lines, since standard output may be blocked forever.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
#[error(
    "`{filter}` is not a valid log filter: {reason}; expected error, warn, info, debug, trace, or pairs such as info,highwater::log=debug"
)]
pub struct InvalidLogFilter {
    filter: String,
    reason: String,
}

/// Checks a filter such as `info` or `info,highwater::log=debug`.
pub fn check_log_filter(filter: &str) -> Result<(), InvalidLogFilter> {
    parse_filter(filter).map(drop)
}

fn parse_filter(filter: &str) -> Result<EnvFilter, InvalidLogFilter> {
    let invalid = |reason: String| InvalidLogFilter { filter: filter.to_owned(), reason };
    // A bare word other than a level would be parsed as a crate name, and nothing would be logged.
    let bare = |part: &&str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric());
    let mut words = filter.split(',').map(str::trim).filter(bare);
    if let Some(word) = words.find(|word| word.parse::<LevelFilter>().is_err()) {
        return Err(invalid(format!("{word} is not a log level")));
    }
    EnvFilter::builder().parse(filter).map_err(|e| invalid(e.to_string()))
}

/// The guard returned by [`start_logging`]. Dropping it flushes the queued lines, waiting at most
/// two seconds.
#[derive(Debug)]
pub struct Logging {
    lines: Arc<LineQueue>,
}

/// Starts logging with `filter`. If the process already has a global subscriber, that one stays in
/// effect.
pub fn start_logging(filter: &str) -> Result<Logging, InvalidLogFilter> {
    start_logging_to(filter, io::stdout)
}

/// Like [`start_logging`], with `stream` in place of standard output.
pub fn start_logging_to<W: Write + 'static>(
    filter: &str,
    stream: fn() -> W,
) -> Result<Logging, InvalidLogFilter> {
    let parsed = parse_filter(filter)?;
    let (sender, receiver) = sync_channel(QUEUED_LINES_MAX);
    let lines = Arc::new(LineQueue { sender: Mutex::new(Some(sender)), ..LineQueue::default() });
    let for_writer = Arc::clone(&lines);
    // The thread is not joined; `LineQueue::finished` signals its exit.
    let writer = env::spawn_thread("log-writer", move || {
        write_lines(&receiver, &for_writer, &mut stream());
        *for_writer.is_finished.lock() = true;
        for_writer.finished.notify_all();
    });
    *lines.is_finished.lock() = writer.is_err();
    let builder = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(LineWriter(Arc::clone(&lines)))
        .with_env_filter(parsed)
        .with_filter_reloading();
    let handle = builder.reload_handle();
    // This fails only if a subscriber is already installed, whose settings then apply.
    if tracing::subscriber::set_global_default(builder.finish()).is_ok() {
        // The global subscriber is never dropped, so reloading cannot fail.
        loggers::install(filter, Box::new(move |filter| drop(handle.reload(filter))));
    }
    Ok(Logging { lines })
}

impl Drop for Logging {
    fn drop(&mut self) {
        // Without a sender, the thread exits once it has drained the queue.
        self.lines.sender.lock().take();
        let mut is_finished = self.lines.is_finished.lock();
        self.lines.finished.wait_while_for(&mut is_finished, |done| !*done, FLUSH_TIMEOUT);
    }
}

#[derive(Debug, Default)]
struct LineQueue {
    sender: Mutex<Option<SyncSender<Vec<u8>>>>,
    dropped: AtomicU64,
    /// The writing thread has ended, or never started.
    is_finished: Mutex<bool>,
    finished: Condvar,
}

fn write_lines(receiver: &Receiver<Vec<u8>>, lines: &LineQueue, out: &mut impl Write) {
    while let Ok(line) = receiver.recv() {
        // A closed standard output must not stop the broker.
        let _ = out.write_all(&line);
        let dropped = lines.dropped.swap(0, Relaxed);
        if dropped > 0 {
            let _ = writeln!(
                out,
                "{dropped} log lines dropped: standard output was not read fast enough"
            );
        }
        let _ = out.flush();
    }
}

/// Creates one [`Line`] per event.
#[derive(Clone, Debug)]
struct LineWriter(Arc<LineQueue>);

/// Buffers one event and queues it when dropped.
struct Line {
    lines: Arc<LineQueue>,
    bytes: Vec<u8>,
}

impl<'a> MakeWriter<'a> for LineWriter {
    type Writer = Line;

    fn make_writer(&'a self) -> Line {
        Line { lines: Arc::clone(&self.0), bytes: Vec::with_capacity(256) }
    }
}

impl Write for Line {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let line = std::mem::take(&mut self.bytes);
        let sent = self.lines.sender.lock().as_ref().map(|sender| sender.try_send(line));
        if let Some(Err(TrySendError::Full(_))) = sent {
            self.lines.dropped.fetch_add(1, Relaxed);
        }
    }
}

/// Installs a panic hook that logs each panic with its location.
pub fn log_panics() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            error!(%panic, "a thread panicked; this is a bug, please report it");
            previous(panic);
        }));
    });
}

/// Rate-limits a line that clients can trigger at will to one in each interval of `SECONDS`.
#[derive(Debug, Default)]
pub struct LogInterval<const SECONDS: u64> {
    /// When the last line was allowed, plus one; 0 before the first.
    last: AtomicU64,
}

impl<const SECONDS: u64> LogInterval<SECONDS> {
    pub const fn new() -> Self {
        Self { last: AtomicU64::new(0) }
    }

    /// True if a line may be written now. The time may come from any clock, even one that steps
    /// backward.
    pub fn is_due(&self, now_seconds: u64) -> bool {
        let now = now_seconds.saturating_add(1);
        let due = |last: u64| (last == 0 || last.abs_diff(now) >= SECONDS).then_some(now);
        self.last.try_update(Relaxed, Relaxed, due).is_ok()
    }
}

#[test]
fn one_line_is_allowed_per_interval_even_if_the_clock_steps_back() {
    let interval = LogInterval::<10>::new();
    let due = [0, 0, 9, 10, 19, 500, 491, 490].map(|now| interval.is_due(now));
    assert_eq!(due, [true, false, false, true, false, true, false, true]);
}
