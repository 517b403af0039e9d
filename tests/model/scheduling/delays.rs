//! A delay topic whose delay changes. No record is early, and each is readable from the end of its
//! delay for the whole retention time.

use std::collections::{BTreeMap, BTreeSet};

use super::{produce, read, value_of};
use crate::client::data::{self, Isolation};
use crate::client::{Reply, admin, messages};
use crate::support::scheduling::Message;
use crate::trace;
use crate::world::World;

pub const TOPIC: &str = "delayed";
/// The long one exceeds the retention time.
pub const DELAYS_MS: [i64; 2] = [30_000, 5_000_000];
const DELAY_KEY: &str = "highwater.delivery.delay.ms";
const RETENTION_MS: i64 = 1_000_000;
/// A record may be late by this fraction of the longest delay that it has had.
const RESOLUTION: i64 = 1_000;

#[derive(Clone, Debug, Default)]
pub struct Delays {
    /// More than one after a change with an unknown outcome.
    possible_ms: BTreeSet<i64>,
    /// By value.
    records: BTreeMap<i64, Delayed>,
}

#[derive(Clone, Copy, Debug)]
struct Delayed {
    sent_ms: i64,
    /// The earliest time at which it may be visible.
    release_ms: i64,
    longest_ms: i64,
    is_acknowledged: bool,
}

pub fn create_topic(world: &mut World) {
    let configs = admin::configs(&[
        (DELAY_KEY, &DELAYS_MS[0].to_string()),
        ("retention.ms", &RETENTION_MS.to_string()),
        ("internal.segment.bytes", "600"),
    ]);
    admin::create_topic(&mut world.node, TOPIC, 1, &configs).unwrap();
    world.ledger.deliveries.delays.possible_ms = [DELAYS_MS[0]].into();
}

pub fn send(world: &mut World) -> Reply<()> {
    let value = world.next_id();
    let partitions = messages::partitions(&mut world.node, TOPIC)?;
    let sent_ms = world.node.now_ms();
    let sent = produce(world, partitions[value as usize % partitions.len()], Message::new(value));
    let delays = &mut world.ledger.deliveries.delays;
    let release_ms = sent_ms + delays.possible_ms.first().unwrap();
    let longest_ms = *delays.possible_ms.last().unwrap();
    delays
        .records
        .insert(value, Delayed { sent_ms, release_ms, longest_ms, is_acknowledged: sent.is_ok() });
    sent
}

pub fn change(world: &mut World, delay_ms: i64) -> Option<()> {
    let configs = admin::configs(&[(DELAY_KEY, &delay_ms.to_string())]);
    let reply = admin::alter_configs(&mut world.node, TOPIC, &configs);
    let is_applied = reply.is_ok() && reaches_leaders(world).is_ok();
    let now_ms = world.node.now_ms();
    let delays = &mut world.ledger.deliveries.delays;
    if is_applied {
        delays.possible_ms.clear();
    }
    delays.possible_ms.insert(delay_ms);
    for record in delays.records.values_mut() {
        record.longest_ms = record.longest_ms.max(delay_ms);
    }
    let shortest_ms = *delays.possible_ms.first().unwrap();
    for record in delays.records.values_mut().filter(|record| record.release_ms > now_ms) {
        record.release_ms = now_ms.max(record.sent_ms + shortest_ms);
    }
    world.expect(("IncrementalAlterConfigs", TOPIC), reply)
}

/// As in Kafka, the leaders in a cluster learn of a change after its response. They have done so
/// when they answer ListOffsets.
fn reaches_leaders(world: &mut World) -> Reply<()> {
    if world.node.is_cluster() {
        for at in messages::partitions(&mut world.node, TOPIC)? {
            data::list_offset(&mut world.node, at, data::LATEST, Isolation::ReadUncommitted)?;
        }
    }
    Ok(())
}

pub fn audit(world: &mut World) -> Option<()> {
    let served = world.request("Fetch of the delay topic", |world| read(world, TOPIC))?;
    let visible: BTreeSet<i64> = served.iter().flatten().map(value_of).collect();
    let now_ms = world.node.now_ms();
    let delays = &world.ledger.deliveries.delays;
    let longest_ms = *delays.possible_ms.last().unwrap();
    for (value, record) in &delays.records {
        let is_due = now_ms >= record.sent_ms + longest_ms + record.longest_ms / RESOLUTION;
        let may_expire = now_ms >= record.release_ms + RETENTION_MS;
        if visible.contains(value) {
            assert!(now_ms >= record.release_ms, "{record:?} is visible at {now_ms}");
            trace::cover("delayed records found visible");
        } else if record.is_acknowledged && !world.may_fail() {
            assert!(!is_due || may_expire, "{record:?} is late or lost at {now_ms}");
        }
    }
    Some(())
}

impl Delays {
    /// After a restore, the records that retention may have deleted since stay deleted.
    pub fn carry_over(&mut self, later: &Self, now_ms: i64) {
        for (value, record) in &mut self.records {
            record.is_acknowledged &= now_ms < later.records[value].release_ms + RETENTION_MS;
        }
    }
}
