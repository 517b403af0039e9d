//! Broker-level settings of the log cleaner. Per-topic ones are in `TopicSettings`.

use crate::layers::Layers;

/// The log cleaner's settings, named after the `log.cleaner.*` keys.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerSettings {
    /// Whether compaction runs at all.
    pub enable: bool,
    /// The number of logs cleaned concurrently.
    pub threads: usize,
    /// The delay between a change to a log and the check whether it needs cleaning.
    pub backoff_ms: i64,
    /// The memory for the offset maps of all threads.
    pub dedupe_buffer_bytes: usize,
    /// The memory for the I/O buffers of all threads.
    pub io_buffer_bytes: usize,
    /// The maximum load factor of an offset map.
    pub io_buffer_load_factor: f64,
    /// The combined read and write rate of all threads.
    pub io_max_bytes_per_second: f64,
}

impl CleanerSettings {
    pub fn resolve(layers: Layers<'_>) -> Self {
        let size = |name| usize::try_from(layers.number(name)).unwrap_or(0);
        Self {
            enable: layers.flag("log.cleaner.enable"),
            threads: size("log.cleaner.threads"),
            backoff_ms: layers.number("log.cleaner.backoff.ms"),
            dedupe_buffer_bytes: size("log.cleaner.dedupe.buffer.size"),
            io_buffer_bytes: size("log.cleaner.io.buffer.size"),
            io_buffer_load_factor: layers.double("log.cleaner.io.buffer.load.factor"),
            io_max_bytes_per_second: layers.double("log.cleaner.io.max.bytes.per.second"),
        }
    }
}
