//! Acknowledges deliveries by their receipts.
//!
//! The broker applies the acknowledgements for one partition together or not at all. Each receipt
//! has a result of its own here, so those of a partition that fails are sent again one by one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker::session::Session;
use highwater_broker::share::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, Failure, SharePartitionError,
    ShareRequestError,
};
use highwater_security::acl::{Operation, Resource};
use highwater_types::Timestamp;

use super::receive::RECORDS_MAX;
use super::receiver::{Partitions, Receiver, member_id_for};
use super::{Receipt, Receivers, lock_not_held};
use crate::error::ApiError;

const REASON_BYTES_MAX: usize = 1_024;
const DELAY_MS_MAX: u64 = Failure::DELAY_MAX.as_secs() * 1_000;

/// What a worker says about a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is finished.
    Accept,
    /// It is delivered again, up to the delivery limit.
    Release(Option<Arc<Failure>>),
    /// The group gives up on it.
    Reject(Option<Arc<Failure>>),
    /// Its lock starts again.
    Renew,
}

/// Checks what a worker adds to a release or a rejection.
pub fn failure(
    reason: Option<&str>,
    delay_ms: Option<u64>,
) -> Result<Option<Arc<Failure>>, ApiError> {
    if reason.is_some_and(|reason| reason.len() > REASON_BYTES_MAX) {
        return Err(ApiError::new(422, format!("a reason has at most {REASON_BYTES_MAX} bytes")));
    }
    if delay_ms.is_some_and(|delay_ms| delay_ms > DELAY_MS_MAX) {
        return Err(ApiError::new(422, format!("delay_ms is at most {DELAY_MS_MAX} (7 days)")));
    }
    let failure =
        Failure { reason: reason.map(Arc::from), delay: delay_ms.map(Duration::from_millis) };
    Ok((failure != Failure::default()).then(|| Arc::new(failure)))
}

/// After a renewal, when the lock expires.
type Outcome = Result<Option<Timestamp>, ApiError>;

/// One acknowledgement, with its place in the request.
#[derive(Clone, Copy)]
struct Item<'a> {
    index: usize,
    receipt: Receipt,
    verdict: &'a Verdict,
}

impl Receivers {
    /// Returns a result for each acknowledgement, in order, once they are durable. After a
    /// retriable error, it may or may not have taken effect.
    pub async fn acknowledge(
        &self,
        session: &Session,
        group: &str,
        acknowledgements: &[(Receipt, Verdict)],
    ) -> Result<Vec<Outcome>, ApiError> {
        session.authorize(Operation::Read, Resource::group(group))?;
        if acknowledgements.len() > RECORDS_MAX {
            let message = format!("one request acknowledges at most {RECORDS_MAX} records");
            return Err(ApiError::new(422, message));
        }
        let items = acknowledgements.iter().enumerate();
        let mut items: Vec<_> = items
            .map(|(index, (receipt, verdict))| Item { index, receipt: *receipt, verdict })
            .collect();
        items.sort_by_key(|item| item.receipt);
        let is_same_partition = |a: &Item, b: &Item| {
            (a.receipt.member, a.receipt.partition) == (b.receipt.member, b.receipt.partition)
        };
        let mut partitions = Vec::new();
        for items in items.chunk_by(is_same_partition) {
            partitions.push(self.acknowledge_partition(session, group, items));
        }
        let mut outcomes: Vec<Outcome> = vec![Ok(None); items.len()];
        for (item, outcome) in items.iter().zip(join_all(partitions).await.into_iter().flatten()) {
            outcomes[item.index] = outcome;
        }
        Ok(outcomes)
    }

    /// Returns an outcome for each item, in order.
    async fn acknowledge_partition(
        &self,
        session: &Session,
        group: &str,
        items: &[Item<'_>],
    ) -> Vec<Outcome> {
        let Some(receiver) = self.find(session, group, items[0].receipt.member) else {
            return join_all(items.iter().map(|item| repeat(session, group, item))).await;
        };
        let now = session.clock().wall();
        let results = match send(session, &receiver, items).await {
            Ok(Err(SharePartitionError::Acknowledge(_))) if items.len() > 1 => {
                let mut singles = Vec::new();
                for item in items.chunks(1) {
                    singles.push(send(session, &receiver, item));
                }
                join_all(singles).await
            }
            result => vec![result; items.len()],
        };
        let outcome = |(item, result): (&Item, Sent)| {
            if let Ok(Err(SharePartitionError::Acknowledge(AcknowledgeError::AlreadyAccepted(_)))) =
                result
            {
                return Ok(None);
            }
            let lock_ms = result.map_err(|error| match error {
                ShareRequestError::SessionNotFound => lock_not_held(),
                other => other.into(),
            })??;
            if *item.verdict != Verdict::Renew {
                receiver.activity.lock().remove_lock();
                return Ok(None);
            }
            receiver.add_locks(0, lock_ms);
            Ok(Some(Timestamp::new(now.get() + i64::from(lock_ms))))
        };
        items.iter().zip(results).map(outcome).collect()
    }
}

/// The receiver has left, so only an acceptance that it has made can succeed again.
async fn repeat(
    session: &Session,
    group: &str,
    Item { receipt, verdict, .. }: &Item<'_>,
) -> Outcome {
    let is_own = member_id_for(&session.caller().principal, receipt.member) == receipt.member;
    if !is_own || **verdict != Verdict::Accept {
        return Err(lock_not_held());
    }
    let acceptance = receipt.acknowledgement(AcknowledgeType::Accept);
    let response = session.repeat_acceptance(group, receipt.partition, acceptance).finish().await?;
    match response.partitions.get(&receipt.partition).and_then(|result| result.acknowledge_error) {
        Some(SharePartitionError::Acknowledge(AcknowledgeError::AlreadyAccepted(_))) => Ok(None),
        Some(error) => Err(error.into()),
        None => Err(lock_not_held()),
    }
}

/// The lock duration in milliseconds.
type Sent = Result<Result<i32, SharePartitionError>, ShareRequestError>;

/// `items` belong to one partition.
async fn send(session: &Session, receiver: &Receiver, items: &[Item<'_>]) -> Sent {
    let acknowledgements = items.iter().map(|item| {
        let (kind, failure) = match item.verdict {
            Verdict::Accept => (AcknowledgeType::Accept, None),
            Verdict::Release(failure) => (AcknowledgeType::Release, failure.clone()),
            Verdict::Reject(failure) => (AcknowledgeType::Reject, failure.clone()),
            Verdict::Renew => (AcknowledgeType::Renew, None),
        };
        Acknowledgement { failure, ..item.receipt.acknowledgement(kind) }
    });
    let id = items[0].receipt.partition;
    let partitions = Partitions::from([(id, Ok(acknowledgements.collect()))]);
    let response = receiver.request(session, partitions, None).finish().await?;
    let error = response.partitions.get(&id).and_then(|partition| partition.acknowledge_error);
    Ok(error.map_or(Ok(response.lock_duration_ms), Err))
}
