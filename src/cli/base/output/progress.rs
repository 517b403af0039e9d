//! Progress reporting and notices on standard error.
//!
//! The progress line is drawn only if standard error is a terminal, and never while records may
//! appear on the same terminal. Without a terminal, a large copy logs a line at every tenth.

use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;

use highwater_env::is_standard_output_redirected_to_file;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use super::format_count;

/// A smaller copy finishes too quickly for progress lines to be useful in a log file.
const LOGGED_BYTES_MIN: u64 = 16 * 1024 * 1024;

const RECORDS_TEMPLATE: &str = "{msg}, {decimal_bytes}, {decimal_bytes_per_sec}";
const COPY_TEMPLATE: &str =
    "{prefix}: {decimal_bytes} of {decimal_total_bytes}, {decimal_bytes_per_sec} {wide_bar}";
const OFFSETS_TEMPLATE: &str = "{prefix}: {human_pos} of {human_len} offsets, {msg} {wide_bar}";

/// Owns the progress line, so that [`note`] can print above it. Hidden without a terminal.
static DISPLAY: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Writes a line to standard error without mixing it with the progress line.
pub fn note(text: &str) {
    // A closed standard error is not a reason to fail the command, and `MultiProgress::suspend`
    // would panic on it. The next update draws the progress line again.
    let _ = DISPLAY.clear();
    let _ = writeln!(io::stderr(), "{text}");
}

/// Counts and displays processed records and bytes. Dropping it clears the progress line.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    records: u64,
    /// The tenths of a copy logged so far; `None` if progress is not logged.
    logged_tenths: Option<u64>,
    /// The bytes so far, if the bar counts offsets.
    bytes_of_offsets: Option<u64>,
}

impl Progress {
    /// For records read from standard input; hidden while they are typed on a terminal.
    pub fn for_input() -> Self {
        Self::new(RECORDS_TEMPLATE, !io::stdin().is_terminal())
    }

    /// For records written to standard output; hidden if they may end up on the terminal.
    pub fn for_output() -> Self {
        Self::new(RECORDS_TEMPLATE, is_standard_output_redirected_to_file())
    }

    /// For a copy of a known size. `label` is a past participle, such as `restored`.
    pub fn for_copy(label: &'static str, total_bytes: u64) -> Self {
        let mut progress = Self::new(COPY_TEMPLATE, true);
        progress.bar = progress.bar.clone().with_prefix(label);
        progress.bar.set_length(total_bytes);
        let is_logged = progress.bar.is_hidden() && total_bytes >= LOGGED_BYTES_MIN;
        progress.logged_tenths = is_logged.then_some(0);
        progress
    }

    /// For a copy of a known number of offsets, whose size is unknown.
    pub fn for_offsets(label: &'static str, total: u64) -> Self {
        let mut progress = Self::new(OFFSETS_TEMPLATE, true);
        progress.bar = progress.bar.clone().with_prefix(label);
        progress.bar.set_length(total);
        progress
    }

    pub fn set_offsets(&mut self, offsets: u64, bytes: u64) {
        self.bytes_of_offsets = Some(bytes);
        if self.bar.is_hidden() && bytes >= LOGGED_BYTES_MIN {
            self.logged_tenths.get_or_insert(0);
        }
        self.bar.set_message(format!("{:.1} MB", bytes as f64 / 1e6));
        self.bar.set_position(offsets);
        if let Some(line) = self.next_log_line() {
            note(&line);
        }
    }

    fn new(template: &str, may_draw: bool) -> Self {
        let style = ProgressStyle::with_template(template).expect("the template is valid");
        let bar = ProgressBar::hidden().with_style(style);
        let bar = if may_draw { DISPLAY.add(bar) } else { bar };
        Self { bar, records: 0, logged_tenths: None, bytes_of_offsets: None }
    }

    pub fn add_records(&mut self, records: u64, bytes: u64) {
        self.records += records;
        if !self.bar.is_hidden() {
            self.bar.set_message(format_count(self.records, "record"));
        }
        self.add_bytes(bytes);
    }

    pub fn add_bytes(&mut self, bytes: u64) {
        self.bar.inc(bytes);
        if let Some(line) = self.next_log_line() {
            note(&line);
        }
    }

    pub fn records(&self) -> u64 {
        self.records
    }

    /// Clears the progress line.
    pub fn finish(&self) {
        self.bar.finish_and_clear();
    }

    /// The line to log if the copy has completed another tenth.
    fn next_log_line(&mut self) -> Option<String> {
        let logged = self.logged_tenths.as_mut()?;
        let done = self.bar.position();
        let total = self.bar.length()?;
        let tenths = done.saturating_mul(10).checked_div(total)?.min(10);
        if tenths <= *logged {
            return None;
        }
        *logged = tenths;
        if let Some(bytes) = self.bytes_of_offsets {
            let size = bytes as f64 / 1e6;
            return Some(format!("{}: {done} of {total} offsets, {size:.1} MB", self.bar.prefix()));
        }
        let [done, total] = [done, total.max(done)].map(|bytes| bytes as f64 / 1e6);
        let rate = done / self.bar.elapsed().as_secs_f64().max(1e-3);
        Some(format!("{}: {done:.1} of {total:.1} MB, {rate:.0} MB/s", self.bar.prefix()))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.finish();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_without_a_terminal_logs_each_tenth_once() {
        let mut progress = Progress::new(COPY_TEMPLATE, false);
        progress.bar.set_prefix("restored");
        progress.bar.set_length(100_000_000);
        progress.logged_tenths = Some(0);
        let step = |_| {
            progress.bar.inc(1_000_000);
            progress.next_log_line()
        };
        let lines: Vec<String> = (0..120).filter_map(step).collect();
        assert_eq!(lines.len(), 10);
        assert!(lines[0].starts_with("restored: 10.0 of 100.0 MB, "), "{}", lines[0]);
    }
}
