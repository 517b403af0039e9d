//! Lost or stale leader epoch and log start offset checkpoints. `golden_logs` covers the same cases
//! on Kafka's own directories.

use std::path::Path;
use std::sync::Arc;

use highwater_config::{CleanupPolicy, TopicSettings};
use highwater_env::{FileSystem, write_atomically};
use highwater_log::{Log, OpenLog, StartMode};
use highwater_types::{LeaderEpoch, Offset};

use crate::support::batches::{batch, checked};
use crate::support::logs::{NOW, open, open_args};
use crate::support::simulated_disk::SimulatedDisk;

const EPOCHS: &str = "/data/t-0/leader-epoch-checkpoint";
/// The leader epoch of each batch. A batch has two records and a segment four batches.
const BATCH_EPOCHS: [i32; 11] = [0, 0, 0, 0, 0, 0, 2, 2, 4, 4, 4];
const LOG_END_OFFSET: i64 = 22;
const START_MODES: [StartMode; 3] = [
    StartMode::Clean,
    StartMode::Unclean { recovery_point: Offset::ZERO },
    StartMode::Unclean { recovery_point: Offset::new(LOG_END_OFFSET) },
];

fn args(disk: &SimulatedDisk) -> OpenLog {
    let settings = TopicSettings { segment_bytes: 22_000, ..TopicSettings::default() };
    open_args(&disk.env(1), Path::new("/data/t-0"), settings)
}

fn append(log: &mut Log, epoch: i32) {
    let bytes = batch(&[(&[b'v'; 2_500][..], NOW.get()); 2], None);
    log.append(&checked(&bytes), LeaderEpoch::new(epoch), NOW).unwrap();
}

/// Writes the log, then replaces its leader epoch checkpoint with these `epoch start_offset` lines.
fn written_with(epochs: &[&str]) -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    let mut log = open(&args(&disk));
    BATCH_EPOCHS.iter().for_each(|epoch| append(&mut log, *epoch));
    log.close().unwrap();
    let text = format!("0\n{}\n{}", epochs.len(), epochs.join("\n"));
    write_atomically(&disk, Path::new(EPOCHS), format!("{}\n", text.trim_end()).as_bytes())
        .unwrap();
    disk
}

fn log_start_offset(args: &OpenLog) -> i64 {
    open(args).view().log_start.get()
}

/// The state of a Kafka killed shortly after DeleteRecords: the leader epochs are trimmed, but the
/// log start offset is not checkpointed yet.
#[test]
fn records_stay_deleted_with_a_missing_or_stale_log_start_checkpoint() {
    let cuts: [(i64, &[&str]); 5] = [
        (3, &["0 3", "2 12", "4 16"]),
        (4, &["0 4", "2 12", "4 16"]),
        (14, &["2 14", "4 16"]),
        (19, &["4 19"]),
        (LOG_END_OFFSET, &["4 22"]),
    ];
    for (deleted_to, epochs) in cuts {
        let disk = written_with(epochs);
        for (start, known) in START_MODES.into_iter().flat_map(|start| [(start, 0), (start, 2)]) {
            let args = OpenLog { start, log_start: Offset::new(known), ..args(&disk.copy()) };
            assert_eq!(log_start_offset(&args), deleted_to, "{start:?}, {known} in the checkpoint");
        }
    }
}

/// Kafka restarts a lost checkpoint at its next epoch or, during recovery, at the first segment
/// that it reads.
#[test]
fn leader_epochs_restarted_by_kafka_hide_no_records() {
    for epochs in [&["6 22"][..], &["4 16"], &["2 12", "4 16"], &["0 8", "2 12", "4 16"], &["4 30"]]
    {
        assert_eq!(log_start_offset(&args(&written_with(epochs))), 0, "{epochs:?}");
    }
}

#[test]
fn leader_epochs_do_not_raise_the_log_start_offset_of_a_cleaned_log() {
    let disk = written_with(&["0 4", "2 12", "4 16"]);
    assert_eq!(log_start_offset(&OpenLog { cleaned_to: Offset::new(8), ..args(&disk) }), 0);
    let cleanup_policy = CleanupPolicy { delete: false, compact: true };
    let settings = Arc::new(TopicSettings { cleanup_policy, ..TopicSettings::default() });
    assert_eq!(log_start_offset(&OpenLog { settings, ..args(&disk) }), 0);
}

#[test]
fn lost_leader_epochs_are_rebuilt_before_the_first_append() {
    for start in START_MODES {
        let [emptied, removed] = [(); 2].map(|()| written_with(&[]));
        removed.remove_file(Path::new(EPOCHS)).unwrap();
        for disk in [emptied, removed] {
            append(&mut open(&OpenLog { start, ..args(&disk) }), 4);
            let saved = disk.read(Path::new(EPOCHS)).unwrap().expect("the checkpoint was rebuilt");
            assert_eq!(String::from_utf8(saved).unwrap(), "0\n3\n0 0\n2 12\n4 16\n", "{start:?}");
            assert_eq!(
                log_start_offset(&OpenLog { start: START_MODES[2], ..args(&disk) }),
                0,
                "{start:?}"
            );
        }
    }
}
