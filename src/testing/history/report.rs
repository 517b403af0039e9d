//! What a broker can tell about lost and repeated records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use serde::Serialize;

use super::exchange::Partition;
use super::progress::{Gap, Progress, Protection, Repeat};
use super::reads::Reads;
use super::writes::Writes;
use crate::faults::ChaosReport;

/// The text lists this many of the faults of chaos.
const SHOWN_FAULTS_MAX: usize = 20;

/// What clients have done with the records that the broker has acknowledged. It displays as text.
///
/// A record counts as delivered once the broker has sent it to a client, which may not have passed
/// it on to the application.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// One entry for each group and topic, in that order.
    pub groups: Vec<GroupReport>,
    /// Everything else that is worth knowing.
    pub findings: Vec<Finding>,
    /// `None` without chaos.
    pub chaos: Option<ChaosReport>,
}

/// What one group has done with the acknowledged records of one topic.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct GroupReport {
    /// The id of the group.
    pub group: String,
    /// The name of the topic.
    pub topic: String,
    /// The records of the topic. Those of a transaction count once it is committed.
    pub acknowledged: u64,
    /// Those that the group has got.
    pub delivered: u64,
    /// How often it has got one of them again.
    pub repeated: u64,
    /// Those that it has passed without getting them.
    pub skipped: u64,
    /// Those that it has not got, but has committed an offset beyond.
    pub committed_undelivered: u64,
    /// A sentence for each cause of the last three.
    pub causes: Vec<String>,
}

/// Something in a [`Report`] that does not belong to one group's progress.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// What it is about.
    pub kind: FindingKind,
    /// The number of records or keys, or 0.
    pub count: u64,
    /// A sentence for people.
    pub message: String,
}

/// The subject of a [`Finding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FindingKind {
    /// A producer without idempotence has written records again after a lost response.
    DuplicateWrites,
    /// Records with the same key are in different partitions.
    SplitKeys,
    /// An injected fault has disturbed no request.
    UnfiredFault,
    /// With Kafka's defaults, records would have been lost here.
    SavedByDefault,
    /// The fetches of groups with the same client id could not be told apart.
    SharedClientId,
    /// A group has members, but they have not asked for its offsets, so their fetches are unknown.
    UnfollowedGroup,
    /// The run was too large to be followed to its end.
    Incomplete,
}

impl Finding {
    pub(crate) fn new(kind: FindingKind, count: u64, message: String) -> Self {
        Self { kind, count, message }
    }
}

/// The sums over the partitions of one group and topic.
#[derive(Default)]
struct Totals<'a> {
    delivered: u64,
    /// With the first place of each.
    gaps: BTreeMap<Gap, (u64, &'a Partition, Range<i64>)>,
    repeats: BTreeMap<Repeat, u64>,
    saved: BTreeMap<Protection, u64>,
}

impl Report {
    /// The number of records that groups have skipped, or committed without getting them.
    pub fn lost(&self) -> u64 {
        self.groups.iter().map(|group| group.skipped + group.committed_undelivered).sum()
    }

    /// Says why a strict run fails: records were lost, or the report is incomplete.
    pub fn strict_failure(&self) -> Option<String> {
        if let lost @ 1.. = self.lost() {
            return Some(format!("groups have skipped {lost} record(s)"));
        }
        let is_incomplete = self.findings.iter().any(|found| found.kind == FindingKind::Incomplete);
        is_incomplete.then(|| "the report does not cover the run".to_owned())
    }

    pub(super) fn of(writes: &Writes, reads: &Reads) -> Self {
        let mut totals = BTreeMap::<_, Totals>::new();
        let mut unfollowed = BTreeSet::from_iter(reads.presence.keys());
        for (partition, partition_reads) in &reads.partitions {
            for (group, progress) in &partition_reads.groups {
                if progress.position.is_some() || progress.start.is_some() {
                    unfollowed.remove(group);
                }
                let key = (group, &partition.topic, partition.topic_id);
                totals.entry(key).or_default().add(group, partition, reads, progress, writes);
            }
        }
        let mut report = Self::default();
        for ((group, topic, topic_id), totals) in totals {
            let acknowledged = writes.acknowledged_in(topic, topic_id);
            let group = group.to_string();
            let topic = topic.to_string();
            report.add_group(
                GroupReport { group, topic, acknowledged, ..Default::default() },
                totals,
            );
        }
        report.add_writes(writes);
        for client_id in &reads.shared_client_ids {
            let message = format!(
                "several groups read a partition with the client id {client_id:?}, so some of \
                 their deliveries, repeats and skips are not counted; give each its own client.id"
            );
            report.findings.push(Finding::new(FindingKind::SharedClientId, 0, message));
        }
        for group in unfollowed {
            let message = format!(
                "the group {group:?} has joined, but has not asked for its offsets, so what it \
                 has read or skipped is not known"
            );
            report.findings.push(Finding::new(FindingKind::UnfollowedGroup, 0, message));
        }
        report
    }

