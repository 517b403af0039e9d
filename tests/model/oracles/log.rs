//! Every record that was acknowledged or served is readable at its offset, unless it was deleted,
//! has expired, was compacted away or was hit by injected damage. `read_committed` sees exactly the
//! committed transactions.

use super::consumer::{Scan, scan};
use super::positions::check_positions;
use crate::client::TopicPartition;
use crate::client::data::{self, Isolation, LATEST};
use crate::ledger::{
    Outcome, Partition, Sent, TransactionNumber, TransactionalClient, Transactions,
};
use crate::trace;
use crate::world::World;

pub fn check_log(world: &mut World, at: TopicPartition) -> Option<()> {
    let end = list_offset(world, at, LATEST)?;
    let partition = world.ledger.partition(at);
    let min = partition.end_min();
    let max = partition.end_max.unwrap_or(i64::MAX);
    assert!(end >= min, "{at:?}: the log ends at {end}, but offsets below {min} were acknowledged");
    assert!(end <= max, "{at:?}: the log ends at {end}, but only {max} records were sent to it");
    partition.durable_end = end;

    let damaged = partition.damaged.clone();
    let timestamps: Vec<i64> = partition.sent.values().map(|sent| sent.record.timestamp).collect();
    let lookup = world
        .pick(&timestamps)
        .and_then(|timestamp| Some((timestamp, list_offset(world, at, timestamp)?)));
    let all = check_scan(world, at, 0, Isolation::ReadUncommitted);
    if let Some((timestamp, offset)) = lookup {
        check_lookup(at, &all, timestamp, offset);
    }
    if all.reached_end {
        let start_min = world.ledger.partition(at).start_min.min(end);
        let start = all.log_start;
        assert!(start >= start_min, "{at:?}: starts at {start} after DeleteRecords to {start_min}");
        let from = world.pick(&[0, world.below(end as usize + 1) as i64])?;
        check_scan(world, at, from, Isolation::ReadCommitted);
        check_positions(world, at, &all);
    } else if !damaged.is_empty() {
        check_scan(world, at, damaged.end, Isolation::ReadUncommitted);
    }
    Some(())
}

fn list_offset(world: &mut World, at: TopicPartition, timestamp: i64) -> Option<i64> {
    world.request(("ListOffsets", at, timestamp), |world| {
        data::list_offset(&mut world.node, at, timestamp, Isolation::ReadUncommitted)
    })
}

/// The lookup ran before the scan, so it may name a record that has been removed since.
fn check_lookup(at: TopicPartition, scan: &Scan, timestamp: i64, found: i64) {
    let first = scan.records.iter().find(|(_, stored)| stored.record.timestamp >= timestamp);
    let skipped = first.is_some_and(|(first, _)| found < 0 || found > *first);
    let too_old =
        scan.records.get(&found).is_some_and(|stored| stored.record.timestamp < timestamp);
    assert!(!skipped && !too_old, "{at:?}: lookup of {timestamp} gives {found}, not {first:?}");
}

fn check_scan(world: &mut World, at: TopicPartition, from: i64, isolation: Isolation) -> Scan {
    let scan = scan(world, at, from, isolation);
    let start = scan.log_start;
    let covered = &scan.covered;
    trace::detail(format_args!("{at:?}: {isolation:?} of {covered:?}, log start {start}"));
    for (&offset, consumed) in &scan.records {
        let partition = world.ledger.partition(at);
        partition.store(offset, &consumed.record);
        partition.durable_end = partition.durable_end.max(offset + 1);
        if let Some(number) = partition.sent[&consumed.record.id].transaction
            && isolation == Isolation::ReadCommitted
            && !(partition.has_lost_marker && world.unreported_damage.is_none())
        {
            let outcome = if consumed.is_aborted { Outcome::Abort } else { Outcome::Commit };
            world.ledger.transactions.observe(number, outcome, &format!("{at:?} at {offset}"));
        }
    }
    let partition = &world.ledger.topics[at.topic].partitions[at.index as usize];
    let open = open_transactions(world);
    let absence =
        Absence { partition, transactions: &world.ledger.transactions, open, scan: &scan };
    for (&offset, id) in partition.stored.range(scan.covered.clone()) {
        if scan.records.contains_key(&offset) {
            continue;
        }
        let sent = &partition.sent[id];
        // Before a repair, a consumer skips only the oldest records, whose loss a crash can hide.
        let may_be_skipped = world
            .unreported_damage
            .is_none_or(|before| offset < scan.log_start && trace::warnings() > before);
        let Some(reason) = absence.reason(offset, sent, may_be_skipped) else {
            panic!("{at:?}: the acknowledged record at offset {offset} is lost: {sent:?}");
        };
        trace::cover(reason);
    }
    scan
}

/// The transactions that can have neither ended nor timed out.
fn open_transactions(world: &World) -> Vec<TransactionNumber> {
    let clients = world.ledger.transactional_clients.iter();
    let is_open = |client: &&TransactionalClient| {
        client.ending.is_none() && !client.may_have_timed_out(world.node.now_ms())
    };
    clients.filter(is_open).filter_map(|client| client.current).map(|(number, _)| number).collect()
}

/// Decides whether a record may be missing from a scan.
struct Absence<'a> {
    partition: &'a Partition,
    transactions: &'a Transactions,
    open: Vec<TransactionNumber>,
    scan: &'a Scan,
}

impl Absence<'_> {
    fn reason(&self, offset: i64, sent: &Sent, may_skip_damage: bool) -> Option<&'static str> {
        let is_below_start = offset < self.scan.log_start;
        let is_open = sent.transaction.is_some_and(|number| self.open.contains(&number));
        if offset < self.partition.deleted_below {
            Some("records found deleted")
        } else if sent.may_expire && is_below_start && !is_open {
            Some("records found expired")
        } else if sent.may_be_compacted && self.is_obsolete(offset, sent) {
            Some("records found compacted")
        } else if self.partition.damaged.contains(&offset) && may_skip_damage {
            Some("records found damaged")
        } else {
            None
        }
    }

    fn is_obsolete(&self, offset: i64, sent: &Sent) -> bool {
        !self.transactions.is_committed(sent.transaction)
            || self.partition.sent.values().any(|other| self.supersedes(other, offset, sent))
            || (sent.record.is_tombstone && !self.has_older_value(offset, sent))
    }

    /// A record with an unknown outcome counts if it may have escaped the scan.
    fn supersedes(&self, other: &Sent, offset: i64, sent: &Sent) -> bool {
        let may_be_unseen = other.record.is_tombstone || !self.scan.reached_end;
        other.record.key == sent.record.key
            && self.transactions.may_be_committed(other.transaction)
            && other.offset.map_or(may_be_unseen, |other| other > offset)
    }

    /// Removing the tombstone while such a value remains would resurrect the key.
    fn has_older_value(&self, offset: i64, tombstone: &Sent) -> bool {
        self.scan.records.range(..offset).any(|(_, older)| {
            older.record.key == tombstone.record.key
                && !older.record.is_tombstone
                && self.transactions.is_committed(self.partition.sent[&older.record.id].transaction)
        })
    }
}
