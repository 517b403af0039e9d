//! `highwater.v1.DeadLetters`.

use highwater_broker::redrive::{
    Cause, DeadLetter, Filter, Letter, LetterState, ListOptions, Location, PurgeOptions,
    RedriveOptions,
};
use highwater_gateway_service::admin::mode;
use highwater_gateway_service::dead_letters;
use highwater_gateway_service::error::ApiError;
use tonic::Request;

use super::Services;
use super::api::DeadLetters;
use super::convert::{self, PAGE_SIZE_DEFAULT, known, limit_or, page_token};
use crate::proto::purge_dead_letters_response::Kept;
use crate::proto::{
    self, DeadLetterCause, DeadLetterFilter, DeadLetterState, ListDeadLettersRequest,
    ListDeadLettersResponse, Position, PurgeDeadLettersRequest, PurgeDeadLettersResponse,
    RecordPosition, RedriveDeadLettersRequest, RedriveDeadLettersResponse,
};
use crate::transport::{Call, Encoded, Reply};

const REDRIVE_RECORDS_DEFAULT: usize = 10_000;

impl DeadLetters for Services {
    async fn list_dead_letters(
        &self,
        request: Request<Encoded<ListDeadLettersRequest>>,
    ) -> Reply<ListDeadLettersResponse> {
        let (call, request) = Call::unary(request).await?;
        let of = dead_letters::find_topic(&call.session, &request.group, request.dead_letter_topic)
            .await?;
        let options = ListOptions {
            filter: filter(request.filter)?,
            state: state(request.state)?,
            limit: limit_or(PAGE_SIZE_DEFAULT, request.page_size),
            cursor: page_token(request.page_token),
        };
        let (page, _memory) =
            dead_letters::list(&call.session, &of, options, &call.context.stopping).await?;
        let response = ListDeadLettersResponse {
            dead_letters: page.dead_letters.into_iter().map(Into::into).collect(),
            next_page_token: page.cursor.unwrap_or_default(),
            dead_letter_topic: of.topic,
            skipped: page.skipped.iter().map(Into::into).collect(),
        };
        call.reply(response).await
    }

    async fn redrive_dead_letters(
        &self,
        request: Request<Encoded<RedriveDeadLettersRequest>>,
    ) -> Reply<RedriveDeadLettersResponse> {
        let (call, request) = Call::unary(request).await?;
        let Call { session, context, .. } = &call;
        let of =
            dead_letters::find_topic(session, &request.group, request.dead_letter_topic).await?;
        let options = RedriveOptions {
            filter: filter(request.filter)?,
            to: request.target_topic,
            skip_lost: request.skip_lost,
            mode: mode(request.dry_run),
            limit: limit_or(REDRIVE_RECORDS_DEFAULT, request.max_records) as u64,
            chunk_records_max: None,
            cursor: page_token(request.page_token),
        };
        let redriven = context.redrives.redrive(session, &of, options, &context.stopping).await?;
        let response = RedriveDeadLettersResponse {
            redriven: redriven.by_topic,
            next_page_token: redriven.cursor.unwrap_or_default(),
            lost: redriven.lost,
            error: redriven.error.as_ref().map(Into::into),
        };
        call.reply(response).await
    }

    async fn purge_dead_letters(
        &self,
        request: Request<Encoded<PurgeDeadLettersRequest>>,
    ) -> Reply<PurgeDeadLettersResponse> {
        let (call, request) = Call::unary(request).await?;
        let of = dead_letters::find_topic(&call.session, &request.group, request.dead_letter_topic)
            .await?;
        let options = PurgeOptions {
            only_redriven: request.only_redriven,
            mode: mode(request.dry_run),
            cursor: page_token(request.page_token),
        };
        let purged =
            dead_letters::purge(&call.session, &of, options, &call.context.stopping).await?;
        let kept = purged.kept.into_iter().map(|kept| Kept {
            position: Some(Position { partition: kept.partition.get(), offset: kept.offset.get() }),
            reason: kept.reason.to_owned(),
        });
        let deleted = purged.deleted;
        let next_page_token = purged.cursor.unwrap_or_default();
        call.reply(PurgeDeadLettersResponse { deleted, next_page_token, kept: kept.collect() })
            .await
    }
}

fn filter(filter: Option<DeadLetterFilter>) -> Result<Filter, ApiError> {
    let DeadLetterFilter { source_topic, cause, key, value_contains: contains, header, position } =
        filter.unwrap_or_default();
    let cause = match known("cause", cause)? {
        DeadLetterCause::Unspecified => None,
        DeadLetterCause::Rejected => Some(Cause::Rejected),
        DeadLetterCause::DeliveryLimit => Some(Cause::DeliveryLimit),
    };
    let at = position.map(convert::position).transpose()?;
    Ok(Filter { topic: source_topic, cause, key, contains, header, text: None, at })
}

fn state(state: i32) -> Result<Option<LetterState>, ApiError> {
    Ok(match known("state", state)? {
        DeadLetterState::Unspecified => None,
        DeadLetterState::Pending => Some(LetterState::Pending),
        DeadLetterState::Redriven => Some(LetterState::Redriven),
        DeadLetterState::Lost => Some(LetterState::Lost),
        DeadLetterState::Uncommitted => Some(LetterState::Uncommitted),
    })
}

impl From<DeadLetter> for proto::DeadLetter {
    fn from(DeadLetter { partition, letter, state }: DeadLetter) -> Self {
        let Letter { source, delivery_count, cause, reason, record, .. } = letter;
        let Location { topic, partition: source_partition, offset } = source;
        let cause = match cause {
            Cause::Rejected => DeadLetterCause::Rejected,
            Cause::DeliveryLimit => DeadLetterCause::DeliveryLimit,
        };
        let state = match state {
            LetterState::Pending => DeadLetterState::Pending,
            LetterState::Redriven => DeadLetterState::Redriven,
            LetterState::Lost => DeadLetterState::Lost,
            LetterState::Uncommitted => DeadLetterState::Uncommitted,
        };
        Self {
            record: Some(convert::record(partition, record)),
            source: Some(RecordPosition {
                topic,
                partition: source_partition.get(),
                offset: offset.get(),
            }),
            delivery_count: delivery_count.map(Into::into),
            cause: cause.into(),
            state: state.into(),
            reason,
        }
    }
}
