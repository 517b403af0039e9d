//! Records what clients attempted and what the broker acknowledged, and verifies a restarted broker
//! against it.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker::{Acks, Lookup, OffsetQuery};
use highwater_env::ManualClock;

use crate::support::batches::{Sender, batch};
use crate::support::broker::{BrokerRun, Node, only};

/// The topic and id of each idempotent producer. The first topic keeps all its records; those of
/// the second soon expire.
const PRODUCERS: [(&str, i64); 2] = [("kept", 7), ("expired", 8)];

/// Longer than any file deletion delay.
const LATER_MS: i64 = 400_000;

/// One topic, from its creation to its deletion. A name can have several incarnations.
#[derive(Clone, Debug, Default)]
pub struct Incarnation {
    pub create_acknowledged: bool,
    pub delete_attempted: bool,
    pub delete_acknowledged: bool,
    /// Acknowledged values by offset.
    pub acknowledged: BTreeMap<i64, String>,
    /// The number of records sent.
    pub records_sent: usize,
    /// The log start offset that DeleteRecords acknowledged.
    pub log_start_acknowledged: i64,
    /// No record at or above this offset may have been deleted.
    pub log_start_attempted: i64,
}

/// The incarnations of each topic name.
#[derive(Clone, Debug, Default)]
pub struct Ledger(pub BTreeMap<&'static str, Vec<Incarnation>>);

/// Builds a record value that identifies its topic, incarnation and number.
pub fn value(topic: &str, incarnation: usize, number: usize) -> String {
    format!("{topic}/{incarnation}/{number:04}/{}", "x".repeat(40))
}

/// Builds a batch, using the topic's idempotent producer if it has one.
pub fn record(topic: &str, value: &str, sequence: usize, timestamp: i64) -> Vec<u8> {
    let producer = PRODUCERS.iter().find(|(of, _)| *of == topic);
    let sequence = sequence as i32;
    let sender =
        producer.map(|(_, id)| Sender { id: *id, epoch: 0, sequence, transactional: false });
    batch(&[(value.as_bytes(), timestamp)], sender)
}

impl Ledger {
    /// Starts the node, verifies it against the ledger, and stops it.
    pub async fn check(&self, node: &Node, clock: &ManualClock, when: &str) {
        let run = node.try_open().unwrap_or_else(|error| panic!("{when}: {error}"));
        for (topic, incarnations) in &self.0 {
            check_topic(&run, topic, incarnations, when).await;
        }
        for (topic, _) in PRODUCERS {
            self.check_producer(&run, topic, when).await;
        }
        check_new_topic(&run, when).await;
        clock.advance_ms(LATER_MS);
        run.broker.background.run_due_jobs();
        while node.names("").iter().any(|name| name.ends_with("-delete")) {
            // The housekeeping thread took the job and is still running it.
            tokio::task::yield_now().await;
        }
        run.stop().await;
        node.check();
    }

    /// Checks that the producer's last batch is detected as a duplicate at its original offset.
    async fn check_producer(&self, run: &BrokerRun, topic: &str, when: &str) {
        let Some(one) = self.0.get(topic).and_then(|incarnations| incarnations.last()) else {
            return;
        };
        let Some((offset, value)) = one.acknowledged.last_key_value() else { return };
        let sequence: usize = value.split('/').nth(2).unwrap().parse().unwrap();
        if sequence + 1 < one.records_sent {
            // Later batches have an unknown outcome.
            return;
        }
        let again = record(topic, value, sequence, 1_700_000_000_000);
        let again = run.send(topic, 0, Acks::All, &again).await;
        let again = again
            .unwrap_or_else(|error| panic!("{when}: the producer of {topic} is refused: {error}"));
        assert!(again.duplicate && again.base_offset.get() == *offset, "{when}: {again:?}");
    }
}

/// Checks that a new topic can be created and written to.
async fn check_new_topic(run: &BrokerRun, when: &str) {
    run.create("next", 1, &[]);
    let sent = run.send("next", 0, Acks::All, &record("next", "v", 0, 1_700_000_000_000)).await;
    assert_eq!(sent.expect(when).base_offset.get(), 0, "{when}");
}

async fn check_topic(run: &BrokerRun, topic: &str, incarnations: &[Incarnation], when: &str) {
    let must_live =
        incarnations.iter().rposition(|one| one.create_acknowledged && !one.delete_attempted);
    if matches!(run.find(topic, 0), Lookup::Unknown) {
        assert_eq!(must_live, None, "{when}: {topic} is gone");
        return;
    }
    let earliest = only(run.list(topic, OffsetQuery::Earliest).finish().await);
    let earliest =
        earliest.unwrap_or_else(|error| panic!("{when}: {topic}: {error:?}")).offset.get();
    let values = run.values(topic, 0, earliest).await;
    let Some((_, first)) = values.first() else {
        let lost = must_live.and_then(|at| {
            let one = &incarnations[at];
            one.acknowledged.range(one.log_start_attempted..).next()
        });
        assert_eq!(lost, None, "{when}: {topic} is empty");
        return;
    };
    let number: usize = first.split('/').nth(1).unwrap().parse().unwrap();
    let one = &incarnations[number];
    assert!(!one.delete_acknowledged, "{when}: {topic} has records of a topic that was deleted");
    assert!(
        must_live.is_none_or(|at| at == number),
        "{when}: {topic}: {number}, not {must_live:?}"
    );
    let expected = |at: i64| one.acknowledged.get(&at).cloned();
    assert!(
        earliest >= one.log_start_acknowledged,
        "{when}: {topic}: deleted records are back: {earliest}"
    );
    for (at, acknowledged) in one.acknowledged.range(one.log_start_attempted..) {
        let found = values.iter().find(|(offset, _)| offset == at);
        assert_eq!(found.map(|(_, value)| value), Some(acknowledged), "{when}: {topic} {at}");
    }
    let mut last = None;
    for ((at, found), offset) in values.iter().zip(earliest..) {
        assert_eq!(*at, offset, "{when}: {topic}: a gap");
        assert!(expected(*at).is_none_or(|value| value == *found), "{when}: {topic} {at}: {found}");
        assert!(last.as_ref() < Some(found), "{when}: {topic}: {found} after {last:?}");
        last = Some(found.clone());
    }
}

pub type SharedClock = Arc<ManualClock>;
