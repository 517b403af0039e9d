//! Jobs that an added partition, a full response, or an operator's change once lost.

use crate::jobs::Step::{
    AddPartition, AwaitDeadLetters, Create, Drain, EnableDeadLetterTopic, Expire, Produce,
    ProduceLarge, RecreateTopic, Redrive, ResetToLatest, WorkOff,
};
use crate::jobs::Verdict::{Accept, Reject};
use crate::jobs::{MEMORY_MIB, QueueConfig, Step};
use crate::operations::Operation;
use crate::runner::Case;
use crate::settings::Profile;

const POINTERS: QueueConfig = QueueConfig {
    starts_at_earliest: false,
    delivery_limit: 2,
    backoff_ms: 0,
    copies_records: false,
    is_compacted: false,
};
const COPIES: QueueConfig = QueueConfig { copies_records: true, ..POINTERS };

const ALL: &[(&str, QueueConfig, &[Step])] = &[
    (
        "a queue gets the first records of an added partition",
        POINTERS,
        &[Produce(0), WorkOff(Accept), AddPartition],
    ),
    ("records that do not fit into a response keep their attempts", POINTERS, &[ProduceLarge(0)]),
    (
        "a pointer does not reach into a re-created topic",
        POINTERS,
        &[Produce(0), WorkOff(Reject), AwaitDeadLetters, RecreateTopic, Produce(0), Redrive],
    ),
    (
        "a compacted topic takes no dead letter without a key",
        QueueConfig { is_compacted: true, ..POINTERS },
        &[Produce(0), WorkOff(Reject), AwaitDeadLetters],
    ),
    (
        "a reset drops no waiting dead letter",
        POINTERS,
        &[EnableDeadLetterTopic(false), Produce(0), WorkOff(Reject), ResetToLatest],
    ),
    (
        "retention leaves the record of a waiting dead letter",
        COPIES,
        &[EnableDeadLetterTopic(false), Produce(0), WorkOff(Reject), Expire],
    ),
];

pub fn all() -> impl Iterator<Item = Case> {
    ALL.iter().map(|&(name, config, steps)| {
        let steps = [&[Create(config)], steps, &[Drain]].concat();
        let operations = Vec::from_iter(steps.into_iter().map(Operation::Job));
        Case::scripted(name, Profile { memory_mib: MEMORY_MIB, ..Profile::DEFAULT }, &operations)
    })
}
