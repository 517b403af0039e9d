//! `highwater.v1.Queues`, with the stream of `ReceiveStream`.

use std::time::Duration;

use highwater_broker::BoxFuture;
use highwater_env::{Random as _, SystemRandom};
use highwater_gateway_service::admin::mode;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::queue::share_groups::{self, Queue};
use highwater_gateway_service::queue::{
    Delivery, Receipt, Receive, Received, TOO_MANY_RECEIVERS, Verdict, failure,
};
use highwater_gateway_service::quotas;
use tonic::{Request, Status, Streaming};

use super::Services;
use super::api::Queues;
use super::convert::{self, invalid, known, limit_or};
use super::flow::{self, Credits};
use super::groups::{reset_target, scopes};
use crate::proto::receive_stream_request::{Open, Request as StreamRequest};
use crate::proto::receive_stream_response::Response;
use crate::proto::{
    self, AcknowledgeRequest, AcknowledgeResponse, AcknowledgeResult, AcknowledgeType,
    Acknowledgement, DeleteQueueRequest, DeleteQueueResponse, DescribeQueueRequest,
    DescribeQueueResponse, ListQueuesRequest, ListQueuesResponse, ReceiveRequest, ReceiveResponse,
    ReceiveStreamRequest, ReceiveStreamResponse, ResetQueueRequest, ResetQueueResponse,
    reset_offsets_request, reset_queue_request,
};
use crate::transport::{Call, Encoded, Inbox, Outbox, Reply, StreamReply};

/// Well below the 4 MiB that gRPC clients accept by default.
const RECEIVE_BYTES_MAX: usize = 1024 * 1024;

impl Queues for Services {
    async fn receive(&self, request: Request<Encoded<ReceiveRequest>>) -> Reply<ReceiveResponse> {
        let (call, request) = Call::unary(request).await?;
        let receive = Receive {
            group: request.group,
            topics: request.topics,
            receiver: None,
            records_max: limit_or(1, request.max_records),
            bytes_max: RECEIVE_BYTES_MAX,
            wait: Duration::from_millis(request.max_wait_ms.into()),
        };
        let Received { deliveries, memory: _memory } =
            call.context.receivers.receive(&call.session, receive).await?;
        call.reply(deliveries.into()).await
    }

    async fn acknowledge(
        &self,
        request: Request<Encoded<AcknowledgeRequest>>,
    ) -> Reply<AcknowledgeResponse> {
        let (call, AcknowledgeRequest { group, acknowledgements }) = Call::unary(request).await?;
        let response = acknowledge(&call, &group, acknowledgements).await?;
        call.reply(response).await
    }

    fn receive_stream(
        &self,
        request: Request<Streaming<Encoded<ReceiveStreamRequest>>>,
    ) -> StreamReply<ReceiveStreamResponse> {
        Call::stream(request, run)
    }

    async fn list_queues(
        &self,
        request: Request<Encoded<ListQueuesRequest>>,
    ) -> Reply<ListQueuesResponse> {
        let (call, _) = Call::unary(request).await?;
        let queues = share_groups::list(&call.session).await?.into_iter().map(Into::into).collect();
        call.reply(ListQueuesResponse { queues }).await
    }

    async fn describe_queue(
        &self,
        request: Request<Encoded<DescribeQueueRequest>>,
    ) -> Reply<DescribeQueueResponse> {
        let (call, request) = Call::unary(request).await?;
        let queue = share_groups::describe(&call.session, &request.group).await?;
        call.reply(DescribeQueueResponse { queue: Some(queue.into()) }).await
    }

    async fn reset_queue(
        &self,
        request: Request<Encoded<ResetQueueRequest>>,
    ) -> Reply<ResetQueueResponse> {
        let (call, ResetQueueRequest { group, topics, target, dry_run }) =
            Call::unary(request).await?;
        let session = &call.session;
        let receivers = &call.context.receivers;
        let scopes = scopes(topics);
        let target = reset_target(target.map(Into::into))?;
        let changes =
            share_groups::reset(session, receivers, &group, scopes, target, mode(dry_run)).await?;
        let partitions = changes.into_iter().map(Into::into).collect();
        call.reply(ResetQueueResponse { partitions }).await
    }

