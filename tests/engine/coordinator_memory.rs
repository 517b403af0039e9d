//! Compares the coordinators' estimates of their state size with the bytes actually allocated.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_config::streams::StreamsSettings;
use highwater_coordinator::groups::{GroupCommand, GroupReply, GroupShard};
use highwater_coordinator::machine::{Effects, Machine, Now, Timers, Token, Turn, TurnParts};
use highwater_coordinator::share::{MembershipSettings, ShareGroups, ShareSettingsSource};
use highwater_coordinator::streams::{StreamsGroups, StreamsSettingsSource};
use highwater_coordinator::transactions::{
    InitProducer, ProducerIdSource, TransactionCommand, TransactionSettings, TransactionShard,
};
use highwater_metadata::Image;
use highwater_types::{ProducerId, Timestamp, Uuid};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, LeaveGroupRequest, SyncGroupRequest,
};

use crate::support::allocator;
use crate::support::group_requests::{call, commit_request, join_request, offsets_with, text};

/// The permitted error of an estimate, in either direction.
const TOLERANCE_PERCENT: usize = 30;

/// A shard without a log.
struct Shard<M: Machine = GroupShard> {
    machine: M,
    hard: M::Hard,
    timers: Timers<M::Timer>,
    image: Image,
    replies: Vec<(Token, M::Reply)>,
    next: u64,
}

/// These tests create no share or streams group.
#[derive(Debug)]
struct NoSettings;

impl ShareSettingsSource for NoSettings {
    fn resolve(&self, _: &Image, group: &str) -> MembershipSettings {
        panic!("{group} is not a share group")
    }
}

impl StreamsSettingsSource for NoSettings {
    fn resolve(&self, _: &Image, group: &str) -> StreamsSettings {
        panic!("{group} is not a streams group")
    }
}

impl Shard {
    fn new() -> Self {
        let share = ShareGroups::new(Arc::new(NoSettings));
        let streams = StreamsGroups::new(Arc::new(NoSettings), Arc::default());
        Self::of(GroupShard::new(Arc::default(), Arc::default(), share, streams))
    }
}

impl<M: Machine> Shard<M> {
    fn of(machine: M) -> Self {
        Self {
            machine,
            hard: M::Hard::default(),
            timers: Timers::new(),
            image: Image::default(),
            replies: Vec::new(),
            next: 0,
        }
    }

    fn execute(&mut self, command: M::Command) {
        let mut effects = Effects::default();
        let wall = Timestamp::new(1_700_000_000_000);
        let now = Now { wall, expiry: wall, monotonic: Duration::ZERO };
        let token = Token(self.next);
        self.next += 1;
        let id = u128::from(self.next);
        let ids = move || Uuid::from_bytes(id.to_be_bytes());
        let mut turn = Turn::new(TurnParts {
            now,
            image: &self.image,
            ids: &ids,
            hard: &mut self.hard,
            effects: &mut effects,
            timers: &mut self.timers,
        });
        self.machine.decide(&mut turn, command, token);
        self.replies = effects.replies;
    }

    fn estimate(&self) -> usize {
        self.machine.state_bytes(&self.hard)
    }
}

/// Asserts that the estimate for the state that `fill` creates is within the tolerance.
fn compare(what: &str, fill: impl FnOnce(&mut Shard)) {
    compare_in(Shard::new(), what, fill);
}

/// Like [`compare`], for any shard. Returns the larger of the estimate and the measurement.
fn compare_in<M: Machine>(
    mut shard: Shard<M>,
    what: &str,
    fill: impl FnOnce(&mut Shard<M>),
) -> usize {
    let ((), allocated) = allocator::held_by(|| {
        fill(&mut shard);
        shard.replies = Vec::new();
    });
    let estimate = shard.estimate();
    println!("{what}: {allocated} bytes allocated, {estimate} estimated");
    let off = allocated.abs_diff(estimate);
    assert!(
        off * 100 <= allocated * TOLERANCE_PERCENT,
        "{what}: {allocated} bytes allocated, {estimate} estimated"
    );
    allocated.max(estimate)
}

/// A JoinGroup without a member id, which version 3 admits immediately.
fn join(group: &str, metadata_bytes: usize) -> GroupCommand {
    let request = join_request(group, metadata_bytes)
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(60_000);
    GroupCommand::Join(call(3, request))
}

fn commit(group: &str, topic: &str, partitions: i32, metadata: &str) -> GroupCommand {
    let request = commit_request(group, topic, offsets_with(partitions, metadata));
    GroupCommand::CommitOffsets(call(8, request))
}

#[test]
fn the_estimate_is_accurate_for_a_large_classic_group() {
    for metadata_bytes in [11, 1_000, 100_000] {
        compare(&format!("300 members with {metadata_bytes} bytes of metadata"), |shard| {
            (0..300).for_each(|_| shard.execute(join("group", metadata_bytes)));
        });
    }
}

#[test]
fn the_estimate_is_accurate_for_single_member_classic_groups() {
    compare("1000 groups of one member", |shard| {
        for number in 0..1_000 {
            let group = format!("group-{number}");
            shard.execute(join(&group, 50));
            let joined = shard.replies.pop();
            let Some((_, GroupReply::Join(joined))) = joined else { panic!("{joined:?}") };
            let part = SyncGroupRequestAssignment::default()
                .with_member_id(joined.member_id.clone())
                .with_assignment(Bytes::from(vec![7; 200]));
            let request = SyncGroupRequest::default()
                .with_group_id(text(&group).into())
                .with_generation_id(joined.generation_id)
                .with_member_id(joined.member_id)
                .with_assignments(vec![part]);
            shard.execute(GroupCommand::Sync(call(3, request)));
        }
    });
}

