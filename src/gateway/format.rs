//! Writing metrics in the Prometheus text format.

use std::fmt::Display;

use crate::observe::write_header;

/// Writes a gauge without labels.
pub(super) fn gauge(out: &mut String, name: &str, help: &str, value: impl Display) {
    write_header(out, name, "gauge", help);
    out.push_str(&format!("{name} {value}\n"));
}

/// Writes a counter without labels.
pub(super) fn counter(out: &mut String, name: &str, help: &str, value: impl Display) {
    write_header(out, name, "counter", help);
    out.push_str(&format!("{name} {value}\n"));
}
