//! Captures the broker's WARN and ERROR log lines in memory.

use std::io::{self, Write};
use std::path::Path;
use std::sync::{Mutex, Once};

use tracing_subscriber::fmt::MakeWriter;

static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());
static SUBSCRIBER: Once = Once::new();

/// Starts capturing the log of the whole process.
pub fn install() {
    SUBSCRIBER.call_once(|| {
        let level = tracing::Level::WARN;
        let lines = tracing_subscriber::fmt().with_ansi(false).with_max_level(level);
        lines.with_writer(CaptureWriter).init();
    });
}

/// Discards the lines captured so far.
pub fn clear() {
    LINES.lock().unwrap().clear();
}

/// Returns the lines that mention `root` or this workload's partitions; other tests in the process
/// use different names.
pub fn lines_about(root: &Path) -> String {
    let root = root.to_str().unwrap();
    let is_about = |line: &&String| {
        line.contains(root)
            || ["=t-0 ", "=other-0 ", "__consumer_offsets-", "__transaction_state-"]
                .iter()
                .any(|name| line.contains(name))
    };
    LINES.lock().unwrap().iter().filter(is_about).map(String::as_str).collect()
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