    async fn delete_queue(
        &self,
        request: Request<Encoded<DeleteQueueRequest>>,
    ) -> Reply<DeleteQueueResponse> {
        let (call, DeleteQueueRequest { group, topic }) = Call::unary(request).await?;
        share_groups::delete(&call.session, &call.context.receivers, &group, topic.as_deref())
            .await?;
        call.reply(DeleteQueueResponse {}).await
    }
}

impl From<reset_queue_request::Target> for reset_offsets_request::Target {
    fn from(target: reset_queue_request::Target) -> Self {
        use reset_queue_request::Target;
        match target {
            Target::Boundary(boundary) => Self::Boundary(boundary),
            Target::Offset(offset) => Self::Offset(offset),
            Target::Shift(shift) => Self::Shift(shift),
            Target::Timestamp(time) => Self::Timestamp(time),
        }
    }
}

impl From<Queue> for proto::Queue {
    fn from(Queue { group, state, dead_letter_topic, members, partitions }: Queue) -> Self {
        let partitions = partitions.into_iter().map(|partition| proto::QueuePartition {
            topic: partition.topic,
            partition: partition.partition,
            start_offset: partition.start_offset,
            end_offset: partition.end_offset,
            lag: partition.lag,
            in_flight: partition.in_flight,
            in_backoff: partition.in_backoff,
            awaiting_dead_letter: partition.awaiting_dead_letter,
        });
        let members = members.into_iter().map(Into::into).collect();
        Self { group, state, dead_letter_topic, members, partitions: partitions.collect() }
    }
}

/// A member of a share group. It leaves when it is dropped.
struct Worker {
    call: Call,
    /// The request of each receive, apart from its limit on records.
    receive: Receive,
    credits: Credits,
    outbox: Outbox<ReceiveStreamResponse>,
}

async fn run(
    call: Call,
    mut inbox: Inbox<ReceiveStreamRequest>,
    outbox: Outbox<ReceiveStreamResponse>,
) -> Result<(), Status> {
    let Some((ReceiveStreamRequest { request: Some(StreamRequest::Open(open)) }, mut memory)) =
        inbox.next().await?
    else {
        return Err(flow::misplaced_open());
    };
    let Open { group, topics, credits } = open;
    // The stream keeps the names, and each receive has a copy.
    let names = topics.iter().chain([&group]).map(|name| size_of::<String>() + name.len());
    memory.resize(2 * names.sum::<usize>());
    let receiver = Some(format!("grpc-{:016x}", SystemRandom.next_u64()));
    let receive = Receive {
        group,
        topics,
        receiver,
        records_max: 1,
        bytes_max: flow::BYTES_MAX,
        wait: flow::WAIT,
    };
    let worker = Worker { call, receive, credits: Credits::new(credits), outbox };
    tokio::select! {
        biased;
        () = worker.call.session.until_group_has_left(&worker.receive.group) => {
            return Err(ApiError::group_moved().into());
        }
        ended = worker.serve_requests(inbox) => ended?,
        ended = worker.deliver() => ended?,
    }
    worker.close().await;
    Ok(())
}

impl Worker {
    /// Returns once the client has closed its side and all its requests have been answered.
    async fn serve_requests(&self, mut inbox: Inbox<ReceiveStreamRequest>) -> Result<(), Status> {
        while let Some((ReceiveStreamRequest { request }, memory)) = inbox.next().await? {
            match request.ok_or_else(flow::unknown_request)? {
                StreamRequest::Open(_) => return Err(flow::misplaced_open()),
                StreamRequest::Credit(credit) => self.credits.add(credit.records),
                StreamRequest::Acknowledge(request) => {
                    let response =
                        acknowledge(&self.call, &self.receive.group, request.acknowledgements)
                            .await?;
                    drop(memory);
                    self.send(Response::Acknowledged(response)).await?;
                }
            }
        }
        Ok(())
    }

