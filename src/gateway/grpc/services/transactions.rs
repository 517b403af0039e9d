//! `highwater.v1.Transactions`.

use std::sync::Arc;
use std::time::Duration;

use highwater_gateway_service::produce::NewRecord;
use highwater_gateway_service::transactions::{
    Begin, CheckBack, ID_IN_USE, Sent, State, Status, TopicRecord,
};
use tonic::Request;

use super::convert::{invalid, with_results};
use super::{Services, api};
use crate::proto::{
    self, BeginTransactionRequest, BeginTransactionResponse, CommitTransactionRequest,
    CommitTransactionResponse, GetTransactionRequest, GetTransactionResponse,
    RollbackTransactionRequest, RollbackTransactionResponse, SendInTransactionRequest,
    SendInTransactionResponse, TransactionState,
};
use crate::transport::{Call, Encoded, Reply};

impl api::Transactions for Services {
    async fn begin_transaction(
        &self,
        request: Request<Encoded<BeginTransactionRequest>>,
    ) -> Reply<BeginTransactionResponse> {
        let (call, request) = Call::unary_with_records(request).await?;
        let (request, records, _memory) = request.into_owned(&call.session).await?;
        let millis = |millis: u32| Duration::from_millis(millis.into());
        let check = request.check_back.map(|check_back| CheckBack {
            url: check_back.url,
            interval: check_back.interval_ms.map(millis),
            checks_max: check_back.max_checks,
        });
        let begin = Begin { id: request.id, timeout: request.timeout_ms.map(millis), check };
        let begun =
            self.transactions.begin(&call.session, begin, of_topic(request.topic, records)).await;
        let Sent { status, written } = begun.map_err(|error| match error.error_code {
            ID_IN_USE => tonic::Status::already_exists(error.message),
            _ => error.into(),
        })?;
        let response =
            BeginTransactionResponse { results: Vec::new(), transaction: Some(status.into()) };
        let (bytes, encode) = with_results(response, written.into_iter().map(Ok).collect());
        call.reply_with(bytes, encode).await
    }

    async fn send_in_transaction(
        &self,
        request: Request<Encoded<SendInTransactionRequest>>,
    ) -> Reply<SendInTransactionResponse> {
        let (call, request) = Call::unary_with_records(request).await?;
        let (request, records, _memory) = request.into_owned(&call.session).await?;
        if records.is_empty() {
            return Err(invalid("records must not be empty").into());
        }
        let records = of_topic(request.topic, records);
        let Sent { status, written } =
            self.transactions.send(&call.session, &request.id, records).await?;
        let response =
            SendInTransactionResponse { results: Vec::new(), transaction: Some(status.into()) };
        let (bytes, encode) = with_results(response, written.into_iter().map(Ok).collect());
        call.reply_with(bytes, encode).await
    }

    async fn commit_transaction(
        &self,
        request: Request<Encoded<CommitTransactionRequest>>,
    ) -> Reply<CommitTransactionResponse> {
        let (call, request) = Call::unary(request).await?;
        let status = self.transactions.commit(&call.session, &request.id).await?;
        call.reply(CommitTransactionResponse { transaction: Some(status.into()) }).await
    }

    async fn rollback_transaction(
        &self,
        request: Request<Encoded<RollbackTransactionRequest>>,
    ) -> Reply<RollbackTransactionResponse> {
        let (call, request) = Call::unary(request).await?;
        let status = self.transactions.roll_back(&call.session, &request.id).await?;
        call.reply(RollbackTransactionResponse { transaction: Some(status.into()) }).await
    }

    async fn get_transaction(
        &self,
        request: Request<Encoded<GetTransactionRequest>>,
    ) -> Reply<GetTransactionResponse> {
        let (call, request) = Call::unary(request).await?;
        let status = self.transactions.status(&call.session, &request.id).await?;
        call.reply(GetTransactionResponse { transaction: Some(status.into()) }).await
    }
}

fn of_topic(topic: String, records: Vec<NewRecord>) -> Vec<TopicRecord> {
    let topic: Arc<str> = topic.into();
    records.into_iter().map(|record| TopicRecord { topic: Arc::clone(&topic), record }).collect()
}

impl From<Status> for proto::Transaction {
    fn from(status: Status) -> Self {
        let state = match status.state {
            State::Open => TransactionState::Open,
            State::Committed => TransactionState::Committed,
            State::RolledBack => TransactionState::RolledBack,
        };
        Self {
            id: status.id,
            state: state.into(),
            record_count: status.progress.map(|progress| progress.records),
            check_count: status.progress.map(|progress| progress.checks),
            expires_at: status.progress.map(|progress| progress.deadline.get()),
        }
    }
}
