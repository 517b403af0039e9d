//! The description of one fault.

use std::fmt;
use std::time::Duration;

use highwater_kafka::api_table::{APIS, Api};
use highwater_types::error_code::ErrorCode;
use highwater_types::{InvalidTopicName, TopicName};

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::templates;
use crate::message::{request_has, response_has};

/// A rule that disturbs matching requests.
///
/// By default it fires once, on the next request of any API, topic and client, before the request
/// takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub struct Fault {
    /// What happens to a matching request.
    pub action: Action,
    /// Whether that happens before or after the request takes effect.
    pub timing: Timing,
    /// Kafka's name of the API to match.
    pub api: Option<String>,
    /// The topic that a request must name.
    pub topic: Option<String>,
    /// The partition of that topic that a request must name.
    pub partition: Option<i32>,
    /// The group that a request must name.
    pub group: Option<String>,
    /// The `transactional.id` that a request must name.
    pub transactional_id: Option<String>,
    /// The `client.id` to match.
    pub client_id: Option<String>,
    /// The id of the broker that a request must reach.
    pub broker: Option<i32>,
    /// How many matching requests pass before the first one is disturbed.
    pub after: u64,
    /// How many requests to disturb; `None` for all of them.
    pub times: Option<u64>,
}

/// What a [`Fault`] does to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Responds with this error code.
    Error(ErrorCode),
    /// Holds the request, and later ones on its connection, for this long in real time.
    Delay(Duration),
    /// Serves the request, and reports this throttle time in its response.
    Throttle(Duration),
    /// Closes the connection without a response.
    Disconnect,
    /// Serves the request, and removes the member that sent it from its group.
    ExpireMember,
    /// Serves the request, and moves the coordinator or the partition that it is for.
    MoveLeader,
    /// Only counts the request, which another fault may still disturb.
    Count,
}

/// When a [`Fault`] acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Timing {
    /// Before the request takes effect. After an error or a disconnect it never does.
    BeforeEffect,
    /// After the request has taken effect, in place of or ahead of its response.
    AfterEffect,
}

/// Why a [`Fault`] was rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidFault {
    /// The broker serves no API of this name.
    #[error("unknown API {0:?}; expected Kafka's name of a supported API, such as Produce")]
    UnknownApi(String),
    /// No topic can have this name.
    #[error("invalid topic name: {0}")]
    Topic(#[from] InvalidTopicName),
    /// The error code is `NONE`.
    #[error("NONE is not an error")]
    NotAnError,
    /// The count is zero.
    #[error("a fault must fire at least once")]
    NeverFires,
    /// The partition is negative, or has no topic.
    #[error("a partition needs a topic, and cannot be negative")]
    Partition,
    /// The requests of the API lack something that the fault needs.
    #[error("the fault can never fire, because {api} has no {missing}")]
    NotInApi {
        /// The API, or a phrase for those that have the fault's other parts.
        api: String,
        /// What it lacks.
        missing: &'static str,
    },
    /// The API is one of SASL, whose requests are answered before any fault sees them.
    #[error("the fault can never fire, because logins are not disturbed")]
    Login,
    /// There is no other broker to move a partition to.
    #[error("the fault can never fire, because only a cluster of several brokers moves leaders")]
    OneBroker,
    /// No broker has this id.
    #[error("there is no broker with id {0}")]
    UnknownBroker(i32),
    /// The broker holds this many faults already, including those that are used up.
    #[error("the limit of {0} faults is reached; clear or remove some")]
    TooMany(usize),
}

impl Fault {
    /// Responds with `code`, in the fields where clients of that API and version read it.
    pub fn error(code: ErrorCode) -> Self {
        Self::new(Action::Error(code))
    }

    /// Waits for `duration`, or until the fault is removed or the broker stops.
    pub fn delay(duration: Duration) -> Self {
        Self::new(Action::Delay(duration))
    }

    /// Waits until the fault is removed or the broker stops.
    pub fn hold() -> Self {
        Self::delay(Duration::MAX)
    }

