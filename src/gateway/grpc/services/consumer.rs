//! `highwater.v1.Consumer`. A stream of `Consume` is one member of a consumer group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::OffsetQuery;
use highwater_broker::session::Session;
use highwater_gateway_service::consumer::{
    Commit, Consumer, ConsumerOptions, Consumers, OffsetReset, Partition, PollOptions, Polled,
    PolledPartition, Subscription,
};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::quotas;
use highwater_gateway_service::read::{Position, Read, ReadOptions, find_offset, read};
use highwater_log::Isolation;
use highwater_types::{Offset, PartitionIndex};
use tonic::{Request, Status, Streaming};

use super::convert::{self, invalid, known, limit_or};
use super::flow::{self, Credits};
use super::{Services, api};
use crate::proto::consume_request::{self, Open};
use crate::proto::consume_response::{Batch, Committed, Partitions, Response, Skipped};
use crate::proto::fetch_request::Start;
use crate::proto::{
    self, ConsumeRequest, ConsumeResponse, FetchRequest, FetchResponse, TopicPartition,
};
use crate::transport::{Call, Encoded, Inbox, Outbox, Reply, StreamReply};

const FETCH_RECORDS_DEFAULT: usize = 500;
const FETCH_BYTES_DEFAULT: usize = 1024 * 1024;

impl api::Consumer for Services {
    async fn fetch(&self, request: Request<Encoded<FetchRequest>>) -> Reply<FetchResponse> {
        let (call, request) = Call::unary(request).await?;
        let options = ReadOptions {
            records_max: limit_or(FETCH_RECORDS_DEFAULT, request.max_records),
            bytes_max: limit_or(FETCH_BYTES_DEFAULT, request.max_bytes),
            wait: Duration::from_millis(request.max_wait_ms.into()),
            isolation: convert::isolation(request.isolation)?,
            filter: None,
        };
        let position = start(&call.session, &request, options.isolation).await?;
        let partition = position.partition;
        let Read { mut partitions, memory: _memory } =
            read(&call.session, &[position], options, &call.context.stopping).await?;
        let response = match partitions.remove(0) {
            Ok(read) => FetchResponse {
                records: convert::records(partition, read.records),
                next_offset: read.next_offset.get(),
                end_offset: Some(read.end_offset.get()),
                error: None,
            },
            Err(error @ ApiError { next_offset: Some(next_offset), .. }) => {
                FetchResponse { next_offset, error: Some((&error).into()), ..Default::default() }
            }
            Err(error) => return Err(error.into()),
        };
        call.reply(response).await
    }

    fn consume(
        &self,
        request: Request<Streaming<Encoded<ConsumeRequest>>>,
    ) -> StreamReply<ConsumeResponse> {
        let consumers = Arc::clone(&self.consumers);
        Call::stream(request, |call, inbox, outbox| run(consumers, call, inbox, outbox))
    }
}

async fn start(
    session: &Session,
    request: &FetchRequest,
    isolation: Isolation,
) -> Result<Position, ApiError> {
    let topic = request.topic.as_str();
    let partition = PartitionIndex::new(request.partition);
    let find = |query| find_offset(session, topic, partition, query, isolation);
    let offset = match request.start {
        Some(Start::Offset(offset @ 0..)) => Offset::new(offset),
        Some(Start::Offset(_)) => return Err(invalid("offset must not be negative")),
        Some(Start::Timestamp(time)) => find(OffsetQuery::At(convert::timestamp(time)?)).await?,
        Some(Start::Boundary(boundary)) => find(convert::boundary(boundary)?).await?,
        None => find(OffsetQuery::Earliest).await?,
    };
    Ok(Position::new(topic.into(), partition, offset))
}

struct Membership {
    call: Call,
    consumer: Consumer,
    credits: Credits,
    outbox: Outbox<ConsumeResponse>,
}

async fn run(
    consumers: Arc<Consumers>,
    call: Call,
    mut inbox: Inbox<ConsumeRequest>,
    outbox: Outbox<ConsumeResponse>,
) -> Result<(), Status> {
    let Some((ConsumeRequest { request: Some(consume_request::Request::Open(open)) }, memory)) =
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
                consume_request::Request::Open(_) => return Err(flow::misplaced_open()),
                consume_request::Request::Credit(credit) => self.credits.add(credit.records),
                consume_request::Request::Commit(commit) => {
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
