//! What groups have read.
//!
//! A Fetch request does not name its group. A consumer asks for its group's offset before it reads
//! a partition, though, and keeps its connections to itself. So a connection belongs to the one
//! group with its client id that is expected at the offset where it begins. If several groups fit,
//! the connection belongs to none, and what it gets counts as possibly delivered to each. Most
//! clients have a default id, so a group is not expected once its consumer has gone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_config::Layers;
use highwater_coordinator::groups::PROTECT_POSITIONS;
use highwater_metadata::ConfigResource;
use highwater_records::scan::scan;
use highwater_types::error_code::ErrorCode;

use super::exchange::{Commit, Exchange, Partition};
use super::progress::{Gap, Presence, Progress, Protection, Run, ShareState};
use super::ranges::Ranges;
use super::writes::Writes;
use crate::message::Struct;

/// The fetches of one connection.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    group: Option<Arc<str>>,
    /// Nobody gets its responses any more.
    pub(crate) is_closed: bool,
    /// Shows others whether the connection still exists.
    lifetime: Arc<()>,
    /// Where each partition goes on. An incremental fetch leaves out those that have not moved.
    positions: BTreeMap<Partition, i64>,
    /// The offsets that have only met errors so far. An incremental fetch does not repeat them.
    unserved: BTreeMap<Partition, i64>,
    out_of_range: BTreeSet<Partition>,
    /// What ListOffsets has returned since the last fetch of each partition.
    listed: BTreeMap<Partition, i64>,
}

