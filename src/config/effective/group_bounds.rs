//! Validates the broker's bounds for group settings (Kafka's `GroupCoordinatorConfig`).

use crate::findings::Conflict;
use crate::layers::Layers;
use crate::table;

/// The group types that have sessions.
pub(crate) const GROUP_TYPES: [&str; 3] = ["consumer", "share", "streams"];

const CONSUMER_ASSIGNORS: [&str; 2] = ["uniform", "range"];

/// Validates the broker's group settings against each other, as Kafka does at startup.
pub(crate) fn check_group_bounds(layers: Layers<'_>) -> Result<(), Conflict> {
    check_assignors(layers)?;
    for kind in GROUP_TYPES {
        for what in ["heartbeat.interval.ms", "session.timeout.ms", "assignment.interval.ms"] {
            let [value, min, max] =
                ["", "min.", "max."].map(|bound| key_of(&format!("group.{kind}.{bound}{what}")));
            check_order(layers, max, min, "greater than or equal to", |max, min| max >= min)?;
            check_order(layers, value, min, "greater than or equal to", |value, min| value >= min)?;
            check_order(layers, value, max, "less than or equal to", |value, max| value <= max)?;
        }
        let [heartbeat, session] = ["heartbeat.interval.ms", "session.timeout.ms"]
            .map(|what| key_of(&format!("group.{kind}.{what}")));
        check_order(layers, heartbeat, session, "less than", |heartbeat, session| {
            heartbeat < session
        })?;
    }
    Ok(())
}

/// Unlike Kafka, this does not accept class names.
fn check_assignors(layers: Layers<'_>) -> Result<(), Conflict> {
    const KEY: &str = "group.consumer.assignors";
    let assignors = layers.list(KEY);
    let is_known = |name: &String| CONSUMER_ASSIGNORS.contains(&name.as_str());
    if !assignors.is_empty() && assignors.iter().all(is_known) {
        return Ok(());
    }
    let known = CONSUMER_ASSIGNORS.join(", ");
    Err(Conflict { key: KEY, reason: format!("it must name one or more of the assignors {known}") })
}

/// Returns the table's `'static` copy of `name`.
fn key_of(name: &str) -> &'static str {
    table::broker(name).expect("all group types have the same settings").name
}

fn check_order(
    layers: Layers<'_>,
    key: &'static str,
    other: &'static str,
    relation: &str,
    holds: impl Fn(i64, i64) -> bool,
) -> Result<(), Conflict> {
    if holds(layers.number(key), layers.number(other)) {
        return Ok(());
    }
    Err(Conflict { key, reason: format!("{key} must be {relation} {other}") })
}
