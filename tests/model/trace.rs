//! The trace of the current seed: operations, their outcomes, the broker's log, and panics on any
//! thread. It is global because the broker's threads write to it, so seeds run one at a time.

use std::collections::BTreeMap;
use std::io;

use parking_lot::Mutex;

struct Trace {
    lines: Vec<String>,
    first_panic: Option<String>,
    warnings: usize,
    /// Accumulated over all seeds.
    coverage: BTreeMap<&'static str, usize>,
}

static TRACE: Mutex<Trace> = Mutex::new(Trace {
    lines: Vec::new(),
    first_panic: None,
    warnings: 0,
    coverage: BTreeMap::new(),
});

/// Captures the broker's log and all panics.
pub fn install() {
    tracing_subscriber::fmt()
        .with_ansi(false)
        .without_time()
        .with_target(false)
        .with_writer(|| BrokerLog)
        .init();
    std::panic::set_hook(Box::new(|panic| {
        let message = panic.payload_as_str().unwrap_or("panic");
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        line(format!("!!!! {message}"));
        TRACE.lock().first_panic.get_or_insert(format!("{message} ({place})"));
    }));
}

/// Restores the default panic hook.
pub fn uninstall() {
    drop(std::panic::take_hook());
}

pub fn clear() {
    let mut trace = TRACE.lock();
    trace.lines.clear();
    trace.first_panic = None;
}

pub fn line(text: String) {
    TRACE.lock().lines.push(text);
}

/// Adds an indented line under the current operation.
pub fn detail(text: impl std::fmt::Display) {
    line(format!("    {text}"));
}

pub fn text() -> String {
    TRACE.lock().lines.join("\n")
}

pub fn first_panic() -> Option<String> {
    TRACE.lock().first_panic.clone()
}

/// How many WARN and ERROR lines the broker has logged so far.
pub fn warnings() -> usize {
    TRACE.lock().warnings
}

/// Counts a situation that the test is meant to reach.
pub fn cover(situation: &'static str) {
    *TRACE.lock().coverage.entry(situation).or_default() += 1;
}

pub fn coverage() -> BTreeMap<&'static str, usize> {
    TRACE.lock().coverage.clone()
}

struct BrokerLog;

impl io::Write for BrokerLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        let text = text.trim();
        let mut trace = TRACE.lock();
        trace.warnings += usize::from(text.starts_with("WARN") || text.starts_with("ERROR"));
        if text.contains("restored batches from the journal") {
            *trace.coverage.entry("replays of a journal").or_default() += 1;
        }
        trace.lines.push(format!("        | {text}"));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
