//! The stored data of every release opens, and programs that follow the manual of the last one keep
//! working.
//!
//! `fixtures/README.md` says how the fixtures of a release are generated.

#![allow(clippy::disallowed_methods, reason = "runs the binary on real files")]

#[cfg(feature = "gateway")]
mod grpc;
mod http;
#[cfg(feature = "gateway")]
mod log_targets;
mod stored_data;
#[cfg(all(feature = "gateway", feature = "store"))]
mod stored_features;
mod surface;

use std::path::{Path, PathBuf};

use highwater_test_support as support;

const LAST_RELEASE: &str = "4bb4109";

/// A file of the fixtures of `release`.
fn fixture(release: &str, name: &str) -> PathBuf {
    in_repository("tests/released/fixtures").join(release).join(name)
}

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}
