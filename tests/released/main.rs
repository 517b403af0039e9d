//! Backward compatibility with earlier releases: their stored data opens, and programs written
//! against them keep working.
//!
//! `fixtures/README.md` says how the fixtures of a release are generated.

#![allow(clippy::disallowed_methods, reason = "runs the binary on real files")]

#[path = "../support/process.rs"]
#[allow(dead_code, reason = "shared with other tests")]
mod process;
mod public_api;
mod stored_data;
mod surface;

use std::path::{Path, PathBuf};

/// A file of the fixtures of `release`.
fn fixture(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/fixtures").join(release).join(name)
}
