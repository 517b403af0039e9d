//! Fuzzes every parser. No input may cause a panic, use more memory than a small multiple of its
//! size, or take long.
//!
//! Inputs are mutations of real ones. A case depends only on the seed, the target and the case
//! number, so a failure can be reproduced from the values it prints. For a longer run:
//! `HIGHWATER_FUZZ_CASES=1000000 HIGHWATER_FUZZ_SEED=7 cargo test --release --test wire fuzz::`.
//!
//! Each line of the table below defines a target: its name, its seeds and its function.

mod frames;
mod harness;
mod mutate;
mod seeds;
mod targets;

use harness::{Target, fuzz};

macro_rules! targets {
    ($($name:ident: $seeds:expr, $run:expr;)*) => {
        $(#[test]
        fn $name() {
            fuzz(&Target { name: stringify!($name), seeds: $seeds, run: $run });
        })*
    };
}

targets! {
    produced_batch: seeds::batches(), targets::produced_batch;
    produced_batch_to_be_rewritten: seeds::batches(), targets::produced_batch_to_be_rewritten;
    stored_batches: seeds::logs(), targets::stored_batches;
    records: seeds::records(), targets::records;
    gzip: seeds::compressed(1), targets::gzip;
    snappy: seeds::compressed(2), targets::snappy;
    lz4: seeds::compressed(3), targets::lz4;
    zstd: seeds::compressed(4), targets::zstd;
    legacy_messages: seeds::legacy(), targets::legacy_messages;
    offset_index: seeds::golden(".index"), targets::offset_index;
    time_index: seeds::golden(".timeindex"), targets::time_index;
    aborted_index: seeds::golden(".txnindex"), targets::aborted_index;
    producer_snapshot: seeds::golden(".snapshot"), targets::producer_snapshot;
    leader_epochs: seeds::golden("leader-epoch-checkpoint"), targets::leader_epochs;
    partition_metadata: seeds::golden("partition.metadata"), targets::partition_metadata;
    offset_checkpoint: seeds::golden("offset-checkpoint"), targets::offset_checkpoint;
    meta_properties: seeds::golden("meta.properties"), targets::meta_properties;
    clean_shutdown: seeds::golden("kafka_cleanshutdown"), targets::clean_shutdown;
    group_record: seeds::group_records(), targets::group_record;
    transaction_record: seeds::transaction_records(), targets::transaction_record;
    metadata_record: seeds::metadata_records(), targets::metadata_record;
    properties_file: seeds::properties_files(), targets::properties_file;
    settings: seeds::properties_files(), targets::settings;
    metadata_control_record: seeds::metadata_control_records(), targets::metadata_control_record;
    metadata_snapshot: seeds::metadata_snapshots(), targets::metadata_snapshot;
    quorum_state: seeds::golden("quorum-state"), targets::quorum_state;
    frame_reader: seeds::streams(), frames::frame_reader;
    request_body: seeds::requests(), targets::request_body;
    response_body: seeds::responses(), targets::response_body;
    fetched_batches: seeds::logs(), targets::fetched_batches;
    produce_body: seeds::requests_of(0), targets::produce_body;
}
