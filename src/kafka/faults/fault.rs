//! The description of one fault.

use std::time::Duration;

use highwater_types::error_code::ErrorCode;
use highwater_types::{InvalidTopicName, TopicName};

use crate::api_table::APIS;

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
    /// The `client.id` to match.
    pub client_id: Option<String>,
    /// The id of the broker that a request must reach.
    pub broker: Option<i32>,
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
    /// Closes the connection without a response.
    Disconnect,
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

    /// Closes the connection without a response.
    pub fn disconnect() -> Self {
        Self::new(Action::Disconnect)
    }

    /// Counts all matching requests in [`FaultStatus::fired`](super::FaultStatus), and disturbs
    /// none.
    pub fn count() -> Self {
        Self::new(Action::Count).always()
    }

    fn new(action: Action) -> Self {
        let timing = Timing::BeforeEffect;
        Self {
            action,
            timing,
            api: None,
            topic: None,
            client_id: None,
            broker: None,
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

    /// Matches only requests with this `client.id`.
    pub fn client_id(self, id: &str) -> Self {
        Self { client_id: Some(id.to_owned()), ..self }
    }

    /// Matches only the requests to the broker with this id.
    pub fn broker(self, id: i32) -> Self {
        Self { broker: Some(id), ..self }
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
        if let Some(name) = &self.api
            && !APIS.iter().any(|api| api.name == name)
        {
            return Err(InvalidFault::UnknownApi(name.clone()));
        }
        self.topic.as_deref().map(TopicName::new).transpose()?;
        match (self.action, self.times) {
            (Action::Error(ErrorCode::None), _) => Err(InvalidFault::NotAnError),
            (_, Some(0)) => Err(InvalidFault::NeverFires),
            _ => Ok(()),
        }
    }
}