    /// Tells the client to pause for `duration`, as a quota does.
    pub fn throttle(duration: Duration) -> Self {
        Self::new(Action::Throttle(duration))
    }

    /// Ends the session of the member that sends the request, which forces a rebalance.
    pub fn expire_member() -> Self {
        Self::new(Action::ExpireMember)
    }

    /// Moves to the next broker the coordinator that the request is for, or else the first
    /// partition that it names.
    pub fn move_leader() -> Self {
        Self::new(Action::MoveLeader)
    }

    /// Closes the connection without a response.
    pub fn disconnect() -> Self {
        Self::new(Action::Disconnect)
    }

    /// Counts all matching requests in [`FaultStatus::fired`](super::FaultStatus), and disturbs
    /// none.
    pub fn count() -> Self {
        Self::new(Action::Count).always()
    }

    pub(super) fn new(action: Action) -> Self {
        Self {
            action,
            timing: Timing::BeforeEffect,
            api: None,
            topic: None,
            partition: None,
            group: None,
            transactional_id: None,
            client_id: None,
            broker: None,
            after: 0,
            times: Some(1),
        }
    }

    /// Matches only the API with this Kafka name, such as `Produce` or `OffsetCommit`.
    pub fn api(self, name: &str) -> Self {
        Self { api: Some(name.to_owned()), ..self }
    }

    /// Matches only requests that name this topic. An error spares their other topics.
    pub fn topic(self, name: &str) -> Self {
        Self { topic: Some(name.to_owned()), ..self }
    }

    /// Matches only requests that name this partition of the topic. An error spares the others.
    pub fn partition(self, index: i32) -> Self {
        Self { partition: Some(index), ..self }
    }

    /// Matches only requests that name this group. Fetch does not name one.
    pub fn group(self, id: &str) -> Self {
        Self { group: Some(id.to_owned()), ..self }
    }

    /// Matches only requests that name this `transactional.id`.
    pub fn transactional_id(self, id: &str) -> Self {
        Self { transactional_id: Some(id.to_owned()), ..self }
    }

    /// Matches only requests with this `client.id`.
    pub fn client_id(self, id: &str) -> Self {
        Self { client_id: Some(id.to_owned()), ..self }
    }

    /// Matches only the requests to the broker with this id.
    pub fn broker(self, id: i32) -> Self {
        Self { broker: Some(id), ..self }
    }

    /// Lets the next `count` matching requests pass.
    pub fn after(self, count: u64) -> Self {
        Self { after: count, ..self }
    }

    /// Fires on the next `count` matching requests.
    pub fn times(self, count: u64) -> Self {
        Self { times: Some(count), ..self }
    }

    /// Fires on every matching request until the fault is removed.
    pub fn always(self) -> Self {
        Self { times: None, ..self }
    }

    /// Lets the request take effect first, as when only the response is lost.
    pub fn after_effect(self) -> Self {
        Self { timing: Timing::AfterEffect, ..self }
    }

    pub(super) fn validate(&self) -> Result<(), InvalidFault> {
        let mut apis = Vec::from_iter(APIS);
        if let Some(name) = &self.api {
            apis.retain(|api| api.name == name);
            if apis.is_empty() {
                return Err(InvalidFault::UnknownApi(name.clone()));
            }
        }
        self.topic.as_deref().map(TopicName::new).transpose()?;
        if self.partition.is_some_and(|index| index < 0 || self.topic.is_none()) {
            return Err(InvalidFault::Partition);
        }
        for need in self.needs() {
            apis.retain(|api| need.is_met_by(api));
            if apis.is_empty() {
                let api = self.api.as_deref().unwrap_or("a request with its other parts");
                return Err(InvalidFault::NotInApi { api: api.to_owned(), missing: need.name() });
            }
        }
        match (self.action, self.times) {
            (Action::Error(ErrorCode::None), _) => Err(InvalidFault::NotAnError),
            _ if apis.iter().all(|api| api.name.starts_with("Sasl")) => Err(InvalidFault::Login),
            (_, Some(0)) => Err(InvalidFault::NeverFires),
            _ => Ok(()),
        }
    }