#[test]
fn the_estimate_is_accurate_for_consumer_protocol_members() {
    for groups in [1, 1_000] {
        compare(&format!("1000 members in {groups} groups"), |shard| {
            for number in 0..1_000 {
                let request = ConsumerGroupHeartbeatRequest::default()
                    .with_group_id(text(&format!("group-{}", number % groups)).into())
                    .with_member_id(text(&format!("member-with-a-long-id-{number:05}")))
                    .with_rebalance_timeout_ms(60_000)
                    .with_subscribed_topic_names(Some(vec![text("a").into(), text("b").into()]))
                    .with_topic_partitions(Some(Vec::new()));
                shard.execute(GroupCommand::ConsumerHeartbeat(call(1, request)));
            }
        });
    }
}

#[test]
fn the_estimate_is_accurate_for_committed_offsets() {
    compare("offsets of one large group", |shard| {
        (0..50).for_each(|n| shard.execute(commit("group", &format!("topic-{n}"), 1_000, "")));
    });
    compare("offsets of groups of ten partitions", |shard| {
        (0..2_000).for_each(|n| shard.execute(commit(&format!("group-{n}"), "topic", 10, "")));
    });
    compare("offsets alone in their groups", |shard| {
        (0..10_000).for_each(|n| shard.execute(commit(&format!("group-{n}"), "topic", 1, "")));
    });
    compare("offsets with metadata", |shard| {
        let metadata = "m".repeat(100);
        (0..1_000)
            .for_each(|n| shard.execute(commit(&format!("group-{n}"), "topic", 10, &metadata)));
    });
}

#[test]
fn only_commands_that_add_state_count_as_growth() {
    let mut shard = Shard::new();
    shard.execute(commit("known", "topic", 2, ""));
    let grows = |command| shard.machine.grows(&shard.hard, &command);
    assert!(!grows(commit("known", "topic", 2, "")));
    assert!(grows(commit("known", "topic", 3, "")));
    assert!(grows(commit("known", "topic", 2, "metadata")));
    assert!(grows(commit("new", "topic", 2, "")));
    assert!(grows(join("known", 1)));
}

/// A name as long as a UUID.
fn unique_name(number: usize) -> String {
    format!("{number:036}")
}

/// A member joins with one of the two group protocols and leaves; the group retains its offsets.
fn use_group_once(shard: &mut Shard, number: usize, partitions: i32) {
    let group = unique_name(number);
    if number.is_multiple_of(2) {
        shard.execute(join(&group, 50));
        let joined = shard.replies.pop();
        let Some((_, GroupReply::Join(joined))) = joined else { panic!("{joined:?}") };
        let request = LeaveGroupRequest::default().with_group_id(text(&group).into());
        shard.execute(GroupCommand::Leave(call(1, request.with_member_id(joined.member_id))));
    } else {
        for epoch in [0, -1] {
            let request = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(text(&group).into())
                .with_member_id(text("member"))
                .with_member_epoch(epoch)
                .with_rebalance_timeout_ms(60_000)
                .with_subscribed_topic_names(Some(vec![text("topic").into()]))
                .with_topic_partitions(Some(Vec::new()));
            shard.execute(GroupCommand::ConsumerHeartbeat(call(1, request)));
        }
    }
    shard.execute(commit(&group, "topic", partitions, ""));
}

#[derive(Debug)]
struct LargeProducerIds;

impl ProducerIdSource for LargeProducerIds {
    fn try_next(&self) -> Option<ProducerId> {
        Some(ProducerId::new(50_000_000))
    }
}

#[test]
fn used_once_groups_and_transactional_ids_fit_into_the_default_budget() {
    const COUNT: usize = 4_000;
    let [_, group_bytes] = [1, 10].map(|partitions| {
        compare_in(Shard::new(), &format!("used-once groups of {partitions} offsets"), |shard| {
            (0..COUNT).for_each(|number| use_group_once(shard, number, partitions));
            assert_eq!(shard.hard.offsets.of_group(&unique_name(1)).count(), partitions as usize);
        })
    });
    let settings = TransactionSettings {
        transaction_max_timeout_ms: 900_000,
        transactional_id_expiration_ms: 604_800_000,
        remove_expired_transaction_cleanup_interval_ms: 3_600_000,
    };
    let machine =
        TransactionShard::new(Arc::new(settings), Arc::new(LargeProducerIds), Arc::default());
    let id_bytes = compare_in(Shard::of(machine), "used-once transactional ids", |shard| {
        for number in 0..COUNT {
            let id = unique_name(number).as_str().into();
            let init = InitProducer {
                id,
                timeout_ms: 60_000,
                current: None,
                version: 4,
                two_phase: Default::default(),
            };
            shard.execute(TransactionCommand::InitProducer(init));
        }
    });
    let all = group_bytes * (200_000 / COUNT) + id_bytes * (1_000_000 / COUNT);
    assert!(all < 120 << 20, "{all} bytes: eviction starts at 15/16 of 128 MiB");
}
