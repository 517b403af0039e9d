//! The stream of `Consumer.Consume`, which is one member of a consumer group.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_gateway_service::consumer::{
    Commit, Consumer, ConsumerOptions, Consumers, OffsetReset, Partition, PollOptions, Polled,
    PolledPartition, Subscription,
};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::quotas;
use highwater_types::{Offset, PartitionIndex};
use tonic::{Status, Streaming};

use super::convert::{self, invalid, known};
use super::flow::{self, Credits};
use crate::proto::consume_request::{self, Open, Request};
use crate::proto::consume_response::{Batch, Committed, Partitions, Response, Skipped};
use crate::proto::{self, ConsumeRequest, ConsumeResponse, TopicPartition};
use crate::transport::{Call, Encoded, Inbox, Outbox, StreamReply};

struct Membership {
    call: Call,
    consumer: Consumer,
    credits: Credits,
    outbox: Outbox<ConsumeResponse>,
}

pub(super) fn open(
    consumers: &Arc<Consumers>,
    request: tonic::Request<Streaming<Encoded<ConsumeRequest>>>,
) -> StreamReply<ConsumeResponse> {
    let consumers = Arc::clone(consumers);
    Call::stream(request, |call, inbox, outbox| run(consumers, call, inbox, outbox))
}

async fn run(
    consumers: Arc<Consumers>,
    call: Call,
    mut inbox: Inbox<ConsumeRequest>,
    outbox: Outbox<ConsumeResponse>,
) -> Result<(), Status> {
    let Some((ConsumeRequest { request: Some(Request::Open(open)) }, memory)) =
        inbox.next().await?
    else {
        return Err(flow::misplaced_open());
    };
    let credits = Credits::new(open.credits);
    let (options, subscription) = parse(open)?;
    let consumer = consumers.open(&call.session, options)?;
    consumer.subscribe(&call.session, subscription).await?;
    drop(memory);
    let membership = Membership { call, consumer, credits, outbox };
    tokio::select! {
        biased;
        ended = membership.serve_requests(inbox) => ended?,
        ended = membership.deliver() => ended?,
    }
    Ok(membership.consumer.close(&membership.call.session).await?)
}

fn parse(open: Open) -> Result<(ConsumerOptions, Subscription), ApiError> {
    let Open { group, topics, topic_pattern, offset_reset, isolation, credits: _ } = open;
    let subscription = match (topics.is_empty(), topic_pattern.is_empty()) {
        (false, true) => Subscription::Topics(topics),
        (true, false) => Subscription::Pattern(topic_pattern),
        _ => return Err(invalid("give either topics or topic_pattern")),
    };
    let offset_reset = match known("offset_reset", offset_reset)? {
        proto::OffsetReset::Earliest => OffsetReset::Earliest,
        proto::OffsetReset::Unspecified | proto::OffsetReset::Latest => OffsetReset::Latest,
        proto::OffsetReset::None => OffsetReset::None,
    };
    let isolation = convert::isolation(isolation)?;
    Ok((ConsumerOptions { group, offset_reset, auto_commit: false, isolation }, subscription))
}

impl Membership {
    /// Returns once the client has closed its side and all its commits have been answered.
    async fn serve_requests(&self, mut inbox: Inbox<ConsumeRequest>) -> Result<(), Status> {
        while let Some((ConsumeRequest { request }, memory)) = inbox.next().await? {
            match request.ok_or_else(flow::unknown_request)? {
                Request::Open(_) => return Err(flow::misplaced_open()),
                Request::Credit(credit) => self.credits.add(credit.records),
                Request::Commit(commit) => {
                    let committed = self.commit(commit).await;
                    drop(memory);
                    self.send(Response::Committed(committed)).await?;
                }
            }
        }
        Ok(())
    }

    async fn commit(&self, commit: consume_request::Commit) -> Committed {
        let offsets = commit.offsets.into_iter().map(|offset| Commit {
            partition: Partition {
                topic: offset.topic.into(),
                index: PartitionIndex::new(offset.partition),
            },
            next: Offset::new(offset.offset).into(),
            metadata: offset.metadata,
        });
        let result = self.consumer.commit(&self.call.session, offsets.collect()).await;
        Committed {
            correlation_id: commit.correlation_id,
            error: result.as_ref().err().map(Into::into),
        }
    }

    /// Sends records and the changes of the assignment, until that fails or the broker stops.
    async fn deliver(&self) -> Result<(), Status> {
        let mut changes = self.consumer.changes();
        let mut announced = BTreeSet::new();
        loop {
            self.call.check_running()?;
            changes.mark_unchanged();
            self.announce(&mut announced).await?;
            self.outbox.ready().await?;
            let polled = tokio::select! {
                biased;
                _ = changes.changed() => continue,
                polled = self.poll() => polled,
            };
            match polled {
                Ok(polled) if is_announced(&polled, &announced) => {
                    self.send_records(polled).await?
                }
                // The next poll returns these records again, after their partitions are announced.
                Ok(_) => {}
                Err(error) if error.next_offset.is_some() => {
                    self.send(Response::Skipped(Skipped { error: Some((&error).into()) })).await?;
                }
                Err(error) => flow::back_off(&self.call, error).await?,
            }
        }
    }

    async fn announce(&self, announced: &mut BTreeSet<Partition>) -> Result<(), Status> {
        let current: BTreeSet<_> = self.consumer.assignment().into_iter().collect();
        if let Some(revoked) = missing(announced, &current) {
            self.send(Response::Revoked(revoked)).await?;
        }
        if let Some(assigned) = missing(&current, announced) {
            self.send(Response::Assigned(assigned)).await?;
        }
        *announced = current;
        Ok(())
    }

    async fn poll(&self) -> Result<Polled, ApiError> {
        let records_max = self.credits.available().await;
        let options =
            PollOptions { records_max, bytes_max: flow::BYTES_MAX, bytes_min: 1, wait: flow::WAIT };
        self.consumer.poll(&self.call.session, options).await
    }

    async fn send_records(&self, polled: Polled) -> Result<(), Status> {
        let Polled { partitions, memory, delivery } = polled;
        // A failure to send ends the member, and its positions with it.
        delivery.confirm();
        for PolledPartition { partition: Partition { topic, index }, records } in partitions {
            self.credits.spend(records.len());
            let records = convert::records(index, records);
            let batch = Batch { topic: topic.to_string(), partition: index.get(), records };
            self.send(Response::Batch(batch)).await?;
        }
        drop(memory);
        quotas::pause(&self.call.session, &self.call.context.stopping).await;
        Ok(())
    }

    async fn send(&self, response: Response) -> Result<(), Status> {
        self.outbox.send(ConsumeResponse { response: Some(response) }).await
    }
}

fn is_announced(polled: &Polled, announced: &BTreeSet<Partition>) -> bool {
    polled.partitions.iter().all(|records| announced.contains(&records.partition))
}

/// The partitions of `these` that are not in `others`, if there are any.
fn missing(these: &BTreeSet<Partition>, others: &BTreeSet<Partition>) -> Option<Partitions> {
    let named = |partition: &Partition| TopicPartition {
        topic: partition.topic.to_string(),
        partition: partition.index.get(),
    };
    let partitions: Vec<_> = these.difference(others).map(named).collect();
    (!partitions.is_empty()).then_some(Partitions { partitions })
}
