//! Decides the transactions whose marker a repair may lose. Without a marker, the next one of the
//! same producer would end them, whatever its outcome.

use std::collections::{BTreeMap, BTreeSet};

use highwater_broker::Broker;
use highwater_coordinator::transactions::{OutcomeQuery, RecordedOutcome};
use highwater_log::repair::{Survey, TransactionInDoubt};
use highwater_types::{Offset, ProducerId, TopicPartition, TransactionResult};

use super::RepairArguments;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Recorded(TransactionResult),
    /// The coordinator has not completed it, and will write its marker.
    Pending,
    Chosen(TransactionResult),
    LeftUndecided,
    NeedsChoice,
    /// Its outcome is known, but other markers have the offsets that its own could take.
    NoOffset,
}

/// The decisions for one plan, by producer, epoch and first offset.
#[derive(Debug)]
pub(super) struct Decisions(BTreeMap<Key, Decision>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    producer: ProducerId,
    first_offset: Offset,
    epoch: i16,
}

impl Decisions {
    /// The coordinator's log takes precedence over the operator's choice. Blocks.
    pub(super) fn of(
        plan: &Survey,
        partition: &TopicPartition,
        broker: &Broker,
        arguments: &RepairArguments,
    ) -> Self {
        let undecided = plan.undecided();
        if undecided.is_empty() {
            return Self(BTreeMap::new());
        }
        let query = |transaction: &TransactionInDoubt| OutcomeQuery {
            producer: transaction.producer,
            partition: partition.clone(),
            last_timestamp: transaction.last_timestamp,
            previous_marker: transaction.previous_marker,
        };
        let queries: Vec<_> = undecided.iter().map(query).collect();
        let decide = |(transaction, recorded): (&TransactionInDoubt, _)| {
            let decision = match recorded {
                Some(RecordedOutcome::Ended(outcome)) => Decision::Recorded(outcome),
                // A later marker would end it before the coordinator can.
                Some(RecordedOutcome::Pending) if transaction.next_outcome.is_none() => {
                    Decision::Pending
                }
                _ => arguments.choice_for(transaction.producer.id),
            };
            (Key::of(transaction), decision)
        };
        let recorded = broker.partitions.read_outcomes(&queries);
        let mut decisions = Self(undecided.iter().zip(recorded).map(decide).collect());
        let instead =
            if arguments.leave_undecided { Decision::LeftUndecided } else { Decision::NoOffset };
        let failed = decisions.apply_to(&mut plan.clone());
        decisions.0.extend(failed.iter().map(|transaction| (Key::of(transaction), instead)));
        decisions
    }

    pub(super) fn need_choice(&self) -> bool {
        self.0
            .values()
            .any(|decision| matches!(decision, Decision::NeedsChoice | Decision::NoOffset))
    }

    /// Returns the transactions for which that has failed.
    pub(super) fn apply_to(&self, plan: &mut Survey) -> Vec<TransactionInDoubt> {
        plan.decide(|transaction| match self.0.get(&Key::of(transaction))? {
            Decision::Recorded(outcome) | Decision::Chosen(outcome) => Some(*outcome),
            Decision::Pending
            | Decision::LeftUndecided
            | Decision::NeedsChoice
            | Decision::NoOffset => None,
        })
    }

    pub(super) fn lines(&self) -> BTreeSet<String> {
        self.0.iter().map(describe_decision).collect()
    }
}

fn describe_decision((key, decision): (&Key, &Decision)) -> String {
    let Key { producer, first_offset, .. } = key;
    let fate = match *decision {
        Decision::Recorded(outcome) => {
            format!("is {}, as __transaction_state shows", past_tense(outcome))
        }
        Decision::Pending => "is left to its coordinator".to_owned(),
        Decision::Chosen(outcome) => format!("is {}, as requested", past_tense(outcome)),
        Decision::LeftUndecided => "ends with that producer's next marker".to_owned(),
        Decision::NoOffset => "has no lost offset left for its marker, and would get the \
                                       opposite outcome: pass --leave-undecided to accept that"
            .to_owned(),
        Decision::NeedsChoice => format!(
            "may have lost its marker, and its outcome is unknown: pass --commit \
                     {producer}, --abort {producer} or --leave-undecided"
        ),
    };
    format!("the transaction of producer {producer} from offset {first_offset} {fate}")
}

fn past_tense(outcome: TransactionResult) -> &'static str {
    match outcome {
        TransactionResult::Commit => "committed",
        TransactionResult::Abort => "aborted",
    }
}

impl Key {
    fn of(transaction: &TransactionInDoubt) -> Self {
        Self {
            producer: transaction.producer.id,
            first_offset: transaction.first_offset,
            epoch: transaction.producer.epoch.get(),
        }
    }
}

impl RepairArguments {
    fn choice_for(&self, producer: ProducerId) -> Decision {
        if self.commit.contains(&producer.get()) {
            Decision::Chosen(TransactionResult::Commit)
        } else if self.abort.contains(&producer.get()) {
            Decision::Chosen(TransactionResult::Abort)
        } else if self.leave_undecided {
            Decision::LeftUndecided
        } else {
            Decision::NeedsChoice
        }
    }
}
