//! Applies the first matching fault to a request.
//!
//! A disturbed request is [`Outcome::Serial`], so its connection starts nothing else meanwhile. To
//! fail some topics of a request, they are cut out of its body, and their errors are inserted into
//! the handler's response.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_broker::session::TopicRef;
use highwater_env::ByteBudget;
use highwater_types::error_code::ErrorCode;

use super::error_response::{ErrorResponse, FailedTopics, TopicKey};
use super::fault::{Action, Fault, Timing};
use super::parsed::{ParsedRequest, Type, Value};
use super::rules::Faults;
use super::templates;
use crate::admission::{self, Admitted};
use crate::api_table::Route;
use crate::handler::{Disconnect, Outcome, Response};
use crate::request::RequestContext;

/// The session epoch of a full fetch that creates a session (KIP-227).
const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a full fetch without a session.
const FINAL_EPOCH: i32 = -1;
const FETCH_SESSIONS_FROM: i16 = 7;

/// A request that can be passed to its handler, with any body.
struct Call {
    route: Route,
    request: RequestContext,
    pool: Arc<ByteBudget>,
}

/// What a fault does to one request.
enum Plan {
    Delay(Duration),
    Disconnect,
    Fail(Response),
    FailTopics { failed: Bytes, spared: Bytes, errors: FailedTopics },
}

impl Faults {
    /// Like [`admission::start`], unless a fault matches the request.
    pub(crate) fn start(
        &self,
        route: Route,
        mut request: RequestContext,
        pool: &Arc<ByteBudget>,
    ) -> Admitted {
        if let Some(stopping) = self.silenced_until() {
            let silence = async move {
                stopping.requested().await;
                Outcome::Close(Disconnect("the broker was isolated".to_owned()))
            };
            return Admitted { outcome: Outcome::Serial(Box::pin(silence)), uncounted_bytes: 0 };
        }
        let rules = self.candidates(route.api.name, &request.client_id, request.session.node_id());
        if rules.is_empty() {
            return admission::start(route, request, pool);
        }
        let Ok(mut parsed) = ParsedRequest::parse(route.api, request.version, request.body.clone())
        else {
            return admission::start(route, request, pool);
        };
        // Without a template there is no error response, and no topic to match.
        let template = templates::find(route.api.name).unwrap_or_default();
        if route.api.name == "Fetch"
            && rules.iter().any(|rule| needs_partitions(&rule.status.fault))
        {
            if !leave_fetch_session(&mut parsed) {
                let errors = ErrorResponse { request: &parsed, template };
                let response = errors.whole(ErrorCode::FetchSessionIdNotFound);
                let outcome = Outcome::Ready(response.expect("Fetch has a field for this code"));
                return Admitted { outcome, uncounted_bytes: 0 };
            }
            request.body = parsed.body.clone();
        }
        let call = Call { route, request, pool: Arc::clone(pool) };
        let errors = ErrorResponse { request: &parsed, template };
        for counter in rules.iter().map(|rule| &rule.status) {
            if counter.fault.action == Action::Count && call.matches(&counter.fault, &errors) {
                self.try_fire(counter.id);
            }
        }
        for rule in rules {
            if let Some(plan) = call.plan(&rule.status.fault, &errors)
                && self.try_fire(rule.status.id)
            {
                let effect = call.disturb(plan, rule.status.fault.timing, self.released(rule));
                return Admitted { outcome: Outcome::Serial(Box::pin(effect)), uncounted_bytes: 0 };
            }
        }
        admission::start(call.route, call.request, pool)
    }
}