    fn add_group(&mut self, mut report: GroupReport, totals: Totals) {
        report.delivered = totals.delivered;
        for (gap, (count, partition, first)) in totals.gaps {
            match gap {
                Gap::Commit => report.committed_undelivered += count,
                _ => report.skipped += count,
            }
            let place = format!("{partition} from offset {} to {}", first.start, first.end - 1);
            report.causes.push(format!("{count} {}; first in {place}", explain_gap(gap)));
        }
        for (repeat, count) in totals.repeats {
            report.repeated += count;
            report.causes.push(format!("{count} delivered again: {}", explain_repeat(repeat)));
        }
        let GroupReport { group, topic, .. } = &report;
        for (protection, count) in totals.saved.into_iter().filter(|(_, count)| *count > 0) {
            let cause = match protection {
                Protection::NewPartition => "were written before the group first read them",
                Protection::LongPause => "were waiting after a pause that expires offsets on Kafka",
            };
            let message = format!(
                "{count} record(s) of {topic:?} for the group {group:?} {cause}; on Kafka, a \
                 consumer that resets to the latest offset skips them"
            );
            self.findings.push(Finding::new(FindingKind::SavedByDefault, count, message));
        }
        self.groups.push(report);
    }

    fn add_writes(&mut self, writes: &Writes) {
        for ((topic, _), writes) in &writes.topics {
            let topic = topic.as_str();
            for (client_id, &count) in &writes.repeats {
                let message = format!(
                    "the producer {client_id:?} wrote {count} record(s) to {topic:?} again after \
                     it got no acknowledgement; set enable.idempotence=true"
                );
                self.findings.push(Finding::new(FindingKind::DuplicateWrites, count, message));
            }
            if let Some([one, other]) = writes.split_example {
                let count = writes.split_keys;
                let message = format!(
                    "{count} key(s) of {topic:?} are in several partitions, such as {one} and \
                     {other}, so their records have no order; use one partitioner in all producers"
                );
                self.findings.push(Finding::new(FindingKind::SplitKeys, count, message));
            }
            if let count @ 1.. = writes.saved_backfill {
                let message = format!(
                    "{count} record(s) of {topic:?} have timestamps that are over seven days old; \
                     Kafka's default retention deletes a segment of such records at its next check"
                );
                self.findings.push(Finding::new(FindingKind::SavedByDefault, count, message));
            }
        }
    }
}

impl<'a> Totals<'a> {
    fn add(
        &mut self,
        group: &str,
        partition: &'a Partition,
        reads: &Reads,
        progress: &Progress,
        writes: &Writes,
    ) {
        let acknowledged = writes.acknowledged(partition);
        self.delivered += progress.delivered.count_shared(acknowledged);
        let partition_reads = &reads.partitions[partition];
        // Without a member or an offset, it may only be a monitor of the lag beside another reader.
        let exists = progress.has_offset || reads.presence.contains_key(group);
        let gaps = if exists || progress.is_share { &progress.gaps[..] } else { &[] };
        for passed @ (_, gap) in gaps {
            let shared = &reads.shared_client_ids;
            for missing in partition_reads.undelivered(progress, passed, acknowledged, shared) {
                let count = missing.end.abs_diff(missing.start);
                self.gaps.entry(*gap).or_insert((0, partition, missing)).0 += count;
            }
        }
        for (repeat, count) in &progress.repeats {
            *self.repeats.entry(*repeat).or_default() += count;
        }
        for (offsets, protection) in &progress.saved {
            let delivered = progress.delivered.within(offsets.clone());
            let count: u64 = delivered.map(|part| acknowledged.count_within(part)).sum();
            *self.saved.entry(*protection).or_default() += count;
        }
    }
}

fn explain_gap(gap: Gap) -> &'static str {
    match gap {
        Gap::NoOffset => {
            "skipped: the group had no committed offset, and started after them, as with \
             auto.offset.reset=latest"
        }
        Gap::ShareStart => {
            "skipped: the share group started after them, as with share.auto.offset.reset=latest"
        }
        Gap::Deleted => "skipped: they were deleted before the group read them",
        Gap::OutOfRange => {
            "skipped: the group's offset was out of range, and it started after them"
        }
        Gap::Seek => "skipped: a consumer sought past them",
        Gap::Commit => "committed without being delivered: an offset beyond them was committed",
    }
}

fn explain_repeat(repeat: Repeat) -> &'static str {
    match repeat {
        Repeat::Resumed => {
            "after a rebalance or restart, the group resumed at its committed offset"
        }
        Repeat::Restarted => "after a rebalance or restart, the group had no committed offset",
        Repeat::Rewound => "a consumer sought back, or its client dropped what it had fetched",
        Repeat::Redelivered => "they were released, or their locks expired",
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.groups.is_empty() {
            writeln!(f, "no group has read a topic")?;
        }
        for report in &self.groups {
            let GroupReport { group, topic, delivered, acknowledged, .. } = report;
            writeln!(
                f,
                "group {group:?}, topic {topic:?}: {delivered} of {acknowledged} delivered"
            )?;
            report.causes.iter().try_for_each(|cause| writeln!(f, "  {cause}"))?;
        }
        self.findings.iter().try_for_each(|finding| writeln!(f, "{}", finding.message))?;
        if let Some(ChaosReport { seed, count, faults }) = &self.chaos {
            writeln!(f, "chaos with the seed {seed} injected {count} fault(s)")?;
            faults.iter().take(SHOWN_FAULTS_MAX).try_for_each(|fault| writeln!(f, "  {fault}"))?;
            if faults.len() > SHOWN_FAULTS_MAX {
                writeln!(f, "  GET /report lists the others")?;
            }
        }
        Ok(())
    }
}
