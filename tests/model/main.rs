//! A seeded, model-based test of the whole broker, over the Kafka protocol, on the simulated disk
//! and a manual clock.
//!
//! `generator` turns a seed into a sequence of `operations`: client requests, operator actions and
//! faults. Each operation records in the `ledger` what was sent and what was acknowledged. The
//! `oracles` read the broker's state back and compare it with the ledger; an operation whose
//! outcome is unknown may have taken effect or not. A violation is a panic, which `runner` reports
//! with the seed, the operations and the broker's log.
//!
//! | variable | effect |
//! |---|---|
//! | none | runs the `scenarios` and the fixed seeds |
//! | `MODEL_SEED=7` | runs one seed, or a comma-separated list |
//! | `MODEL_SECONDS=3600` | runs new seeds for that long and lists those that failed; with `MODEL_SEED`, repeats those |
//! | `MODEL_ONLY=Gateway` | only runs the cases whose name contains this text, or one of a list |
//! | `MODEL_RACE=two_adopters` | runs one race of a cluster, or a comma-separated list |
//! | `MODEL_MISTAKE=Adopt` | only searches for the planted mistakes whose name contains this text, or one of a list |
//!
//! A seed fixes the operations, the faults and the broker's random numbers, but not the
//! interleaving of its threads, so a failure may need several runs to recur.
//!
//! docs/internals/model-test.md lists the cases and their checks, and says how to add a feature.
#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "tests panic, print, and use real files, threads and clocks"
)]

mod access;
mod client;
mod clocks;
mod cluster;
mod disk_image;
mod gateway;
mod generator;
mod jobs;
mod ledger;
mod mirror;
mod mixed_durability;
mod node;
mod operations;
mod oracles;
mod records;
mod runner;
mod scenarios;
mod scheduling;
mod settings;
mod streams;
mod tiering;
mod trace;
mod world;

use std::time::{Duration, Instant};

use highwater_env::{Random, SystemRandom};
use highwater_test_support as support;

use self::cluster::races::Race;
use self::runner::{Breadth, Case};

const FIXED_SEEDS: u64 = 20;
/// Seeds that found bugs. They are useful only while the generator draws the same operations, so
/// they keep the default profile and its first table of choices.
const REGRESSION_SEEDS: [u64; 15] = [
    1_591_224_681,
    1_591_224_724,
    1_970_935_971,
    1_970_935_741,
    2_663_606_113,
    72_027_950,
    1_931_206_446,
    1_931_206_513,
    1_931_207_144,
    440_083_098,
    1_970_934_480,
    1_970_935_286,
    1_637_893_286,
    1_637_893_295,
    1_637_893_305,
];
/// The other regression seeds run only their main case, in which they found their bug.
const REGRESSION_SEEDS_WITH_FEATURES: [u64; 2] = [1_591_224_681, 1_591_224_724];

#[test]
fn the_broker_keeps_everything_it_acknowledged() {
    if let Ok(name) = std::env::var("MODEL_MISTAKE") {
        return runner::run_all(std::iter::empty(), Some(&name));
    }
    if let Ok(names) = std::env::var("MODEL_RACE") {
        let case = |name| Case::of_races(SystemRandom.next_u64() % 100, &[Race::named(name)]);
        return runner::run_all(names.split(',').map(case), None);
    }
    let chosen: Option<Vec<u64>> = std::env::var("MODEL_SEED")
        .ok()
        .map(|list| list.split(',').map(|seed| seed.parse().expect("MODEL_SEED")).collect());
    let deadline = std::env::var("MODEL_SECONDS")
        .ok()
        .map(|seconds| Duration::from_secs(seconds.parse().expect("MODEL_SECONDS")))
        .map(|duration| Instant::now() + duration);
    let is_default = chosen.is_none() && deadline.is_none();
    let scenarios = if is_default { scenarios::all() } else { vec![] };
    let has_mistakes = is_default && support::tier::is_long() && cfg!(feature = "store");
    let is_sample = is_default && !support::tier::is_long();
    let breadth = if is_sample { Breadth::Sample } else { Breadth::All };
    let seeds: Box<dyn Iterator<Item = u64>> = match (chosen, deadline) {
        (None, None) => Box::new(support::tier::seeds(FIXED_SEEDS).chain(REGRESSION_SEEDS)),
        (Some(chosen), None) => Box::new(chosen.into_iter()),
        (Some(chosen), Some(_)) => Box::new(chosen.into_iter().cycle()),
        (None, Some(_)) => Box::new(u64::from(SystemRandom.next_u64() as u32)..),
    };
    let seeds = seeds.take_while(|_| deadline.is_none_or(|end| Instant::now() < end));
    runner::run_all(
        scenarios.into_iter().chain(seeds.flat_map(|seed| Case::of_seed(seed, breadth))),
        has_mistakes.then_some(""),
    );
}
