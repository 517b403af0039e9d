//! The limits that a client's connection and a link to another broker have in common.

use std::time::Duration;

/// The limit on the headers of a request. Tokens can have many kilobytes.
pub(crate) const HEADER_BYTES_MAX: u32 = 64 * 1024;

/// A connection without a request in progress is closed after one to two of these periods. That
/// also limits the time for sending headers, and for reading a complete response.
pub(crate) const IDLE_PERIOD: Duration = Duration::from_secs(30);
