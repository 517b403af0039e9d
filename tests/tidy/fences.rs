//! Fences: external crates and parts of the standard library that only some modules may use.
//!
//! These are the rules that the tools cannot express. `clippy.toml` forbids single functions, such
//! as those that spawn or read a clock, and `deny.toml` confines crates that no test needs.

use crate::source::Source;

/// A path prefix and the files that may use it.
struct Fence {
    /// The segments that a path starts or ends with; see [`Fence::catches`].
    path: &'static [&'static str],
    /// Prefixes of files, below `src/`.
    inside: Inside,
    why: &'static str,
}

enum Inside {
    Only(&'static [&'static str]),
    NotIn(&'static [&'static str]),
}

use Inside::{NotIn, Only};

const ENV: Inside = Only(&["env/"]);
/// The servers, and the client for the keys of OAUTHBEARER and for check-backs.
const HTTP: Inside =
    Only(&["gateway/", "monitoring/", "security/http_client.rs", "security/sasl/oauth/"]);
/// `tracing` would name the crate in the target, but the documented ones begin with `highwater::`.
/// The two files below `observe` name their target themselves.
const LOGGING: Inside =
    Only(&["observe/events.rs", "env/platform/posix.rs", "config/effective/connection_limits.rs"]);
const USE_LOGGING: &str = "log through the macros of highwater_observe";

const FENCES: &[Fence] = &[
    fence(&["kafka_protocol"], Only(&["kafka/", "coordinator/"]), "generated messages"),
    fence(&["kafka_protocol", "records"], Only(&[]), "records are the engine's own code"),
    fence(&["kafka_protocol", "ResponseError"], Only(&[]), "use types::ErrorCode"),
    fence(&["kafka_protocol", "error"], Only(&[]), "use types::ErrorCode"),
    fence(&["tokio"], NotIn(&["types/", "config/", "records/", "log/"]), "these know no runtime"),
    fence(&["axum"], HTTP, "HTTP"),
    fence(&["hyper"], HTTP, "HTTP"),
    fence(&["tower"], HTTP, "HTTP"),
    fence(&["http"], HTTP, "HTTP"),
    fence(&["tonic"], HTTP, "gRPC"),
    fence(&["utoipa"], HTTP, "HTTP"),
    fence(&["std", "fs"], ENV, "files go through env::FileSystem"),
    fence(&["tokio", "fs"], Only(&[]), "files go through env::FileSystem"),
    fence(&["memmap2"], ENV, "files go through env::FileSystem"),
    fence(&["rustix", "fs"], ENV, "files go through env::FileSystem"),
    fence(&["getrandom"], ENV, "random bytes come from env::Random"),
    fence(&["rand"], ENV, "random bytes come from env::Random"),
    fence(&["std", "thread", "Builder"], ENV, "threads come from env"),
    fence(&["tokio", "time"], ENV, "timers come from env::Clock"),
    fence(&["tracing", "trace"], LOGGING, USE_LOGGING),
    fence(&["tracing", "debug"], LOGGING, USE_LOGGING),
    fence(&["tracing", "info"], LOGGING, USE_LOGGING),
    fence(&["tracing", "warn"], LOGGING, USE_LOGGING),
    fence(&["tracing", "error"], LOGGING, USE_LOGGING),
    fence(&["tracing", "event"], LOGGING, USE_LOGGING),
    fence(&["tracing", "*"], LOGGING, USE_LOGGING),
    fence(&["clippy", "disallowed_methods"], ENV, "only env may suppress this lint"),
];

/// The lints that product code must not suppress.
const MANDATORY_LINTS: &[&str] = &[
    "dbg_macro",
    "disallowed_names",
    "exit",
    "print_stderr",
    "print_stdout",
    "todo",
    "too_many_lines",
    "unimplemented",
];

const fn fence(path: &'static [&'static str], inside: Inside, why: &'static str) -> Fence {
    Fence { path, inside, why }
}