impl Call {
    fn topic_of<'a>(&self, fault: &'a Fault) -> Option<TopicKey<'a>> {
        fault.topic.as_deref().map(|name| {
            let metadata = self.request.session.metadata();
            let id = metadata.topic_for_describe(TopicRef::Name(name)).map(|topic| topic.id);
            TopicKey { name, id }
        })
    }

    fn matches(&self, fault: &Fault, errors: &ErrorResponse<'_>) -> bool {
        self.topic_of(fault).is_none_or(|topic| errors.names(&topic))
    }

    /// Returns `None` if the request lacks the topic, or its response cannot carry the code.
    fn plan(&self, fault: &Fault, errors: &ErrorResponse<'_>) -> Option<Plan> {
        if !self.matches(fault, errors) {
            return None;
        }
        let code = match fault.action {
            Action::Count => return None,
            Action::Delay(duration) => return Some(Plan::Delay(duration)),
            Action::Disconnect => return Some(Plan::Disconnect),
            // Closing the connection is how Kafka reports an error without a response.
            Action::Error(_) if self.is_unacknowledged(errors.request) => {
                return Some(Plan::Disconnect);
            }
            Action::Error(code) => code,
        };
        let whole = errors.whole(code)?;
        let request = errors.request;
        Some(match errors.split(code, self.topic_of(fault).as_ref()) {
            None => Plan::Fail(whole),
            Some((failed, spared, errors)) => Plan::FailTopics {
                failed: request.body_with(&failed),
                spared: request.body_with(&spared),
                errors,
            },
        })
    }

    /// True for Produce with `acks=0`.
    fn is_unacknowledged(&self, request: &ParsedRequest) -> bool {
        let acks = request.root.first(Type::Fixed(2));
        self.route.api.name == "Produce" && acks.is_some_and(|acks| request.bytes(acks) == [0, 0])
    }

    async fn disturb(
        self,
        plan: Plan,
        timing: Timing,
        released: impl Future<Output = ()>,
    ) -> Outcome {
        let body = match &plan {
            Plan::FailTopics { failed, .. } => failed,
            _ => &self.request.body,
        };
        let completed = match timing {
            Timing::AfterEffect => Some(self.complete(body.clone()).await),
            Timing::BeforeEffect => None,
        };
        match plan {
            Plan::Delay(duration) => {
                let _ = self.request.session.clock().timeout(duration, released).await;
                completed.unwrap_or_else(|| self.start(self.request.body.clone()))
            }
            Plan::Disconnect => Outcome::Close(Disconnect("injected fault".to_owned())),
            Plan::Fail(response) => Outcome::Ready(response),
            Plan::FailTopics { spared, errors, .. } => match self.complete(spared).await {
                Outcome::Ready(response) => {
                    let unreadable = |error| Disconnect(format!("cannot inject an error: {error}"));
                    errors.insert_into(response).map_err(unreadable).into()
                }
                outcome => outcome,
            },
        }
    }

    fn start(&self, body: Bytes) -> Outcome {
        let RequestContext { version, client_id, session, .. } = &self.request;
        let request = RequestContext {
            version: *version,
            client_id: Arc::clone(client_id),
            body,
            session: session.clone(),
        };
        admission::start(self.route, request, &self.pool).outcome
    }

    /// Runs the handler until nothing is pending.
    async fn complete(&self, body: Bytes) -> Outcome {
        let mut outcome = self.start(body);
        loop {
            outcome = match outcome {
                Outcome::Serial(effect) => effect.await,
                Outcome::Later(response) => response.await.into(),
                Outcome::Ready(_) | Outcome::NoReply | Outcome::Close(_) => return outcome,
            };
        }
    }
}

/// True if the fault can only be applied to a fetch that lists its partitions.
fn needs_partitions(fault: &Fault) -> bool {
    match fault.action {
        Action::Error(code) => !templates::is_fetch_session_error(code),
        Action::Delay(_) | Action::Disconnect | Action::Count => fault.topic.is_some(),
    }
}

/// Keeps a full fetch from creating a session, whose later requests would omit their partitions.
/// Returns false for an incremental fetch, whose client must be told to send a full one.
fn leave_fetch_session(request: &mut ParsedRequest) -> bool {
    // The epoch is the field before the topics.
    let fields = request.root.fields.iter();
    let epoch: Option<&Value> = fields.take_while(|field| field.kind != Type::Array).last();
    let Some(epoch) = epoch else { return true };
    if request.version < FETCH_SESSIONS_FROM {
        return true;
    }
    match request.reader(epoch).int32() {
        Ok(FINAL_EPOCH) => true,
        Ok(INITIAL_EPOCH) => {
            let mut body = BytesMut::from(&request.body[..]);
            body[epoch.range.clone()].copy_from_slice(&FINAL_EPOCH.to_be_bytes());
            request.body = body.freeze();
            true
        }
        _ => false,
    }
}
