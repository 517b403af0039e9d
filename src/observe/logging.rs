//! Log lines: one each, readable, with fields, on standard output.
//!
//! Lines are handed to a thread of their own, so that a reader that does not read (a full pipe) never stops a thread that
//! serves. [`QUEUED_LINES_MAX`] lines wait; more are dropped, and how many is said once there is room again.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;

use crate::env;

/// Most lines that wait to be written.
pub const QUEUED_LINES_MAX: usize = 4096;

/// How long the end of the process waits for queued lines; standard output may be blocked for good.
const FLUSH_WITHIN: Duration = Duration::from_secs(2);

/// The filter of the process-wide subscriber.
static FILTER: Mutex<ActiveFilter> =
    Mutex::new(ActiveFilter { root: LevelFilter::INFO, directives: Vec::new(), reload: None });

struct ActiveFilter {
    /// The level of everything that no directive names.
    root: LevelFilter,
    /// Those such as `highwater::log=debug`.
    directives: Vec<String>,
    /// `None` unless [`start_logging`] has installed the subscriber.
    reload: Option<Box<dyn Fn(EnvFilter) + Send>>,
}

/// The level of everything that has no level of its own in the filter.
pub(crate) fn root_log_level() -> LevelFilter {
    FILTER.lock().root
}

/// Changes that level until the process ends.
pub(crate) fn set_root_log_level(level: LevelFilter) {
    let mut filter = FILTER.lock();
    tracing::warn!(from = %filter.root, to = %level, "changing the root log level");
    filter.root = level;
    if let Some(reload) = &filter.reload {
        let directives = EnvFilter::builder().parse_lossy(filter.directives.join(","));
        reload(directives.add_directive(level.into()));
    }
}

/// The filter is not understood.
#[derive(Debug, thiserror::Error)]
#[error(
    "`{filter}` is no log filter: {reason}; expected error, warn, info, debug, trace, or pairs such as info,highwater::log=debug"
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
    // A bare word that is no level would be taken for the name of a crate, and nothing would be logged.
    let bare = |part: &&str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric());
    let mut words = filter.split(',').map(str::trim).filter(bare);
    if let Some(word) = words.find(|word| word.parse::<LevelFilter>().is_err()) {
        return Err(invalid(format!("{word} is no level")));
    }
    EnvFilter::builder().parse(filter).map_err(|e| invalid(e.to_string()))
}

/// Log lines of this process go to standard output from now on. Dropping it writes what waits,
/// unless that takes more than two seconds.
#[derive(Debug)]
pub struct Logging {
    lines: Arc<Lines>,
}

/// Starts logging; `filter` says what. Without effect on the filter of a process that logs already.
pub fn start_logging(filter: &str) -> Result<Logging, InvalidLogFilter> {
    let parsed = parse_filter(filter)?;
    let (sender, receiver) = sync_channel(QUEUED_LINES_MAX);
    let lines = Arc::new(Lines { sender: Mutex::new(Some(sender)), ..Lines::default() });
    let for_writer = Arc::clone(&lines);
    // Not joined: `Lines::finished` tells when it has ended.
    let writer = env::spawn_thread("log-writer", move || {
        write_lines(&receiver, &for_writer, &mut io::stdout());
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
    // Fails only in a process that logs already; then that one's settings hold.
    if tracing::subscriber::set_global_default(builder.finish()).is_ok() {
        let parts = || filter.split(',').map(str::trim).filter(|part| !part.is_empty());
        let level = |part: &str| part.parse::<LevelFilter>().ok();
        *FILTER.lock() = ActiveFilter {
            root: parts().filter_map(level).next_back().unwrap_or(LevelFilter::OFF),
            directives: parts().filter(|part| level(part).is_none()).map(str::to_owned).collect(),
            // The global subscriber is never dropped, so this cannot fail.
            reload: Some(Box::new(move |filter| drop(handle.reload(filter)))),
        };
    }
    Ok(Logging { lines })
}

impl Drop for Logging {
    fn drop(&mut self) {
        // Without a sender the thread ends once it has written what waits.
        self.lines.sender.lock().take();
        let mut is_finished = self.lines.is_finished.lock();
        self.lines.finished.wait_while_for(&mut is_finished, |done| !*done, FLUSH_WITHIN);
    }
}

/// Lines on their way to the writing thread.
#[derive(Debug, Default)]
struct Lines {
    sender: Mutex<Option<SyncSender<Vec<u8>>>>,
    dropped: AtomicU64,
    /// The writing thread has ended, or never started.
    is_finished: Mutex<bool>,
    finished: Condvar,
}

fn write_lines(receiver: &Receiver<Vec<u8>>, lines: &Lines, out: &mut impl Write) {
    while let Ok(line) = receiver.recv() {
        // A closed standard output is no reason to stop serving.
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

/// Makes one [`Line`] for each event.
#[derive(Clone, Debug)]
struct LineWriter(Arc<Lines>);

/// Collects one event and hands it over when it is dropped.
struct Line {
    lines: Arc<Lines>,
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

static PANICS_LOGGED: OnceLock<()> = OnceLock::new();

/// From now on a panic is a line of the log, with its place.
pub fn log_panics() {
    PANICS_LOGGED.get_or_init(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            tracing::error!(%panic, "a thread panicked; this is a bug, please report it");
            previous(panic);
        }));
    });
}