    /// False if no request of `api` can be disturbed as this fault says.
    pub(super) fn applies_to(&self, api: &Api) -> bool {
        self.api.as_deref().is_none_or(|name| name == api.name)
            && self.needs().all(|need| need.is_met_by(api))
    }

    fn needs(&self) -> impl Iterator<Item = Need> {
        let needs = [
            (self.topic.is_some(), Need::Topic),
            (self.partition.is_some(), Need::Partition),
            (self.group.is_some(), Need::Group),
            (self.transactional_id.is_some(), Need::TransactionalId),
            (matches!(self.action, Action::Throttle(_)), Need::ThrottleTime),
            (self.action == Action::ExpireMember, Need::Member),
            (self.action == Action::MoveLeader, Need::Leader),
        ];
        needs.into_iter().filter_map(|(is_needed, need)| is_needed.then_some(need))
    }

    /// The body that `POST /faults` takes for this fault.
    pub fn to_json(&self) -> Value {
        let (action, value) = match self.action {
            Action::Error(code) => ("error", json!(code.name())),
            Action::Delay(Duration::MAX) => ("hold", json!(true)),
            Action::Delay(duration) => ("delay_ms", json!(millis(duration))),
            Action::Throttle(duration) => ("throttle_ms", json!(millis(duration))),
            Action::Disconnect => ("disconnect", json!(true)),
            Action::ExpireMember => ("expire_member", json!(true)),
            Action::MoveLeader => ("move_leader", json!(true)),
            Action::Count => ("count", json!(true)),
        };
        json!({
            action: value,
            "api": self.api,
            "topic": self.topic,
            "partition": self.partition,
            "group": self.group,
            "transactional_id": self.transactional_id,
            "client_id": self.client_id,
            "broker": self.broker,
            "after": self.after,
            "times": self.times.map_or(json!("always"), Value::from),
            "after_effect": self.timing == Timing::AfterEffect,
        })
    }
}

impl Serialize for Fault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_json().serialize(serializer)
    }
}

/// Shows the JSON without the fields that have their defaults.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let defaults = Self::new(Action::Count).to_json();
        let mut shown = self.to_json();
        if let Value::Object(fields) = &mut shown {
            fields.retain(|key, value| key == "count" || *value != defaults[key]);
        }
        shown.fmt(f)
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// What a fault needs in the messages of an API.
#[derive(Clone, Copy)]
enum Need {
    Topic,
    Partition,
    Group,
    TransactionalId,
    ThrottleTime,
    Member,
    Leader,
}

impl Need {
    fn is_met_by(self, api: &Api) -> bool {
        let is_lookup = api.name == "FindCoordinator";
        match self {
            Self::Topic => templates::find(api.name).is_some_and(templates::reports_topics),
            Self::Partition => templates::find(api.name).is_some_and(templates::reports_partitions),
            Self::Group => is_lookup || request_has(api, "group_id"),
            Self::TransactionalId => is_lookup || request_has(api, "transactional_id"),
            Self::ThrottleTime => response_has(api, "throttle_time_ms"),
            Self::Member => has_top_level(api, "group_id") && has_top_level(api, "member_id"),
            Self::Leader => {
                Self::Partition.is_met_by(api)
                    || has_top_level(api, "group_id")
                    || has_top_level(api, "transactional_id")
            }
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Topic => "result for each topic",
            Self::Partition => "result for each partition",
            Self::Group => "group id",
            Self::TransactionalId => "transactional id",
            Self::ThrottleTime => "throttle time",
            Self::Member => "member id",
            Self::Leader => "leader or coordinator",
        }
    }
}

fn has_top_level(api: &Api, name: &str) -> bool {
    api.layout.iter().any(|field| field.name == name)
}
