//! After a kill, a complete last batch with other bytes is damage, and an incomplete one is torn.

use bytes::Bytes;

use super::share_delivery::connect;
use crate::harness::{create_topic, free_address};
use crate::support::data_directories::DataDirectories;
use crate::support::process::Process;
use crate::support::requests::produce_request;

const KAFKA_STORAGE_ERROR: i16 = 56;

/// Returns the error code and the offset. The batch is too large for the journal.
fn produce(address: &str) -> (i16, i64) {
    let response = connect(address).call(9, &produce_request("t", 0, Bytes::from(vec![7; 50_000])));
    let partition = &response.unwrap().responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

#[test]
fn the_offset_of_a_damaged_last_batch_is_not_assigned_again() {
    type Change = fn(&mut Vec<u8>);
    let cases: [(Change, _); 2] =
        [(|log| log[75_000] ^= 1, (KAFKA_STORAGE_ERROR, -1)), (|log| log.truncate(75_000), (0, 1))];
    for (change, expected) in cases {
        let data = DataDirectories::one();
        data.skip_verification();
        let address = free_address();
        let mut broker = Process::launch(data.path(), &address, &[]);
        create_topic(&address, "t", 1);
        assert_eq!([produce(&address), produce(&address)], [(0, 0), (0, 1)]);
        broker.kill();
        // A checkpoint may have raised the recovery point meanwhile.
        let _ = std::fs::remove_file(data.path().join("recovery-point-offset-checkpoint"));
        let segment = data.path().join("t-0/00000000000000000000.log");
        let mut log = std::fs::read(&segment).unwrap();
        change(&mut log);
        std::fs::write(&segment, log).unwrap();
        broker = Process::launch(data.path(), &address, &[]);
        assert_eq!(produce(&address), expected);
        broker.kill();
    }
}
