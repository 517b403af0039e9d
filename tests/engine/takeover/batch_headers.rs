//! Damage to the fields of a batch that its checksum does not cover.

use highwater_env::{FileSystem, OpenMode};
use highwater_log::Isolation;
use highwater_records::scan::scan;
use highwater_types::LeaderEpoch;

use super::repair::{StoppedNode, all_but, view};
use crate::support::consumer::consume;

/// The journal would restore the batches.
const NO_JOURNAL: &[(&str, &str)] = &[("highwater.journal.bytes", "0")];

/// Overwrites the bytes from `at` on in the batch with index `batch` of the last segment.
fn overwrite(stopped: &StoppedNode, batch: usize, at: usize, bytes: &[u8]) {
    let path = stopped.segment("t-0", 8);
    let position = scan(&stopped.disk.read(&path).unwrap().unwrap()).nth(batch).unwrap().0 + at;
    let file = stopped.disk.open(&path, OpenMode::Existing).unwrap();
    file.write_all_at(bytes, position as u64).unwrap();
    file.sync().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_base_offset_length_or_magic_is_restored_without_loss() {
    let (mut stopped, broker_run) = StoppedNode::with_records().await;
    broker_run.stop().await;
    let intact = stopped.disk.copy();
    for (base, batch) in [(0, 0), (4, 3), (8, 1), (8, 3)] {
        for at in [0, 2, 7, 8, 11, 16] {
            stopped.use_disk(intact.copy());
            let path = stopped.segment("t-0", base);
            stopped.flip_bit(&path, batch, at);
            let report = stopped.repair(&["--drop-damaged", "--execute"]);
            assert!(report.contains("loses nothing"), "{base} {batch} {at}: {report}");
            assert!(stopped.disk.read(&path).unwrap() == intact.read(&path).unwrap());
        }
    }
    assert_eq!(stopped.restart_and_read().await, all_but(0..0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_far_too_high_base_offset_at_the_end_of_a_compacted_log_is_repaired() {
    let (mut stopped, broker_run) = StoppedNode::with_records_and(NO_JOURNAL).await;
    broker_run
        .configure("t", &[("cleanup.policy", "compact"), ("min.compaction.lag.ms", "999999")]);
    broker_run.crash().await;
    let intact = stopped.disk.copy();
    for byte in 0..4 {
        stopped.use_disk(intact.copy());
        stopped.flip_bit(&stopped.segment("t-0", 8), 3, byte);
        assert!(stopped.repair(&["--drop-damaged", "--execute"]).contains("loses nothing"));
        let broker_run = stopped.node.start();
        let offsets = consume(&view(&broker_run).unwrap(), Isolation::ReadCommitted).offsets;
        assert_eq!(offsets, all_but(0..0).0);
        broker_run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_batches_are_given_up_if_either_may_have_moved_onto_the_other() {
    let (stopped, broker_run) = StoppedNode::with_records().await;
    broker_run
        .configure("t", &[("cleanup.policy", "compact"), ("min.compaction.lag.ms", "999999")]);
    broker_run.stop().await;
    // Compaction has left offsets 6 and 7 of the segment, and the second has become 6 too.
    let path = stopped.segment("t-0", 4);
    let mut bytes = stopped.disk.read(&path).unwrap().unwrap();
    let positions: Vec<usize> = scan(&bytes).map(|(position, _)| position).collect();
    bytes[positions[3] + 7] = 6;
    let file = stopped.disk.open(&path, OpenMode::CreateOrTruncate).unwrap();
    file.write_all_at(&bytes[positions[2]..], 0).unwrap();
    file.sync().unwrap();
    stopped.repair(&["--drop-damaged", "--execute"]);
    let broker_run = stopped.node.start();
    let offsets = consume(&view(&broker_run).unwrap(), Isolation::ReadCommitted).offsets;
    assert_eq!(offsets, all_but(4..8).0);
    broker_run.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_raised_base_offset_of_the_last_batch_keeps_the_log_offline_until_it_is_restored() {
    let (mut stopped, broker_run) = StoppedNode::with_records_and(NO_JOURNAL).await;
    broker_run.crash().await;
    let intact = stopped.disk.copy();
    for raised in [12_i64, 256, 268, 70_005, (1 << 31) - 95, (1 << 33) + 10] {
        stopped.use_disk(intact.copy());
        overwrite(&stopped, 3, 0, &raised.to_be_bytes());
        let broker_run = stopped.node.start();
        assert!(view(&broker_run).is_none(), "{raised}");
        broker_run.crash().await;
        assert!(stopped.repair(&["--drop-damaged", "--execute"]).contains("loses nothing"));
        assert_eq!(stopped.restart_and_read().await, all_but(0..0), "{raised}");
    }
}

/// Queues and consumers take an earlier end of their epoch for lost records, and go back to it.
#[tokio::test(flavor = "multi_thread")]
async fn a_raised_leader_epoch_does_not_end_the_real_one_early() {
    let (mut stopped, broker_run) = StoppedNode::with_records_and(NO_JOURNAL).await;
    let real = LeaderEpoch::new(0);
    broker_run.crash().await;
    let intact = stopped.disk.copy();
    for (batch, step) in (0..4).flat_map(|batch| (1..4).map(move |step| (batch, step))) {
        stopped.use_disk(intact.copy());
        overwrite(&stopped, batch, 12, &(real.get() + step).to_be_bytes());
        let broker_run = stopped.node.start();
        let (_, end) = view(&broker_run).unwrap().end_of_epoch(real).unwrap();
        assert_eq!(end.get(), 12, "batch {batch}, raised by {step}");
        broker_run.stop().await;
    }
}
