//! EndTxn (26), versions 0-5. KIP-98, KIP-482, KIP-588, KIP-890.
//!
//! Version 5 implies transaction version 2. Its response has the producer id and epoch for the next
//! transaction.

use highwater_coordinator::transactions::End;
use highwater_types::{ProducerIdAndEpoch, TransactionResult, TransactionVersion};
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId as WireProducerId};

use super::shared::transactions::{self, SupportedCodes};
use crate::ErrorCode;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;

const FENCED_FROM: i16 = 2;
const ABORTABLE_FROM: i16 = 4;
/// The first version that implies transaction version 2.
const VERSION_2_FROM: i16 = 5;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: EndTxnRequest = request.decode()?;
    let version = request.version;
    let codes = SupportedCodes::for_version(version, FENCED_FROM, ABORTABLE_FROM);
    let ended = request.session.end_txn(end(&body, version));
    Ok(coordinators::later(version, async move { response(codes.translate(ended.await), version) }))
}

fn end(body: &EndTxnRequest, version: i16) -> End {
    let is_version_2 = version >= VERSION_2_FROM;
    End {
        id: (&**body.transactional_id).into(),
        producer: transactions::producer(body.producer_id.0, body.producer_epoch),
        outcome: if body.committed { TransactionResult::Commit } else { TransactionResult::Abort },
        version: if is_version_2 { TransactionVersion::V2 } else { TransactionVersion::V1 },
    }
}

fn response(ended: Result<ProducerIdAndEpoch, ErrorCode>, version: i16) -> EndTxnResponse {
    match ended {
        Ok(next) if version >= VERSION_2_FROM => EndTxnResponse::default()
            .with_producer_id(WireProducerId(next.id.get()))
            .with_producer_epoch(next.epoch.get()),
        Ok(_) => EndTxnResponse::default(),
        Err(code) => EndTxnResponse::default().with_error_code(code.number()),
    }
}
