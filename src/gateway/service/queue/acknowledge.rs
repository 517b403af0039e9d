//! Acknowledges deliveries by their receipts.
//!
//! The broker applies the acknowledgements for one partition together or not at all. Each receipt
//! has a result of its own here, so those of a partition that fails are sent again one by one.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Buf as _;
use futures_util::future::join_all;
use highwater_broker::session::Session;
use highwater_broker::share::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, Failure, SharePartitionError,
    ShareRequestError, TopicIdPartition,
};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{Offset, PartitionIndex, Timestamp, Uuid};

use super::receive::RECORDS_MAX;
use super::receiver::{Partitions, Receiver, member_id_for};
use super::{Receivers, lock_not_held};
use crate::error::ApiError;

const REASON_BYTES_MAX: usize = 1_024;
const DELAY_MS_MAX: u64 = Failure::DELAY_MAX.as_secs() * 1_000;

const RECEIPT_BYTES: usize = 50;
/// Earlier releases had no load id. Their receipts have expired, and are not malformed.
const EARLIER_BYTES: usize = 46;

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

/// Names one delivery of one record to one receiver.
///
/// Its text is URL-safe base64 of: member id (16 bytes), topic id (16), partition (4), offset (8),
/// delivery count (2), load id (4). It is no secret, because it counts only from the receiver's
/// principal, and it has no version, because no receiver outlives the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    pub(super) member: Uuid,
    pub(super) partition: TopicIdPartition,
    pub(super) offset: Offset,
    pub(super) delivery_count: i16,
    pub(super) load_id: i32,
}

impl Receipt {
    pub(super) fn acknowledgement(self, kind: AcknowledgeType) -> Acknowledgement {
        let offsets = self.offset..self.offset.plus(1);
        Acknowledgement {
            delivery_count: Some(self.delivery_count),
            load_id: Some(self.load_id),
            ..Acknowledgement::new(offsets, kind)
        }
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields: [&[u8]; 6] = [
            &self.member.to_bytes(),
            &self.partition.topic_id.to_bytes(),
            &self.partition.partition.get().to_be_bytes(),
            &self.offset.get().to_be_bytes(),
            &self.delivery_count.to_be_bytes(),
            &self.load_id.to_be_bytes(),
        ];
        f.write_str(&URL_SAFE_NO_PAD.encode(fields.concat()))
    }
}

impl FromStr for Receipt {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let mut bytes = [0; RECEIPT_BYTES];
        if !matches!(
            URL_SAFE_NO_PAD.decode_slice(text, &mut bytes),
            Ok(RECEIPT_BYTES | EARLIER_BYTES)
        ) {
            return Err(ApiError::new(422, "this is not a receipt that a receive has returned"));
        }
        let mut fields = &bytes[..];
        let member = Uuid::from_bytes(fields.get_u128().to_be_bytes());
        let topic_id = Uuid::from_bytes(fields.get_u128().to_be_bytes());
        let partition = PartitionIndex::new(fields.get_i32());
        let partition = TopicIdPartition { topic_id, partition };
        Ok(Self {
            member,
            partition,
            offset: Offset::new(fields.get_i64()),
            delivery_count: fields.get_i16(),
            load_id: fields.get_i32(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_receipt_of_an_earlier_release_is_well_formed() {
        let receipt: Receipt = URL_SAFE_NO_PAD.encode([1; 46]).parse().unwrap();
        assert_eq!(receipt.delivery_count, 0x0101);
    }

    proptest! {
        #[test]
        fn a_text_is_refused_or_read_back_unchanged(text in "[A-Za-z0-9_-]{65,68}[AQgw]|.{0,70}") {
            match text.parse::<Receipt>() {
                Ok(receipt) => prop_assert_eq!(receipt.to_string(), text),
                Err(error) => prop_assert_eq!(error.error_code, 422),
            }
        }
    }
}
