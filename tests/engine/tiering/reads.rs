//! Fetches and offset lookups in remote segments.

use highwater_records::builder::BatchTemplate;
use highwater_records::scan::scan;

use super::client::{INTERVAL_MS, MAX_TIMESTAMP, TIERED, records_of};
use super::node::{BEGIN_MS, HOUR_MS, Node};
use crate::support::scheduling::{Message, decode};
use crate::support::share::{ShareMember, acquired, start_at};

#[test]
fn offloaded_records_are_read_back_unchanged_also_after_a_restart() {
    let mut node = Node::on_real_disk().offloaded();
    for _ in 0..2 {
        node.assert_whole_from(0);
        for offset in 0..18 {
            assert_eq!(node.read(offset), node.produced[offset as usize..], "from {offset}");
        }
        node.restart();
    }
    node.produce(4);
    node.settle();
    assert_eq!((node.uploaded(), node.local()), (vec![0, 4, 8, 12, 16], vec![20]));
    node.assert_whole_from(0);
}

#[test]
fn a_segment_of_several_blocks_and_upload_parts_is_read_back_unchanged() {
    let mut node = Node::on_real_disk();
    node.create(&[TIERED, &[("internal.segment.bytes", "9500000")]].concat());
    for offset in 0..11 {
        node.send(Message::new(format!("{offset:08} ").repeat(100_000)), BatchTemplate::default());
    }
    node.settle();
    assert_eq!((node.uploaded(), node.local()), (vec![0], vec![10]));
    node.assert_whole_from(0);
    node.restart();
    assert_eq!(node.list_offset(BEGIN_MS + 5 * INTERVAL_MS), 5);
    // This batch spans the second and the third block.
    assert!(node.read(9) == node.produced[9..]);
    node.assert_whole_from(0);
}

#[test]
fn list_offsets_reports_the_boundaries_of_the_tiers() {
    let mut node = Node::simulated().filled(&[]);
    assert_eq!(node.boundaries(), [0, -1, -1]);
    node.alter(&[("remote.storage.enable", "true")]);
    assert_eq!(node.boundaries(), [0, 15, 16]);
    node.alter(&[("local.retention.bytes", "1500")]);
    assert_eq!(node.boundaries(), [8, 15, 16]);
    node.restart();
    assert_eq!(node.boundaries(), [8, 15, 16]);
}

#[test]
fn lookups_by_time_find_records_in_remote_segments() {
    let mut node = Node::simulated().offloaded();
    node.clock.step_wall_ms(-HOUR_MS);
    node.produce(4);
    node.settle();
    assert_eq!(node.local(), [20]);
    for offset in 0..18 {
        let timestamp = BEGIN_MS + offset * INTERVAL_MS;
        assert_eq!(
            [timestamp - 1, timestamp].map(|timestamp| node.list_offset(timestamp)),
            [offset; 2]
        );
    }
    assert_eq!(node.list_offset(BEGIN_MS + 18 * INTERVAL_MS), -1);
    node.restart();
    assert_eq!(node.list_offset(MAX_TIMESTAMP), 17);
}

/// Writes an aborted transaction that spans three segments, around a committed one.
pub fn produce_transactions(node: &mut Node) {
    node.create(TIERED);
    node.produce(2);
    node.produce_in_transaction(7, 0..4);
    node.produce_in_transaction(8, 0..2);
    node.produce_in_transaction(7, 4..6);
    node.settle();
    assert_eq!(node.local(), [8], "open transactions do not hold segments back");
    node.end_transaction(8, true);
    node.end_transaction(7, false);
    node.produce(8);
    node.settle();
}

/// Asserts what a read_committed consumer sees of [`produce_transactions`], from each offset.
pub fn assert_committed_records(node: &Node) {
    for from in 0..20 {
        let mut seen = Vec::new();
        for fetched in node.fetch_all(from) {
            let aborted = fetched.aborted_transactions.as_ref().unwrap();
            for (_, batch) in scan(records_of(&fetched)) {
                let header = batch.header().unwrap();
                let producer = header.producer_id.get();
                let offset = header.base_offset.get();
                if !aborted.iter().any(|transaction| {
                    transaction.producer_id.0 == producer && transaction.first_offset <= offset
                }) {
                    seen.extend(
                        decode(batch.bytes())
                            .0
                            .into_iter()
                            .map(|record| (record.offset, record.value)),
                    );
                }
            }
        }
        let committed = [0, 1, 6, 7].into_iter().chain(12..20).filter(|offset| *offset >= from);
        let expected = committed.map(|offset| (offset, Some(format!("{offset:0100}"))));
        assert_eq!(seen, Vec::from_iter(expected), "from {from}");
    }
}

#[test]
fn read_committed_skips_a_transaction_that_was_aborted_across_remote_segments() {
    let mut node = Node::simulated();
    produce_transactions(&mut node);
    assert_eq!(node.local(), [17]);
    assert_committed_records(&node);
    node.restart();
    assert_committed_records(&node);
    node.assert_whole_from(0);
}

#[test]
fn a_share_group_receives_remote_records() {
    let mut node = Node::simulated();
    let mut member = ShareMember::new("g", "m", node.create(TIERED), 0);
    node.produce(18);
    node.settle();
    assert_eq!(node.local(), [16]);
    let reset = node.call(0, &start_at("g", "t", 0, 0));
    assert_eq!((reset.error_code, reset.responses[0].partitions[0].error_code), (0, 0));

    let mut connection = node.connect();
    let mut offsets = Vec::new();
    let mut bytes = Vec::new();
    while offsets.len() < 18 {
        let request = member.fetch(100, &[]).with_max_wait_ms(30_000);
        let fetched =
            connection.call(1, &request).unwrap().responses.remove(0).partitions.remove(0);
        assert!(!fetched.acquired_records.is_empty(), "{fetched:?}");
        offsets.extend(acquired(&fetched).into_iter().flat_map(|(offsets, _)| offsets));
        bytes.extend(fetched.records.unwrap());
    }
    assert_eq!(offsets, Vec::from_iter(0..18));
    assert!(bytes == node.produced.concat());
}
