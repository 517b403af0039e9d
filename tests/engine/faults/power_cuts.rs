//! Cuts the power between any two disk changes while topics are created, rolled, expired, trimmed
//! and deleted.

use std::sync::Arc;

use super::panics;
use super::workload::Machine;
use crate::support::faulty_files::Faults;
use crate::support::tier;

/// The number of random disk states tried for each power cut.
const CRASHES: u64 = 2;
/// The number of tests among which the power cuts are divided.
const SHARES: usize = 2;

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_at_any_even_step_loses_nothing_acknowledged() {
    cut_at_each_of(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_at_any_odd_step_loses_nothing_acknowledged() {
    cut_at_each_of(1).await;
}

async fn cut_at_each_of(share: usize) {
    let panics = panics::watch();
    let mut at = share * tier::sweep_stride();
    loop {
        let mut machine = Machine::new();
        machine.disk.cut_power_at(at);
        let run = machine.node.start();
        machine.run_workload(&run).await;
        run.stop().await;
        if machine.disk.has_power() {
            break;
        }
        for crash in 0..CRASHES {
            let when = format!("power cut at change {at}, crash {crash}");
            let seed = at as u64 * 31 + crash;
            let left = machine.disk.after_power_cut(seed).expect("the power was cut");
            machine.node.faults = Arc::new(Faults::of(Arc::new(left)));
            machine.ledger.check(&machine.node, &machine.clock, &when).await;
            panics.assert_quiet(&when);
        }
        at += SHARES * tier::sweep_stride();
    }
    println!("{at} changes");
    assert!(at > 150, "too few disk changes for the workload: {at}");
}
