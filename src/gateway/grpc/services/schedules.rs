//! `highwater.v1.Schedules`.

use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::produce::NewRecord;
use highwater_gateway_service::schedules::{
    self, Created, Due, Found, ListOptions, NewSchedule, Page, Schedule, Selector,
};
use highwater_log::{ScheduleState, Scheduled};
use tonic::Request;

use super::Services;
use super::api::Schedules;
use super::convert::{self, PAGE_SIZE_DEFAULT, invalid, limit_or, page_token};
use crate::proto::{
    self, CancelScheduleRequest, CancelScheduleResponse, CreateScheduleRequest,
    CreateScheduleResponse, GetScheduleRequest, GetScheduleResponse, ListSchedulesRequest,
    ListSchedulesResponse, RecordPosition, ScheduleSelector, create_schedule_request,
    schedule_selector,
};
use crate::transport::{Call, Encoded, Reply};

impl Schedules for Services {
    async fn create_schedule(
        &self,
        request: Request<Encoded<CreateScheduleRequest>>,
    ) -> Reply<CreateScheduleResponse> {
        let (call, request) = Call::unary_with_records(request).await?;
        let (request, records, _memory) = request.into_owned(&call.session).await?;
        let topic = request.topic.clone();
        let schedule = new_schedule(request, records)?;
        let created = schedules::create(&call.session, &topic, vec![schedule]).await?.remove(0);
        let Created { partition, offset, due } = created.map_err(|error| (*error).clone())?;
        call.reply(CreateScheduleResponse {
            partition: partition.get(),
            offset: offset.get(),
            due_at: due.get(),
        })
        .await
    }

    async fn get_schedule(
        &self,
        request: Request<Encoded<GetScheduleRequest>>,
    ) -> Reply<GetScheduleResponse> {
        let (call, GetScheduleRequest { topic, schedule }) = Call::unary(request).await?;
        let Found { schedule, memory: _memory, .. } =
            schedules::get(&call.session, &topic, &selector(schedule)?, &call.context.stopping)
                .await?;
        call.reply(GetScheduleResponse { schedule: Some(schedule.into()) }).await
    }

    async fn cancel_schedule(
        &self,
        request: Request<Encoded<CancelScheduleRequest>>,
    ) -> Reply<CancelScheduleResponse> {
        let (call, CancelScheduleRequest { topic, schedule }) = Call::unary(request).await?;
        let Found { schedule, may_have_fired, memory: _memory } =
            schedules::cancel(&call.session, &topic, &selector(schedule)?, &call.context.stopping)
                .await?;
        call.reply(CancelScheduleResponse { schedule: Some(schedule.into()), may_have_fired }).await
    }

    async fn list_schedules(
        &self,
        request: Request<Encoded<ListSchedulesRequest>>,
    ) -> Reply<ListSchedulesResponse> {
        let (call, request) = Call::unary(request).await?;
        let options = ListOptions {
            only_pending: !request.all_states,
            limit: limit_or(PAGE_SIZE_DEFAULT, request.page_size),
            cursor: page_token(request.page_token),
        };
        let Page { schedules, cursor, memory: _memory } =
            schedules::list(&call.session, &request.topic, options, &call.context.stopping).await?;
        let schedules = schedules.into_iter().map(Into::into).collect();
        call.reply(ListSchedulesResponse { schedules, next_page_token: cursor.unwrap_or_default() })
            .await
    }
}

fn new_schedule(
    request: CreateScheduleRequest,
    records: Vec<NewRecord>,
) -> Result<NewSchedule, ApiError> {
    let Ok([NewRecord { partition, timestamp: None, key, value, headers }]) =
        <[_; 1]>::try_from(records)
    else {
        return Err(invalid("record is required, and cannot have a timestamp"));
    };
    let due = match request.due.ok_or_else(|| invalid("give either due_at or delay_ms"))? {
        create_schedule_request::Due::DueAt(time) => Due::At(time.to_string()),
        create_schedule_request::Due::DelayMs(delay) => Due::After(delay.to_string()),
    };
    Ok(NewSchedule {
        due,
        id: request.id,
        target: request.target_topic,
        target_partition: partition.map(|partition| partition.get()),
        expires_at: request.expires_at.map(|time| time.to_string()),
        key,
        value,
        headers,
    })
}

fn selector(selector: Option<ScheduleSelector>) -> Result<Selector, ApiError> {
    let selector = selector.and_then(|selector| selector.selector);
    match selector.ok_or_else(|| invalid("schedule is required"))? {
        schedule_selector::Selector::Id(id) => Ok(Selector::Id(id)),
        schedule_selector::Selector::Position(at) => {
            convert::position(at).map(|(partition, offset)| Selector::At(partition, offset))
        }
    }
}

impl From<Schedule> for proto::Schedule {
    fn from(Schedule { entry, record }: Schedule) -> Self {
        let Scheduled { partition, offset, due, id, target, state } = entry;
        let (state, fired_to) = match state {
            ScheduleState::Uncommitted => (proto::ScheduleState::Uncommitted, None),
            ScheduleState::Aborted => (proto::ScheduleState::Aborted, None),
            ScheduleState::Pending => (proto::ScheduleState::Pending, None),
            ScheduleState::Replaced(_) => (proto::ScheduleState::Replaced, None),
            ScheduleState::Cancelled(_) => (proto::ScheduleState::Cancelled, None),
            ScheduleState::Expired => (proto::ScheduleState::Expired, None),
            ScheduleState::Fired(to, offset) => {
                let copy = RecordPosition {
                    topic: to.topic.to_string(),
                    partition: to.partition.get(),
                    offset: offset.get(),
                };
                (proto::ScheduleState::Fired, Some(copy))
            }
        };
        Self {
            partition: partition.get(),
            offset: offset.get(),
            id: id.map(|id| String::from_utf8_lossy(&id).into_owned()),
            due_at: due.get(),
            target_topic: target,
            state: state.into(),
            record: record.map(|record| convert::record(partition, record)),
            fired_to,
        }
    }
}
