//! Seeded chaos. `compat/run chaos` has whole applications.

use highwater::testing::{Fault, FindingKind, RequestFilter, TestBroker, TestCluster};
use rdkafka::producer::FutureProducer;

use super::{TIMEOUT, config, producer, send, with_orders};
use crate::calls::produce_request;
use crate::records::batch;
use crate::support::raw::Connection;

fn under_chaos(seed: u64, brokers: Option<u16>) -> TestCluster {
    TestBroker::builder().chaos(seed).topic("orders", 1).launch(brokers).unwrap()
}

/// The error code of each of a series of Produce requests; `None` for a closed connection.
fn outcomes(cluster: &TestCluster) -> Vec<Option<i16>> {
    let request = produce_request("orders", 0, Some(batch(&[b"v"])));
    let outcomes = (0..60).map(|_| {
        let mut connection = Connection::open(cluster.bootstrap_servers(), TIMEOUT).unwrap();
        Some(connection.call(12, &request).ok()?.responses[0].partition_responses[0].error_code)
    });
    outcomes.collect()
}

#[test]
fn a_seed_repeats_its_faults_and_so_does_the_list_in_its_report() {
    let first = under_chaos(7, None);
    let expected = outcomes(&first);
    assert_eq!(outcomes(&under_chaos(7, None)), expected);
    assert_ne!(outcomes(&under_chaos(8, None)), expected);

    let faults: Vec<Fault> = first.report().chaos.unwrap().faults;
    assert_eq!(faults.len(), expected.iter().filter(|outcome| **outcome != Some(0)).count());
    let ordinary = with_orders();
    faults.into_iter().for_each(|fault| _ = ordinary.inject(fault).unwrap());
    assert_eq!(outcomes(&ordinary), expected);
    let stored = [&first, &*ordinary].map(|one| one.records("orders", 0, TIMEOUT).unwrap().len());
    assert_eq!(stored[0], stored[1]);
}

#[tokio::test]
async fn only_an_idempotent_producer_writes_each_record_once() {
    const RECORDS: usize = 30;
    for brokers in [None, Some(3)] {
        for is_idempotent in [true, false] {
            let cluster = under_chaos(1, brokers);
            let producer: FutureProducer = match is_idempotent {
                true => producer(cluster.bootstrap_servers()),
                false => config(cluster.bootstrap_servers()).create().unwrap(),
            };
            for number in 0..RECORDS {
                send(&producer, "orders", &number.to_string()).await.unwrap();
            }
            let surplus = cluster.records("orders", RECORDS, TIMEOUT).unwrap().len() - RECORDS;
            let findings = cluster.report().findings.into_iter();
            let repeats = findings.filter(|found| found.kind == FindingKind::DuplicateWrites);
            assert_eq!(repeats.map(|found| found.count).sum::<u64>(), surplus as u64);
            assert_eq!(surplus == 0, is_idempotent, "{brokers:?}: {}", cluster.report());
            let writes = cluster.requests(&RequestFilter::api("Produce"));
            assert!(writes.iter().any(|write| write.fault.is_some()));
        }
    }
}
