//! Captures the broker's WARN and ERROR log lines in memory.

use std::io::{self, Write};
use std::sync::{Mutex, Once};

use tracing_subscriber::fmt::MakeWriter;

static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());
static SUBSCRIBER: Once = Once::new();

/// The log of the whole process from some point on, so it also has lines of other tests.
pub struct CapturedLog {
    first_line: usize,
}

impl CapturedLog {
    pub fn from_now() -> Self {
        SUBSCRIBER.call_once(|| {
            let level = tracing::Level::WARN;
            let lines = tracing_subscriber::fmt().with_ansi(false).with_max_level(level);
            lines.with_writer(CaptureWriter).init();
        });
        Self { first_line: LINES.lock().unwrap().len() }
    }

    /// Returns the lines that have any of the `words`.
    pub fn lines_with(&self, words: &[&str]) -> String {
        let lines = &LINES.lock().unwrap()[self.first_line..];
        let is_wanted = |line: &&String| words.iter().any(|word| line.contains(word));
        lines.iter().filter(is_wanted).map(String::as_str).collect()
    }
}

/// Receives one log line per write.
struct CaptureWriter;

impl Write for CaptureWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.lock().unwrap().push(String::from_utf8_lossy(bytes).into_owned());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for CaptureWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self
    }
}
