//! A log directory and a store in version 1 of the formats, as `produce_transactions` left them.

use super::client::{EARLIEST, INTERVAL_MS};
use super::node::{BEGIN_MS, DELETE_DELAY_MS, Node};
use super::reads::assert_committed_records;
use crate::support::golden;

#[test]
fn version_1_opens_whole_at_other_paths_and_is_extended() {
    let mut node = Node::stopped(golden::unpack("tiered-v1", "data.tar.gz"), None).started();
    node.settle_after(DELETE_DELAY_MS);
    assert_eq!((node.list_offset(EARLIEST), node.boundaries()), (0, [17, 16, 17]));
    assert_eq!(node.list_offset(BEGIN_MS + 6 * INTERVAL_MS), 6);
    assert_committed_records(&node);

    node.produced = node.read(0);
    node.produce(2);
    node.settle();
    assert_eq!((node.uploaded(), node.local()), (vec![0, 4, 8, 13, 17], vec![21]));
    node.restart();
    node.assert_whole_from(0);
}
