//! Power cuts while logs of different durability depend on each other. A topic with `os` durability
//! may lose any record that it has acknowledged, and nothing else may go wrong.
//!
//! These topics are outside the ledger, so each operation deletes its own.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::client::coordinators::{self, Session};
use crate::client::data::{self, Acks, Isolation, LATEST};
use crate::client::{TopicPartition, TransactionalId, admin, check};
use crate::ledger::Outcome;
use crate::node::Shutdown;
use crate::oracles::scan;
use crate::records::{self, Record, Sequence};
use crate::support::share::{ACCEPT, ShareMember, acquired, start_at};
use crate::world::World;

const ROUNDS: usize = 10;
const PARTITIONS: [TopicPartition; 2] =
    [TopicPartition { topic: "x", index: 0 }, TopicPartition { topic: "y", index: 0 }];

/// The values of `highwater.durability`.
#[derive(Clone, Copy, Debug)]
pub struct Modes {
    pub coordinator: &'static str,
    pub topics: [&'static str; 2],
}

/// Every topic shows only committed records, an `fsync` topic shows all of them, and no transaction
/// hangs.
pub fn transactions(world: &mut World, modes: Modes) {
    for (at, mode) in PARTITIONS.iter().zip(modes.topics) {
        admin::create_topic(&mut world.node, at.topic, 1, &durability(mode)).unwrap();
    }
    let ids = [false, true].map(|uses_version_2| TransactionalId {
        name: if uses_version_2 { "mixed-2" } else { "mixed-1" },
        uses_version_2,
    });
    let mut sessions = ids.map(|id| start_producer(world, id));
    let configs = durability(modes.coordinator);
    admin::alter_configs(&mut world.node, "__transaction_state", &configs).unwrap();
    let mut committed = [BTreeSet::new(), BTreeSet::new()];
    for _ in 0..ROUNDS {
        for session in sessions {
            run_transactions(world, session, &mut committed);
        }
        cut_power(world);
        sessions = ids.map(|id| start_producer(world, id));
        for ((at, mode), committed) in PARTITIONS.into_iter().zip(modes.topics).zip(&committed) {
            let served = committed_records(world, at);
            assert!(served.is_subset(committed), "{at:?} has {served:?} of {committed:?}");
            assert!(mode != "fsync" || served == *committed, "{at:?} has only {served:?}");
        }
    }
    for at in PARTITIONS {
        admin::delete_topic(&mut world.node, at.topic).unwrap();
    }
}

/// A share group receives every record that is acknowledged after a power cut, however many
/// restarts and records precede its next fetch.
pub fn share_group(world: &mut World) {
    let at = PARTITIONS[0];
    let topic_id = admin::create_topic(&mut world.node, at.topic, 1, &durability("os")).unwrap();
    world.request("AlterShareGroupOffsets", |world| {
        check(world.node.call(0, &start_at("mixed", at.topic, at.index, 0))?.error_code)
    });
    for round in 0..ROUNDS {
        cut_power(world);
        let produced = BTreeSet::from_iter((0..round + 3).map(|_| produce(world, at, None).1));
        if round % 2 == 1 {
            world.node.shut_down(Shutdown::Kill);
            world.node.start().unwrap();
        }
        let delivered = accept_all(world, topic_id);
        assert!(produced.is_subset(&delivered), "{delivered:?} lacks some of {produced:?}");
    }
    admin::delete_topic(&mut world.node, at.topic).unwrap();
}

fn durability(mode: &str) -> admin::Configs {
    [("highwater.durability".to_owned(), mode.to_owned())].into()
}

fn cut_power(world: &mut World) {
    world.node.shut_down(Shutdown::PowerCut);
    world.node.start().unwrap();
}

/// Also ends the transactions of the previous instance.
fn start_producer(world: &mut World, id: TransactionalId) -> Session {
    let init = |world: &mut World| coordinators::init_producer(&mut world.node, Some(id));
    Session { id, producer: world.request("InitProducerId", init).unwrap() }
}

/// Runs one to three transactions over both partitions. The last one may stay open.
fn run_transactions(world: &mut World, mut session: Session, committed: &mut [BTreeSet<i64>; 2]) {
    let mut base = 0;
    for _ in 0..=world.below(3) {
        let sent = PARTITIONS.map(|at| produce(world, at, Some((session, base))).0);
        if world.below(3) == 0 {
            world.node.disk.write_back_all();
        }
        let outcomes = [Some(Outcome::Commit), Some(Outcome::Abort), None];
        let Some(outcome) = world.pick(&outcomes).flatten() else { return };
        let end =
            |world: &mut World| coordinators::end_transaction(&mut world.node, session, outcome);
        let producer = world.request("EndTxn", end).unwrap();
        base = if producer == session.producer { base + 1 } else { 0 };
        session.producer = producer;
        if outcome == Outcome::Commit {
            committed.iter_mut().zip(sent).for_each(|(ids, id)| ids.extend([id]));
        }
    }
}

/// Returns the id and the offset of a new record. A transaction comes with the next sequence.
fn produce(world: &mut World, at: TopicPartition, within: Option<(Session, i32)>) -> (i64, i64) {
    let timestamp = world.node.now_ms();
    let record = Record { id: world.next_id(), key: 0, is_tombstone: false, timestamp };
    let sequence = within.map(|(Session { producer, .. }, base)| Sequence {
        producer,
        base,
        is_transactional: true,
    });
    let batch = records::encode(&[record], sequence);
    let session = within.map(|(session, _)| session);
    let offset = world.request(("Produce", at), |world| {
        if let Some(session) = session {
            coordinators::add_partition(&mut world.node, session, at)?;
        }
        let id = session.map(|session| session.id);
        data::produce(&mut world.node, at, batch.clone(), Acks::All, id)
    });
    (record.id, offset.unwrap())
}

/// Returns the ids that a `read_committed` consumer gets. No transaction may be open.
fn committed_records(world: &mut World, at: TopicPartition) -> BTreeSet<i64> {
    let [stable, end] = [Isolation::ReadCommitted, Isolation::ReadUncommitted].map(|level| {
        world.request("ListOffsets", |world| data::list_offset(&mut world.node, at, LATEST, level))
    });
    assert_eq!(stable, end, "{at:?}: a transaction hangs");
    let records = scan(world, at, 0, Isolation::ReadCommitted).records.into_values();
    records.filter(|consumed| !consumed.is_aborted).map(|consumed| consumed.record.id).collect()
}

/// Returns the offsets that the group had not finished.
fn accept_all(world: &mut World, topic_id: Uuid) -> BTreeSet<i64> {
    let mut delivered = BTreeSet::new();
    loop {
        let fetched = world.request("ShareFetch", |world| {
            let mut member = ShareMember::new("mixed", "m", topic_id, 0);
            let mut response = world.node.call(1, &member.fetch(100, &[]))?;
            check(response.error_code)?;
            let partition = response.responses.remove(0).partitions.remove(0);
            check(partition.error_code).map(|()| (member, acquired(&partition)))
        });
        let (mut member, ranges) = fetched.unwrap();
        if ranges.is_empty() {
            return delivered;
        }
        let verdicts = Vec::from_iter(ranges.into_iter().map(|(offsets, _)| (offsets, ACCEPT)));
        let response = world.node.call(1, &member.acknowledge(&verdicts)).unwrap();
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
        delivered.extend(verdicts.into_iter().flat_map(|(offsets, _)| offsets));
    }
}