    /// Sends records until that fails or the broker stops.
    async fn deliver(&self) -> Result<(), Status> {
        let Call { session, context, .. } = &self.call;
        loop {
            let records_max = self.credits.available().await;
            // A record is not locked before the client can get it.
            self.outbox.ready().await?;
            self.call.check_running()?;
            let receive = Receive { records_max, ..self.receive.clone() };
            match context.receivers.receive(session, receive).await {
                Ok(Received { deliveries, .. }) if deliveries.is_empty() => {}
                Ok(Received { deliveries, memory: _memory }) => {
                    self.credits.spend(deliveries.len());
                    self.send(Response::Received(deliveries.into())).await?;
                }
                Err(error) if error.error_code == TOO_MANY_RECEIVERS => return Err(error.into()),
                Err(error) => flow::back_off(&self.call, error).await?,
            }
            quotas::pause(session, &context.stopping).await;
        }
    }

    async fn send(&self, response: Response) -> Result<(), Status> {
        self.outbox.send(ReceiveStreamResponse { response: Some(response) }).await
    }

    /// Releases the member's records at once. The result completes when it has left.
    fn close(&self) -> BoxFuture<()> {
        let Receive { group, receiver, .. } = &self.receive;
        self.call.context.receivers.close(&self.call.session, group, receiver.as_deref())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.close());
    }
}

/// An invalid acknowledgement fails the whole request, before any of them takes effect.
async fn acknowledge(
    Call { session, context, .. }: &Call,
    group: &str,
    acknowledgements: Vec<Acknowledgement>,
) -> Result<AcknowledgeResponse, ApiError> {
    let parsed: Vec<_> = acknowledgements.iter().map(parse).collect::<Result<_, _>>()?;
    let outcomes = context.receivers.acknowledge(session, group, &parsed).await?;
    let results = acknowledgements.into_iter().zip(outcomes).map(|(acknowledgement, outcome)| {
        let error = outcome.as_ref().err().map(Into::into);
        let lock_expires_at = outcome.ok().flatten().map(|time| time.get());
        AcknowledgeResult { receipt: acknowledgement.receipt, lock_expires_at, error }
    });
    Ok(AcknowledgeResponse { results: results.collect() })
}

fn parse(acknowledgement: &Acknowledgement) -> Result<(Receipt, Verdict), ApiError> {
    let failure = failure(acknowledgement.reason.as_deref(), acknowledgement.delay_ms)?;
    let verdict = match known("type", acknowledgement.r#type)? {
        AcknowledgeType::Unspecified => return Err(invalid("an acknowledgement needs a type")),
        AcknowledgeType::Release => Verdict::Release(failure),
        _ if acknowledgement.delay_ms.is_some() => {
            return Err(invalid("delay_ms applies only to a release"));
        }
        AcknowledgeType::Reject => Verdict::Reject(failure),
        _ if failure.is_some() => {
            return Err(invalid("reason applies only to a release or a rejection"));
        }
        AcknowledgeType::Accept => Verdict::Accept,
        AcknowledgeType::Renew => Verdict::Renew,
    };
    Ok((acknowledgement.receipt.parse()?, verdict))
}

impl From<Vec<Delivery>> for ReceiveResponse {
    fn from(deliveries: Vec<Delivery>) -> Self {
        let deliveries = deliveries.into_iter().map(|delivery| proto::Delivery {
            receipt: delivery.receipt.to_string(),
            topic: delivery.topic.to_string(),
            record: Some(convert::record(delivery.partition, delivery.record)),
            delivery_count: delivery.delivery_count.into(),
            lock_expires_at: delivery.lock_expires_at.get(),
        });
        Self { deliveries: deliveries.collect() }
    }
}
