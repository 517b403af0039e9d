//! `highwater.v1.Queues`.

use std::time::Duration;

use highwater_gateway_service::admin::mode;
use highwater_gateway_service::queue::describe::{self, Queue};
use highwater_gateway_service::queue::{Receive, Received, change};
use tonic::{Request, Streaming};

use super::api::Queues;
use super::convert::limit_or;
use super::groups::{reset_target, scopes};
use super::{Services, receiving};
use crate::proto::{
    self, AcknowledgeRequest, AcknowledgeResponse, DeleteQueueRequest, DeleteQueueResponse,
    DescribeQueueRequest, DescribeQueueResponse, ListQueuesRequest, ListQueuesResponse,
    ReceiveRequest, ReceiveResponse, ReceiveStreamRequest, ReceiveStreamResponse,
    ResetQueueRequest, ResetQueueResponse, reset_offsets_request, reset_queue_request,
};
use crate::transport::{Call, Encoded, Reply, StreamReply};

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
        let response = receiving::acknowledge(&call, &group, acknowledgements).await?;
        call.reply(response).await
    }

    fn receive_stream(
        &self,
        request: Request<Streaming<Encoded<ReceiveStreamRequest>>>,
    ) -> StreamReply<ReceiveStreamResponse> {
        receiving::open(request)
    }

    async fn list_queues(
        &self,
        request: Request<Encoded<ListQueuesRequest>>,
    ) -> Reply<ListQueuesResponse> {
        let (call, _) = Call::unary(request).await?;
        let queues = describe::list(&call.session).await?.into_iter().map(Into::into).collect();
        call.reply(ListQueuesResponse { queues }).await
    }

    async fn describe_queue(
        &self,
        request: Request<Encoded<DescribeQueueRequest>>,
    ) -> Reply<DescribeQueueResponse> {
        let (call, request) = Call::unary(request).await?;
        let queue = describe::describe(&call.session, &request.group).await?;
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
            change::reset(session, receivers, &group, scopes, target, mode(dry_run)).await?;
        let partitions = changes.into_iter().map(Into::into).collect();
        call.reply(ResetQueueResponse { partitions }).await
    }

    async fn delete_queue(
        &self,
        request: Request<Encoded<DeleteQueueRequest>>,
    ) -> Reply<DeleteQueueResponse> {
        let (call, DeleteQueueRequest { group, topic }) = Call::unary(request).await?;
        change::delete(&call.session, &call.context.receivers, &group, topic.as_deref()).await?;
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
