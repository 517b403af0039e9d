//! `highwater.v1.Consumer`.

use std::time::Duration;

use highwater_broker::OffsetQuery;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::read::{Position, Read, ReadOptions, find_offset, read};
use highwater_log::Isolation;
use highwater_types::{Offset, PartitionIndex};
use tonic::{Request, Streaming};

use super::Services;
use super::api::Consumer;
use super::convert::{self, invalid, limit_or};
use super::membership;
use crate::proto::fetch_request::Start;
use crate::proto::{ConsumeRequest, ConsumeResponse, FetchRequest, FetchResponse};
use crate::transport::{Call, Encoded, Reply, StreamReply};

const FETCH_RECORDS_DEFAULT: usize = 500;
const FETCH_BYTES_DEFAULT: usize = 1024 * 1024;

impl Consumer for Services {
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
        membership::open(&self.consumers, request)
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
