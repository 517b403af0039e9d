//! Two members of a share group, with their oracles: a record whose acknowledgement was confirmed
//! is never delivered again, no record is skipped, and none is charged an attempt that no member
//! had.
//!
//! Every operation opens a new share session, which keeps the member's locks if it has any.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_fetch_response::PartitionData;

use crate::client::data::Isolation;
use crate::client::{Failure, Reply, TopicPartition, check};
use crate::cluster::Recipient::{self, Leader};
use crate::ledger::Acquired;
use crate::oracles::scan;
use crate::support::share::{ACCEPT, REJECT, RELEASE, ShareMember, Verdict, acquired, start_at};
use crate::world::World;
use crate::{records, trace};

const GROUP: &str = "share";
const MEMBERS: [&str; 2] = ["m0", "m1"];

/// The broker's default.
const LOCK_MS: i64 = 30_000;
/// Longer than the default back-off, for every delivery limit that a seed draws.
const BACKOFF_MS: i64 = 10_000;

/// Acquires records, and acknowledges them at once or leaves that to [`acknowledge`].
pub fn consume(world: &mut World, member: usize, at: TopicPartition) -> Option<()> {
    if !world.ledger.partition(at).share.is_started {
        // A reset with an unknown outcome could take effect after records have been acknowledged.
        (!world.may_fail()).then_some(())?;
        world.request(("AlterShareGroupOffsets", at), |world| {
            let request = start_at(GROUP, at.topic, at.index, 0);
            let response = world.node.call_to(Recipient::of_group(GROUP), 0, &request)?;
            check(response.error_code)?;
            check(response.responses[0].partitions[0].error_code)
        })?;
        world.ledger.partition(at).share.is_started = true;
    }
    let records_max = 1 + world.below(8) as i32;
    fetch(world, member, at, records_max)?;
    (world.below(3) > 0).then(|| acknowledge(world, member, at))?
}

/// Acknowledges what the member has acquired last. Its locks may have ended since.
pub fn acknowledge(world: &mut World, member: usize, at: TopicPartition) -> Option<()> {
    send_verdicts(world, member, at, &[ACCEPT, ACCEPT, ACCEPT, REJECT, RELEASE, RELEASE])
}

/// Accepts everything, and checks that every record of each log has had its turn.
pub fn drain(world: &mut World) {
    world.advance_clock(LOCK_MS + BACKOFF_MS);
    for at in world.ledger.settled_partitions() {
        if !world.ledger.partition(at).share.is_started {
            continue;
        }
        while fetch(world, 0, at, 100).expect("there is no fault") > 0 {
            send_verdicts(world, 0, at, &[ACCEPT]).expect("the member holds the locks");
        }
        // The scan comes last, because compaction may remove records until they are delivered.
        let log = scan(world, at, 0, Isolation::ReadCommitted);
        let limit = world.node.profile.delivery_limit;
        let partition = world.ledger.partition(at);
        let share = &partition.share;
        // A DeleteRecords that was not acknowledged may have hidden these for a while.
        let in_doubt = partition.start_min..partition.deleted_below;
        for (offset, consumed) in log.records {
            let record = Acquired { offset, id: Some(consumed.record.id) };
            let is_settled = consumed.is_aborted
                || share.finishing.contains(&record)
                || share.attempts_max(record) >= limit
                || in_doubt.contains(&offset);
            assert!(is_settled, "{at:?}: the share group has skipped offset {offset}");
        }
    }
}

fn session(world: &World, member: usize, at: TopicPartition) -> ShareMember {
    ShareMember::new(GROUP, MEMBERS[member], world.ledger.topics[at.topic].id, at.index)
}

/// Returns the number of acquired offsets.
fn fetch(world: &mut World, member: usize, at: TopicPartition, records_max: i32) -> Option<usize> {
    let fetched = world.request(("ShareFetch", at), |world| {
        let request = session(world, member, at).fetch(records_max, &[]);
        let fetched = world.node.call_to(Leader(at), 1, &request).and_then(
            |mut response| -> Reply<PartitionData> {
                check(response.error_code)?;
                let partition = response.responses.remove(0).partitions.remove(0);
                check(partition.error_code).map(|()| partition)
            },
        );
        world.ledger.partition(at).share.lost_fetches += usize::from(fetched.is_err());
        fetched
    })?;
    trace::detail(format_args!("{at:?}: {} acquires {:?}", MEMBERS[member], acquired(&fetched)));
    let ranges = acquired(&fetched).into_iter();
    let counts = ranges.flat_map(|(offsets, count)| offsets.map(move |offset| (offset, count)));
    let limit = world.node.profile.delivery_limit;
    let partition = world.ledger.partition(at);
    let bytes = fetched.records.unwrap_or_default();
    let mut served = BTreeSet::new();
    for range in records::split(&bytes) {
        let batch = records::decode(&bytes[range]).expect("an intact batch");
        batch.records.iter().for_each(|(offset, record)| partition.store(*offset, record));
        partition.durable_end = partition.durable_end.max(batch.offsets.end);
        served.extend(batch.offsets);
    }
    let share = &mut partition.share;
    share.held[member].clear();
    for (offset, count) in counts {
        assert!(served.contains(&offset), "{at:?}: offset {offset} is acquired but not sent");
        let record = Acquired { offset, id: partition.stored.get(&offset).copied() };
        let is_finished = share.finished.contains(&record);
        assert!(!is_finished, "{at:?}: the acknowledged offset {offset} is delivered again");
        *share.deliveries.entry(record).or_default() += 1;
        let is_possible = record.id.is_none() || count as usize <= share.attempts_max(record);
        assert!(is_possible && count as usize <= limit, "{at:?}: delivery {count} of {record:?}");
        share.held[member].insert(record);
        trace::cover("share deliveries");
    }
    Some(share.held[member].len())
}

fn send_verdicts(world: &mut World, member: usize, at: TopicPartition, kinds: &[i8]) -> Option<()> {
    use ResponseError::{InvalidRecordState, InvalidRequest, UnknownTopicOrPartition};
    let held = std::mem::take(&mut world.ledger.partition(at).share.held[member]);
    held.first()?;
    let verdict =
        |record: &Acquired| (record.offset..=record.offset, kinds[world.below(kinds.len())]);
    let verdicts: Vec<Verdict> = held.iter().map(verdict).collect();
    let finishing = held.into_iter().zip(&verdicts).filter(|(_, (_, kind))| *kind != RELEASE);
    let finishing = Vec::from_iter(finishing.map(|(record, _)| record));
    let is_confirmed = world.request(("ShareAcknowledge", at, &verdicts), |world| {
        let mut session = session(world, member, at);
        check(world.node.call_to(Leader(at), 1, &session.fetch(0, &[]))?.error_code)?;
        let result = world.node.call_to(Leader(at), 1, &session.acknowledge(&verdicts)).and_then(
            |response| {
                check(response.error_code)?;
                check(response.responses[0].partitions[0].error_code)
            },
        );
        // The locks have expired, or ended with a connection or the process.
        if let Err(Failure::Error(InvalidRecordState | InvalidRequest | UnknownTopicOrPartition)) =
            result
        {
            return Ok(false);
        }
        world.ledger.partition(at).share.finishing.extend(&finishing);
        result.map(|()| true)
    })?;
    trace::detail(format_args!("{at:?}: {verdicts:?} confirmed: {is_confirmed}"));
    is_confirmed.then(|| {
        trace::cover("confirmed share acknowledgements");
        world.ledger.partition(at).share.finished.extend(finishing);
    })
}
