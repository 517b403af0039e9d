//! Merges state batches (Kafka's `PersisterStateBatchCombiner`).

use highwater_types::Offset;

use super::types::StateBatch;

/// Merges `new` into sorted, disjoint `batches`. Where they overlap, the higher delivery count
/// wins, then the higher state, and then `new`. Equal neighbours are joined.
pub(super) fn merge(batches: &mut Vec<StateBatch>, new: &StateBatch) {
    if new.first > new.last {
        return;
    }
    // Adjacent batches are included, so that they can be joined.
    let from = batches.partition_point(|batch| batch.last.plus(1) < new.first);
    let to = batches.partition_point(|batch| batch.first <= new.last.plus(1));
    let mut merged = Vec::with_capacity(to - from + 2);
    let mut rest = Some(new.clone());
    for old in &batches[from..to] {
        let Some(new) = rest.take_if(|new| new.first <= old.last) else {
            push(&mut merged, Some(old.clone()));
            continue;
        };
        let rank = |batch: &StateBatch| (batch.delivery_count, batch.state);
        let winner = if rank(old) > rank(&new) { old } else { &new };
        push(&mut merged, below(old, new.first).or(below(&new, old.first)));
        push(&mut merged, part(winner, old.first.max(new.first), old.last.min(new.last)));
        push(&mut merged, above(old, new.last));
        rest = above(&new, old.last);
    }
    push(&mut merged, rest);
    batches.splice(from..to, merged);
}

/// Removes everything below `start` from sorted, disjoint `batches`.
pub(super) fn trim(batches: &mut Vec<StateBatch>, start: Offset) {
    batches.drain(..batches.partition_point(|batch| batch.last < start));
    if let Some(first) = batches.first_mut() {
        first.first = first.first.max(start);
    }
}

fn part(batch: &StateBatch, first: Offset, last: Offset) -> Option<StateBatch> {
    (first <= last).then(|| StateBatch { first, last, ..batch.clone() })
}

fn below(batch: &StateBatch, offset: Offset) -> Option<StateBatch> {
    let last = batch.last.min(offset.plus(-1));
    (batch.first < offset).then(|| StateBatch { last, ..batch.clone() })
}

fn above(batch: &StateBatch, offset: Offset) -> Option<StateBatch> {
    let first = batch.first.max(offset.plus(1));
    (batch.last > offset).then(|| StateBatch { first, ..batch.clone() })
}

fn push(batches: &mut Vec<StateBatch>, batch: Option<StateBatch>) {
    let Some(batch) = batch else { return };
    match batches.last_mut() {
        Some(last) if last.is_continued_by(&batch) => last.last = batch.last,
        _ => batches.push(batch),
    }
}
