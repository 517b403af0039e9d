//! What the lines of the audit log have in common. They are limited in length, and the client's
//! text is escaped. Those that any client can cause at will are also limited in rate.

use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use highwater_observe::info;
use parking_lot::Mutex;

use crate::Principal;

pub(super) const TARGET: &str = "highwater::audit";

const LINES_PER_SECOND_MAX: u32 = 20;

/// Longer principals, names and rules are truncated.
const FIELD_BYTES_MAX: usize = 512;

/// An administrative change that has taken effect.
pub struct Change<'a> {
    pub action: &'static str,
    pub principal: &'a Principal,
    pub host: IpAddr,
    pub resource: &'a dyn Display,
    pub details: &'a dyn Display,
}

pub fn log_change(Change { action, principal, host, resource, details }: &Change<'_>) {
    let details = details.to_string();
    info!(
        target: TARGET,
        principal = ?truncated(&principal.to_string()),
        %host,
        resource = ?truncated(&resource.to_string()),
        details = (!details.is_empty()).then(|| highwater_observe::tracing::field::debug(truncated(&details))),
        "{action}"
    );
}

/// Limits the lines of one source. Each source has its own, so that a flood from one cannot hide
/// the events of another.
#[derive(Debug, Default)]
pub struct LineRate(Mutex<Counts>);

#[derive(Debug, Default)]
struct Counts {
    second: u64,
    lines_in_second: u32,
    /// The events since the last line.
    suppressed: u64,
}

impl LineRate {
    /// If an event gets a line, returns the number suppressed since the previous line. `now` is
    /// monotonic.
    pub fn admit(&self, now: Duration) -> Option<u64> {
        let mut counts = self.0.lock();
        if now.as_secs() > counts.second {
            counts.second = now.as_secs();
            counts.lines_in_second = 0;
        }
        if counts.lines_in_second == LINES_PER_SECOND_MAX {
            counts.suppressed += 1;
            return None;
        }
        counts.lines_in_second += 1;
        Some(std::mem::take(&mut counts.suppressed))
    }
}

pub fn truncated(text: &str) -> &str {
    &text[..text.floor_char_boundary(FIELD_BYTES_MAX)]
}

#[test]
fn events_beyond_the_rate_are_counted_in_the_next_line() {
    let rate = LineRate::default();
    let admit = |second| rate.admit(Duration::from_secs(second));
    assert_eq!((0..50).filter_map(|_| admit(7)).collect::<Vec<_>>(), [0; 20]);
    assert_eq!([admit(8), admit(8)], [Some(30), Some(0)]);
}
