//! Progress of long work, on standard error and only where a person looks at it.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use super::human::counted;
use crate::env::{Clock, SystemClock, is_standard_output_stored};

const EVERY: Duration = Duration::from_millis(500);

/// Writes a line to standard error, in place of a progress line if there is one.
pub(in crate::cli) fn note(text: &str) {
    let clear = if io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
    // The command goes on if nobody reads standard error.
    let _ = writeln!(io::stderr(), "{clear}{text}");
}

/// Counts records and bytes, and shows both now and then.
#[derive(Debug)]
pub struct Progress {
    clock: SystemClock,
    shown: Option<Duration>,
    visible: bool,
    records: u64,
    bytes: u64,
}

impl Progress {
    /// For reading standard input; hidden while a person types it.
    pub fn of_input() -> Self {
        Self::new(!io::stdin().is_terminal())
    }

    /// For writing standard output; hidden if that may appear on the same terminal.
    pub fn of_output() -> Self {
        Self::new(is_standard_output_stored())
    }

    /// Shows nothing unless standard error is a terminal.
    fn new(is_wanted: bool) -> Self {
        Self {
            clock: SystemClock::default(),
            shown: None,
            visible: is_wanted && io::stderr().is_terminal(),
            records: 0,
            bytes: 0,
        }
    }

    /// Some more were done.
    pub fn add(&mut self, records: u64, bytes: u64) {
        self.records += records;
        self.bytes += bytes;
        let now = self.clock.monotonic();
        if self.visible && now >= self.shown.unwrap_or_default() + EVERY {
            self.shown = Some(now);
            self.draw(now);
        }
    }

    /// Records so far.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// Takes the line away again.
    pub fn finish(&mut self) {
        if self.shown.take().is_some() {
            // A terminal that cannot be written to shows nothing; the work itself is not hurt.
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }

    fn draw(&self, now: Duration) {
        let megabytes = self.bytes as f64 / 1e6;
        let rate = megabytes / now.as_secs_f64().max(1e-3);
        let records = counted(self.records, "record");
        let line = format!("\r\x1b[K{records}, {megabytes:.0} MB, {rate:.0} MB/s");
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.finish();
    }
}
