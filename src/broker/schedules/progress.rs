//! Reports what the scheduler of a partition has pending, also to other brokers.

use std::sync::Arc;

use highwater_broker_peers::peer_requests;
use highwater_broker_peers::router::PartitionRef;
use highwater_env::Step;
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, Offset};

use super::{Schedules, SourceLog};

wire_structs! {
    /// What the scheduler of a partition has pending. It may not have read the latest records yet.
    #[derive(Copy)]
    struct PendingSchedules {
        /// No record below this offset is pending or can become so.
        first_offset: Offset,
        count: i64,
    }

    struct DescribeSchedules {
        partitions: Vec<PartitionRef>,
    }
}

peer_requests! { 204 DescribeSchedules -> Vec<Option<PendingSchedules>>; }

impl PendingSchedules {
    /// Returns `None` if the partition has no scheduler on this broker that is ready.
    fn of(schedules: &Schedules, partition: PartitionRef) -> Option<Self> {
        let SourceLog::Open(log) = schedules.find_source(partition)? else {
            return Some(Self { first_offset: Offset::ZERO, count: 0 });
        };
        let progress = log.schedule_progress()?;
        Some(Self { first_offset: progress.first_needed, count: progress.pending as i64 })
    }
}

pub(super) fn describe_schedules(
    schedules: &Arc<Schedules>,
    _: BrokerId,
    request: DescribeSchedules,
) -> Step<Vec<Option<PendingSchedules>>> {
    let partitions = request.partitions.into_iter();
    Step::Now(partitions.map(|partition| PendingSchedules::of(schedules, partition)).collect())
}
