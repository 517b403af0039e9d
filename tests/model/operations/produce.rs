//! Plain and idempotent producers.

use highwater_env::SeededRandom;

use super::Payload;
use crate::client::data::{self, Acks};
use crate::client::{TopicPartition, coordinators};
use crate::ledger::IdempotentBatch;
use crate::records::{self, Record, Sequence};
use crate::support::simulated_disk::below;
use crate::trace;
use crate::world::World;

/// The number of distinct keys; small, so that compaction finds duplicates.
const KEYS: usize = 6;

/// Each attempt sends new records, since a retry without idempotence may duplicate.
pub fn plain(world: &mut World, to: TopicPartition, payload: Payload, acks: Acks) -> Option<()> {
    let (records, base_offset) = world.request(("Produce", to), |world| {
        let records = new_records(world, payload);
        let batch = records::encode(&records, None);
        world.ledger.partition(to).send(&records, batch.len(), None);
        data::produce(&mut world.node, to, batch, acks, None).map(|offset| (records, offset))
    })?;
    let end_min = world.ledger.partition(to).end_min();
    assert!(base_offset >= end_min, "{to:?}: offset {base_offset} was reused below {end_min}");
    if acks == Acks::All || !world.node.injected.io_error {
        acknowledge(world, to, &records, base_offset, acks);
    }
    Some(())
}

/// First retries the previous batch if its outcome is unknown, so that sequences have no gaps.
pub fn idempotent(
    world: &mut World,
    client: usize,
    to: TopicPartition,
    payload: Payload,
) -> Option<()> {
    if world.ledger.idempotent_producers[client].is_none() {
        let producer = world.request("InitProducerId", |world| {
            coordinators::init_producer(&mut world.node, None)
        })?;
        world.ledger.register_producer(producer);
        let is_new = world.ledger.idempotent_ids.insert(producer.id);
        assert!(is_new, "{producer:?} was handed out before a restore or a loss too");
        world.ledger.idempotent_producers[client] = Some(producer);
    }
    let producer = world.ledger.idempotent_producers[client]?;
    let previous = world.ledger.partition(to).last_batches.get(&producer);
    if previous.is_some_and(|batch| !batch.is_acknowledged) {
        trace::cover("retries of a batch with an unknown outcome");
        send_last_batch(world, client, to)?;
    }
    let records = new_records(world, payload);
    let partition = world.ledger.partition(to);
    let base = partition.take_sequence(producer, records.len());
    let sequence = Sequence { producer, base, is_transactional: false };
    let bytes = records::encode(&records, Some(sequence));
    partition.send(&records, bytes.len(), None);
    let batch = IdempotentBatch { records, bytes, is_acknowledged: false };
    partition.last_batches.insert(producer, batch);
    send_last_batch(world, client, to)
}

/// If the broker has the batch already, the ledger requires the same offsets.
pub fn send_last_batch(world: &mut World, client: usize, to: TopicPartition) -> Option<()> {
    let producer = world.ledger.idempotent_producers[client]?;
    let batch = world.ledger.partition(to).last_batches.get(&producer)?.clone();
    // A retry may be appended after batches that were sent later.
    world.ledger.partition(to).appended_bytes_max += batch.bytes.len() as i64;
    let base_offset = world.request(("idempotent Produce", to, producer), |world| {
        data::produce(&mut world.node, to, batch.bytes.clone(), Acks::All, None)
    })?;
    acknowledge(world, to, &batch.records, base_offset, Acks::All);
    world.ledger.partition(to).last_batches.get_mut(&producer)?.is_acknowledged = true;
    Some(())
}

pub fn acknowledge(
    world: &mut World,
    to: TopicPartition,
    records: &[Record],
    base: i64,
    acks: Acks,
) {
    let first = records[0].id;
    let count = records.len();
    trace::detail(format_args!("{to:?}: {count} records from id {first} at offset {base}"));
    trace::cover("acknowledged batches");
    world.ledger.partition(to).acknowledge(records, base, acks);
}

pub fn new_records(world: &mut World, payload: Payload) -> Vec<Record> {
    let random = SeededRandom::new(payload.seed.into());
    let timestamp = world.node.now_ms() - world.record_age_ms;
    let record = |_| Record {
        id: world.next_id(),
        key: below(&random, KEYS) as u8,
        is_tombstone: below(&random, 8) == 0,
        timestamp,
    };
    (0..payload.records).map(record).collect()
}
