//! The CPU time of a `read_committed` consumer that catches up with many aborted transactions, all
//! inside one long transaction, after a restart. Ten times as many should cost ten times as much.
//!
//! ```text
//! cargo bench --bench aborted
//! ```
#![allow(
    missing_docs,
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark panics, prints, and uses real files, threads and clocks"
)]

use std::time::Duration;

use highwater_config::TopicSettings;
use highwater_log::{Log, LogView, OpenLog};
use highwater_test_support as support;
use highwater_types::{LeaderEpoch, Offset};

use self::support::batches::{Sender, batch, checked, marker};
use self::support::logs::{NOW, bytes_of, env, limit, next_offset, open, open_args};

const FETCH_BYTES: usize = 16 << 10;

fn main() {
    for aborts in [5_000, 50_000, 500_000] {
        let directory = tempfile::tempdir_in(".").unwrap();
        let args = open_args(&env(), &directory.path().join("t-0"), TopicSettings::default());
        write(&args, aborts);
        let log = open(&args);
        let before = cpu();
        let fetches = catch_up(log.view());
        println!("{aborts} aborted transactions: {fetches} fetches, {:?} of CPU", cpu() - before);
    }
}

fn write(args: &OpenLog, aborts: i32) {
    let mut log = open(args);
    let append = |log: &mut Log, bytes: Vec<u8>| {
        log.append(&checked(&bytes), LeaderEpoch::new(0), NOW).unwrap();
    };
    let data = |id, sequence| {
        batch(
            &[(&[0; 100], NOW.get())],
            Some(Sender { id, epoch: 0, sequence, transactional: true }),
        )
    };
    append(&mut log, data(1, 0));
    for sequence in 0..aborts {
        append(&mut log, data(2, sequence));
        append(&mut log, marker(2, 0, false, NOW.get()));
    }
    append(&mut log, marker(1, 0, true, NOW.get()));
    log.close().unwrap();
}

fn catch_up(view: &LogView) -> usize {
    let mut next = Offset::ZERO;
    let mut fetches = 0;
    while next < view.log_end {
        let bytes = bytes_of(&view.read_files(next, limit(view.log_end, FETCH_BYTES)).unwrap());
        view.aborted_in(next, bytes.len(), view.log_end).unwrap();
        next = next_offset(&bytes);
        fetches += 1;
    }
    fetches
}

/// CPU time of the process so far.
fn cpu() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap())
}