impl Fence {
    /// Crates match at the start of a path. Longer paths such as `std::fs` also match at its
    /// end, however they were imported.
    fn catches(&self, segments: &[String]) -> bool {
        let starts = segments.len() >= self.path.len()
            && segments.iter().zip(self.path).all(|(a, b)| a == b);
        let ends = self.path.len() > 1
            && segments.len() >= self.path.len()
            && segments[segments.len() - self.path.len()..]
                .iter()
                .zip(self.path)
                .all(|(a, b)| a == b);
        starts || ends
    }

    fn allows(&self, path: &str) -> bool {
        let file = path.trim_start_matches("src/");
        let under = |folders: &[&str]| folders.iter().any(|folder| file.starts_with(folder));
        match &self.inside {
            Only(folders) => under(folders),
            NotIn(folders) => !under(folders),
        }
    }
}

/// Reports the fenced paths that one file uses.
pub(crate) fn check(source: &Source) -> Vec<String> {
    let mut violations = Vec::new();
    for mention in &source.mentions {
        let broken = FENCES
            .iter()
            .filter(|fence| fence.catches(&mention.segments) && !fence.allows(&source.path));
        for fence in broken {
            let path = mention.segments.join("::");
            violations.push(format!("{}:{}: {path}: {}", source.path, mention.line, fence.why));
        }
        if let [tool, lint] = &mention.segments[..]
            && tool == "clippy"
            && MANDATORY_LINTS.contains(&lint.as_str())
        {
            violations.push(format!("{}:{}: do not suppress {lint}", source.path, mention.line));
        }
    }
    violations.dedup();
    violations
}

#[cfg(test)]
fn violations(path: &str, text: &str) -> usize {
    check(&Source::parse(path, text)).len()
}

#[test]
fn what_is_fenced_is_caught_however_it_is_written() {
    assert_eq!(violations("src/broker/x.rs", "use kafka_protocol::messages::ApiKey;"), 1);
    assert_eq!(violations("src/kafka/x.rs", "use kafka_protocol::records::Record;"), 1);
    assert_eq!(violations("src/log/x.rs", "use tokio::sync::Notify;"), 1);
    assert_eq!(violations("src/log/x.rs", "use std::{fs, io};"), 1);
    assert_eq!(violations("src/broker/x.rs", "use tokio::time::sleep;"), 1);
    assert_eq!(violations("src/kafka/x.rs", "use axum::Router;"), 1);
    assert_eq!(violations("src/broker/x.rs", "fn f() { x!(tokio::time::sleep(d)); }"), 1);
    assert_eq!(violations("src/broker/x.rs", "fn f() { getrandom::fill(b); }"), 1);
}

#[test]
fn only_the_wrappers_use_the_logging_macros_of_tracing() {
    assert_eq!(violations("src/log/x.rs", "use tracing::{Level, info, warn};"), 2);
    assert_eq!(violations("src/env/x.rs", "fn f() { ::tracing::error!(\"x\"); }"), 1);
    assert_eq!(violations("src/log/x.rs", "use tracing::*;"), 1);
    assert_eq!(violations("src/log/x.rs", "use highwater_observe::{info, warn};"), 0);
}

#[test]
fn product_code_does_not_suppress_the_projects_lints() {
    let suppressing = |lint: &str| format!("#[expect(clippy::{lint})] fn f() {{}}");
    assert_eq!(violations("src/log/x.rs", &suppressing("disallowed_methods")), 1);
    assert_eq!(violations("src/env/x.rs", &suppressing("disallowed_methods")), 0);
    assert_eq!(violations("src/env/x.rs", &suppressing("print_stdout")), 1);
}

#[test]
fn inside_the_fence_is_fine() {
    assert_eq!(violations("src/env/disk.rs", "use std::fs::File; use memmap2::Mmap;"), 0);
    assert_eq!(
        violations("src/gateway/http.rs", "use axum::Router; use tokio::net::TcpListener;"),
        0
    );
    assert_eq!(violations("src/kafka/x.rs", "use kafka_protocol::messages::ApiKey;"), 0);
    assert_eq!(
        violations("src/log/x.rs", "use std::time::Duration; use highwater_env::FileSystem;"),
        0
    );
}
