//! Deliveries and acknowledgements of a queue, and the stream of `Queues.ReceiveStream`.

use highwater_broker::BoxFuture;
use highwater_env::{Random as _, SystemRandom};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::queue::{
    Delivery, Receipt, Receive, Received, TOO_MANY_RECEIVERS, Verdict, failure,
};
use highwater_gateway_service::quotas;
use tonic::{Status, Streaming};

use super::convert::{self, invalid, known};
use super::flow::{self, Credits};
use crate::proto::receive_stream_request::{Open, Request};
use crate::proto::receive_stream_response::Response;
use crate::proto::{
    self, AcknowledgeResponse, AcknowledgeResult, AcknowledgeType, Acknowledgement,
    ReceiveResponse, ReceiveStreamRequest, ReceiveStreamResponse,
};
use crate::transport::{Call, Encoded, Inbox, Outbox, StreamReply};

/// A member of a share group. It leaves when it is dropped.
struct Worker {
    call: Call,
    /// The request of each receive, apart from its limit on records.
    receive: Receive,
    credits: Credits,
    outbox: Outbox<ReceiveStreamResponse>,
}

pub(super) fn open(
    request: tonic::Request<Streaming<Encoded<ReceiveStreamRequest>>>,
) -> StreamReply<ReceiveStreamResponse> {
    Call::stream(request, run)
}

async fn run(
    call: Call,
    mut inbox: Inbox<ReceiveStreamRequest>,
    outbox: Outbox<ReceiveStreamResponse>,
) -> Result<(), Status> {
    let Some((ReceiveStreamRequest { request: Some(Request::Open(open)) }, mut memory)) =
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
                Request::Open(_) => return Err(flow::misplaced_open()),
                Request::Credit(credit) => self.credits.add(credit.records),
                Request::Acknowledge(request) => {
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
pub(super) async fn acknowledge(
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
