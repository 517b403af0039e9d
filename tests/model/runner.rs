//! Runs seeds one after the other and reports those that fail.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::world::World;
use crate::{generator, operations, oracles, trace};

/// Operations generated for each seed.
const OPERATIONS: usize = 150;

/// Continues after a failing seed; panics at the end if there was one.
pub fn run_all(seeds: impl Iterator<Item = u64>) {
    trace::install();
    let (mut count, mut failures) = (0, Vec::new());
    for seed in seeds {
        count += 1;
        trace::clear();
        let _ = catch_unwind(AssertUnwindSafe(|| run(seed)));
        if let Some(violation) = trace::first_panic() {
            println!("==== seed {seed}\n{}\n==== seed {seed} failed: {violation}\n", trace::text());
            failures.push(format!("MODEL_SEED={seed}: {violation}"));
        }
    }
    trace::uninstall();
    println!("{count} seeds, {} failed; coverage: {:#?}", failures.len(), trace::coverage());
    assert!(failures.is_empty(), "failing seeds:\n{}", failures.join("\n"));
}

fn run(seed: u64) {
    let mut world = World::new(seed);
    for (index, operation) in generator::generate(seed, OPERATIONS).into_iter().enumerate() {
        trace::line(format!("{index}: {operation:?}"));
        operations::apply(&mut world, operation);
        operations::supervise(&mut world);
        assert!(trace::first_panic().is_none(), "a thread of the broker panicked");
    }
    trace::line("faults end".to_owned());
    operations::finish(&mut world);
    oracles::check_no_hanging_transaction(&mut world);
}
