//! What the front ends may use of the crates that they depend on.

use crate::source::Source;

/// These folders, and the crates below them.
const FRONT_ENDS: &[&str] = &["src/kafka/", "src/monitoring/", "src/gateway/"];

/// Crates of which the front ends may use only the re-exports.
const CLOSED: &[&str] = &["highwater_log", "highwater_records"];

/// Front ends reach these only through `Session`.
const BEHIND_SESSION: &[[&str; 2]] = &[
    ["highwater_broker", "Broker"],
    ["highwater_broker", "Lookup"],
    ["highwater_broker", "Partition"],
    ["highwater_broker", "PartitionRegistry"],
    ["highwater_metadata", "Image"],
    ["highwater_metadata", "MetadataStore"],
];

/// Front-end files that are given the broker: to open sessions, or to pass it to a test broker.
const SESSION_OPENERS: &[&str] = &[
    "src/kafka/intercept.rs",
    "src/kafka/network/connection.rs",
    "src/kafka/network/dispatch.rs",
    "src/kafka/network/server.rs",
];

/// Reports the forbidden imports of one file.
pub(crate) fn check(source: &Source) -> Vec<String> {
    if !FRONT_ENDS.iter().any(|folder| source.path.starts_with(folder)) {
        return Vec::new();
    }
    let mut violations = Vec::new();
    for mention in &source.mentions {
        let [owner, rest @ ..] = mention.segments.as_slice() else { continue };
        let problem = if reaches_inside(owner, rest) {
            "a front end must use what the crate re-exports"
        } else if is_behind_session(owner, rest) && !SESSION_OPENERS.contains(&&*source.path) {
            "a front end must go through `Session`"
        } else {
            continue;
        };
        let path = mention.segments.join("::");
        violations.push(format!("{}:{}: {path}: {problem}", source.path, mention.line));
    }
    violations
}

fn is_behind_session(owner: &str, rest: &[String]) -> bool {
    let is_named = |item: &str| rest.iter().any(|segment| segment == item);
    BEHIND_SESSION.iter().any(|[name, item]| *name == owner && is_named(item))
}

/// Tells a submodule (`segment::x`) from a re-exported type (`Slice::new`) by its case.
fn reaches_inside(owner: &str, rest: &[String]) -> bool {
    CLOSED.contains(&owner) && rest.len() > 1 && rest[0].starts_with(char::is_lowercase)
}

#[cfg(test)]
fn violations(path: &str, text: &str) -> usize {
    check(&Source::parse(path, text)).len()
}

#[test]
fn the_front_ends_see_only_what_the_engine_re_exports() {
    assert_eq!(violations("src/kafka/x.rs", "use highwater_log::segment::Segment;"), 1);
    assert_eq!(violations("src/gateway/rest/x.rs", "use highwater_records::scan::scan;"), 1);
    assert_eq!(violations("src/kafka/x.rs", "use highwater_log::{Slice, Log};"), 0);
    assert_eq!(violations("src/broker/x.rs", "use highwater_log::segment::Segment;"), 0);
}

#[test]
fn a_front_end_cannot_bypass_the_session() {
    assert_eq!(violations("src/kafka/apis/x.rs", "use highwater_broker::{Broker, Step};"), 1);
    assert_eq!(violations("src/gateway/x.rs", "fn f(image: &highwater_metadata::Image) {}"), 1);
    assert_eq!(violations("src/monitoring/x.rs", "use highwater_broker::Partition;"), 1);
    assert_eq!(violations("src/gateway/x.rs", "use highwater_broker::session::Session;"), 0);
    assert_eq!(violations("src/kafka/network/server.rs", "use highwater_broker::Broker;"), 0);
}