impl Reader {
    pub(super) fn offsets_listed(&mut self, exchange: &Exchange) {
        for (partition, _, response) in exchange.accepted() {
            self.listed.extend(response.number("offset").map(|offset| (partition, offset)));
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Reads {
    pub(super) partitions: BTreeMap<Partition, PartitionReads>,
    /// The groups that have had members.
    pub(super) presence: BTreeMap<Arc<str>, Presence>,
    /// The client ids with a connection that fits several groups.
    pub(super) shared_client_ids: BTreeSet<Arc<str>>,
}

#[derive(Debug, Default)]
pub(super) struct PartitionReads {
    pub(super) groups: BTreeMap<Arc<str>, Progress>,
    clients: BTreeMap<Arc<str>, ClientReads>,
}

/// What the connections with one client id have got.
#[derive(Debug, Default)]
struct ClientReads {
    all: Ranges,
    without_group: Ranges,
}

impl Reads {
    pub(super) fn commit(&mut self, commit: Commit) {
        let progress = self.progress(commit.partition, &commit.group);
        progress.clients.insert(commit.client_id);
        progress.commit(commit.offset, commit.at);
    }

    pub(super) fn member_seen(&mut self, exchange: &Exchange) {
        let request = &exchange.request.root;
        let is_leaving = exchange.call.api().name == "LeaveGroup"
            || request.number("member_epoch").is_some_and(|epoch| epoch < 0);
        let presence = if is_leaving { Presence::Left } else { Presence::Joined };
        self.presence.extend(request.text("group_id").map(|group| (group.into(), presence)));
    }

    pub(super) fn offsets_fetched(
        &mut self,
        exchange: &Exchange,
        reader: &Reader,
        writes: &Writes,
    ) {
        let Some(response) = &exchange.response else { return };
        let time = (exchange.now(), protected_pause_ms(exchange));
        // From version 8 on, a request has several groups.
        let single = exchange.request.root.text("group_id").map(|id| (id, &response.root));
        let several = response.root.array("groups").iter();
        let several = several.filter_map(|group| Some((group.text("group_id")?, group)));
        for (group, offsets) in several.chain(single).filter(|(_, offsets)| !offsets.has_error()) {
            let group = Arc::from(group);
            for (partition, entry) in exchange.entries(offsets) {
                if let Some(committed) = entry.number("committed_offset")
                    && !entry.has_error()
                {
                    let written = writes.acknowledged(&partition).end();
                    let progress = self.progress(partition, &group);
                    progress.clients.insert(Arc::clone(exchange.call.client_id()));
                    progress.asker = Arc::downgrade(&reader.lifetime);
                    progress.offset_fetched(committed, time, written);
                }
            }
        }
    }

    pub(super) fn fetched(&mut self, exchange: &Exchange, reader: &mut Reader, writes: &Writes) {
        let Some(answered) = exchange.answered() else { return };
        let client_id = exchange.call.client_id();
        let requested = exchange.requested();
        for (partition, request) in &requested {
            let offset = request.number("fetch_offset");
            reader.unserved.extend(offset.map(|offset| (partition.clone(), offset)));
        }
        let served = reader.unserved.extract_if(.., |partition, _| match answered.get(partition) {
            Some(response) => !response.has_error(),
            None => requested.contains_key(partition),
        });
        for (partition, offset) in Vec::from_iter(served) {
            let response = answered.get(&partition);
            let log_start = response.and_then(|response| response.number("log_start_offset"));
            let was_out_of_range = reader.out_of_range.remove(&partition);
            let is_listed = reader.listed.remove(&partition) == Some(offset);
            let run = Run { offset, log_start, was_out_of_range, is_listed };
            self.position(client_id, reader, partition, run);
        }
        for (partition, response) in answered {
            if response.number("error_code") == Some(ErrorCode::OffsetOutOfRange.number().into()) {
                // The group is expected at this offset, and not where the client goes on.
                if let (None, Some(&offset)) = (&reader.group, reader.unserved.get(&partition)) {
                    let run = Run { offset, ..Run::default() };
                    reader.group = self.find_group(client_id, &partition, run);
                }
                reader.out_of_range.insert(partition);
            } else if let Some(position) = reader.positions.get_mut(&partition)
                && let Some(end) = end_of_records(response)
                && end > *position
            {
                let offsets = std::mem::replace(position, end)..end;
                let acknowledged = writes.acknowledged(&partition);
                let reads = self.partitions.entry(partition).or_default();
                let client = reads.clients.entry(Arc::clone(client_id)).or_default();
                client.all.insert(offsets.clone());
                match reader.group.as_ref().and_then(|group| reads.groups.get_mut(group)) {
                    Some(progress) => progress.deliver(offsets, acknowledged, exchange.now()),
                    None => client.without_group.insert(offsets),
                }
            }
        }
    }

    /// Notes the offset at which a connection fetches a partition.
    fn position(&mut self, client: &Arc<str>, reader: &mut Reader, partition: Partition, run: Run) {
        let goes_on = reader.positions.insert(partition.clone(), run.offset) == Some(run.offset);
        if !goes_on && reader.group.is_none() {
            reader.group = self.find_group(client, &partition, run);
        }
        if let Some(group) = &reader.group {
            let progress = self.progress(partition, group);
            progress.clients.insert(Arc::clone(client));
            if !goes_on || progress.position.is_none() || progress.is_starting_at(run.offset) {
                progress.begin(run);
            }
        }
    }

    fn find_group(&mut self, client: &Arc<str>, at: &Partition, run: Run) -> Option<Arc<str>> {
        let groups = &self.partitions.get(at)?.groups;
        let fits = Vec::from_iter(groups.iter().filter_map(|(group, progress)| {
            let presence = self.presence.get(group).copied().unwrap_or_default();
            Some((progress.fit(client, run, presence)?, group))
        }));
        let &(best, group) = fits.iter().max()?;
        if fits.iter().any(|&(fit, other)| fit == best && other != group) {
            self.shared_client_ids.insert(Arc::clone(client));
            return None;
        }
        if let Some(presence @ Presence::Left) = self.presence.get_mut(group) {
            *presence = Presence::Unknown;
        }
        Some(Arc::clone(group))
    }

    pub(super) fn share_fetched(&mut self, exchange: &Exchange, writes: &Writes) {
        let Some(answered) = exchange.answered() else { return };
        let group = Arc::from(exchange.request.root.text("group_id").unwrap_or_default());
        for partition in exchange.requested().into_keys() {
            let written = writes.acknowledged(&partition).end();
            let progress = self.progress(partition, &group);
            let is_first = !std::mem::replace(&mut progress.is_share, true);
            if is_first && written > 0 && starts_at_latest(exchange, &group) {
                progress.saved.push((0..written, Protection::NewPartition));
            }
        }
        for (partition, response) in answered {
            let acknowledged = writes.acknowledged(&partition);
            let progress = self.progress(partition, &group);
            for offsets in response.array("acquired_records").iter().filter_map(acquired_offsets) {
                progress.deliver(offsets, acknowledged, exchange.now());
            }
        }
    }

    /// An administrator has chosen where the group starts, so no default has.
    pub(super) fn share_offsets_altered(&mut self, exchange: &Exchange) {
        let group = Arc::from(exchange.request.root.text("group_id").unwrap_or_default());
        for (partition, request, _) in exchange.accepted() {
            let progress = self.progress(partition, &group);
            progress.is_share = true;
            progress.reach(request.number("start_offset").unwrap_or(0), Some(Gap::Commit));
        }
    }

    pub(super) fn share_groups(&self) -> Vec<String> {
        let all = self.partitions.values().flat_map(|reads| &reads.groups);
        let groups = all.filter(|(_, progress)| progress.is_share).map(|(id, _)| id.to_string());
        BTreeSet::from_iter(groups).into_iter().collect()
    }

    pub(super) fn share_group_is_at(&mut self, group: &str, partition: &Partition, at: ShareState) {
        let reads = self.partitions.get_mut(partition);
        if let Some(progress) = reads.and_then(|reads| reads.groups.get_mut(group)) {
            progress.finish_shared(at);
        }
    }

    fn progress(&mut self, partition: Partition, group: &Arc<str>) -> &mut Progress {
        self.partitions.entry(partition).or_default().groups.entry(Arc::clone(group)).or_default()
    }

    pub(super) fn bytes(&self) -> usize {
        let mut bytes = self.partitions.len() * 2 * size_of::<(Partition, PartitionReads)>();
        bytes += self.presence.keys().map(|id| id.len() + 4 * size_of_val(id)).sum::<usize>();
        for reads in self.partitions.values() {
            for (id, progress) in &reads.groups {
                bytes += id.len() + progress.bytes();
            }
            for (id, ClientReads { all, without_group }) in &reads.clients {
                bytes +=
                    id.len() + 2 * size_of::<ClientReads>() + all.bytes() + without_group.bytes();
            }
        }
        bytes
    }
}

impl PartitionReads {
    /// The acknowledged records in a gap that no connection of the group can have got.
    pub(super) fn undelivered(
        &self,
        progress: &Progress,
        (offsets, gap): &(Range<i64>, Gap),
        acknowledged: &Ranges,
        shared_client_ids: &BTreeSet<Arc<str>>,
    ) -> Vec<Range<i64>> {
        // An unrecognized connection of the group would look like a commit or a seek.
        let may_be_read = matches!(gap, Gap::Commit | Gap::Seek);
        let possible = self.clients.iter().filter_map(|(id, client)| {
            match (progress.clients.contains(id), progress.position) {
                // No connection is known to be the group's, so one may be taken for another's.
                (true, None) => Some(&client.all),
                (true, Some(_)) if shared_client_ids.contains(id) => Some(&client.without_group),
                // A consumer that seeks, and commits through a producer, does not show its id.
                (true, Some(_)) | (false, None) => may_be_read.then_some(&client.without_group),
                (false, Some(_)) => None,
            }
        });
        let mut missing = Vec::from_iter(acknowledged.within(offsets.clone()));
        for delivered in possible.chain([&progress.delivered]) {
            missing = missing.into_iter().flat_map(|part| delivered.missing(part)).collect();
        }
        missing
    }
}

/// The offset after the last whole batch of a fetched partition.
fn end_of_records(response: &Struct) -> Option<i64> {
    let (_, last) = scan(response.bytes("records")?).last()?;
    Some(last.last_offset().get() + 1)
}

fn acquired_offsets(entry: &Struct) -> Option<Range<i64>> {
    Some(entry.number("first_offset")?..entry.number("last_offset")? + 1)
}

/// The pause after which Kafka drops a group's offsets. `None` unless our default keeps them.
fn protected_pause_ms(exchange: &Exchange) -> Option<i64> {
    let layers = Layers::from_statics(&exchange.broker.settings.statics);
    let is_default = layers.flag(PROTECT_POSITIONS) && !layers.is_set(PROTECT_POSITIONS);
    is_default.then(|| layers.number("offsets.retention.minutes") * 60_000)
}

/// True if only our default can make this share group read earlier records.
fn starts_at_latest(exchange: &Exchange, group: &str) -> bool {
    let overrides = exchange.image.overrides(&ConfigResource::Group(group.to_owned()));
    protected_pause_ms(exchange).is_some() && !overrides.contains_key("share.auto.offset.reset")
}
