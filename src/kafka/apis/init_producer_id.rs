//! InitProducerId (22), versions 0-5. KIP-98, KIP-360, KIP-482, KIP-588, KIP-890.
//!
//! Without a transactional id, the producer gets a new id with epoch 0. With one, the transaction
//! coordinator assigns both. Version 6 (KIP-939) is unstable in Kafka 4.4, so as there it is served
//! only with `unstable.api.versions.enable`.
//!
//! Deviation: with two-phase commit enabled, `KeepPreparedTxn` works. Kafka 4.4 always rejects it.

use highwater_broker::session::{InitializedProducer, TransactionRequestResult};
use highwater_coordinator::transactions::{InitProducer, TwoPhase};
use highwater_types::wire::{Malformed, Reader};
use highwater_types::{ProducerEpoch, ProducerId, ProducerIdAndEpoch};
use kafka_protocol::messages::{
    InitProducerIdRequest, InitProducerIdResponse, ProducerId as WireProducerId,
};

use super::shared::transactions::{self, SupportedCodes};
use crate::request::{HandlerResult, RequestContext};
use crate::{Disconnect, ErrorCode, Outcome, codec};

const FENCED_FROM: i16 = 4;
const ABORTABLE_FROM: i16 = 5;
const TWO_PHASE_FROM: i16 = 6;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    request.session.record_producer(&request.client_id);
    let (body, two_phase) = read(&request)?;
    let version = request.version;
    let Ok(current) = current(&body) else {
        let id = body.transactional_id.as_ref().map(|id| id.as_str());
        let denied = request.session.authorize_producer(id).err();
        let code = denied.map_or(ErrorCode::InvalidRequest, ErrorCode::from);
        return Ok(codec::respond(&response(Err(code)), version));
    };
    let codes = SupportedCodes::for_version(version, FENCED_FROM, ABORTABLE_FROM);
    let encode = move |result: TransactionRequestResult<InitializedProducer>| {
        codec::encode(&response(codes.translate(result)), version)
    };
    let Some(id) = &body.transactional_id else {
        let step = request.session.init_idempotent_producer();
        return Ok(Outcome::from_step(step, move |result| encode(result.map(Into::into))));
    };
    let init = InitProducer {
        id: (&***id).into(),
        timeout_ms: body.transaction_timeout_ms,
        current,
        version,
        two_phase,
    };
    Ok(Outcome::from_step(request.session.init_two_phase_producer(init), encode))
}

fn read(request: &RequestContext) -> Result<(InitProducerIdRequest, TwoPhase), Disconnect> {
    if request.version < TWO_PHASE_FROM {
        return Ok((request.decode()?, TwoPhase::default()));
    }
    read_two_phase(&mut Reader::new(&request.body, true)).map_err(codec::malformed)
}

/// The generated decoder lacks unstable versions.
fn read_two_phase(reader: &mut Reader<'_>) -> Result<(InitProducerIdRequest, TwoPhase), Malformed> {
    let body = InitProducerIdRequest::default()
        .with_transactional_id(reader.nullable_text()?.map(|id| codec::text(id).into()))
        .with_transaction_timeout_ms(reader.int32()?)
        .with_producer_id(WireProducerId(reader.int64()?))
        .with_producer_epoch(reader.int16()?);
    let two_phase =
        TwoPhase { is_enabled: reader.byte()? != 0, keeps_prepared: reader.byte()? != 0 };
    Ok((body, two_phase))
}

/// The producer's current id and epoch. A request must have both or neither.
fn current(body: &InitProducerIdRequest) -> Result<Option<ProducerIdAndEpoch>, ErrorCode> {
    let claimed = transactions::producer(body.producer_id.0, body.producer_epoch);
    match (claimed.id == ProducerId::NONE, claimed.epoch == ProducerEpoch::NONE) {
        (true, true) => Ok(None),
        (false, false) => Ok(Some(claimed)),
        (true, false) | (false, true) => Err(ErrorCode::InvalidRequest),
    }
}

fn response(result: Result<InitializedProducer, ErrorCode>) -> InitProducerIdResponse {
    let InitializedProducer { producer, ongoing } =
        result.unwrap_or(ProducerIdAndEpoch::NONE.into());
    let ongoing = ongoing.unwrap_or(ProducerIdAndEpoch::NONE);
    let code = result.err().unwrap_or(ErrorCode::None);
    InitProducerIdResponse::default()
        .with_error_code(code.number())
        .with_producer_id(WireProducerId(producer.id.get()))
        .with_producer_epoch(producer.epoch.get())
        .with_ongoing_txn_producer_id(WireProducerId(ongoing.id.get()))
        .with_ongoing_txn_producer_epoch(ongoing.epoch.get())
}
