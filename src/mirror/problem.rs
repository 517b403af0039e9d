//! What holds up a partition, or another part of the mirror.

use std::fmt::{self, Display};

use highwater_broker::mirror::DestinationError;
use highwater_kafka_client::ClientError;
use highwater_observe::MirrorErrorCause as Cause;
use highwater_types::error_code::ErrorCode;

/// A message can quote the source, and is repeated for each partition.
const TEXT_CHARS_MAX: usize = 400;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) cause: Cause,
    pub(crate) text: std::sync::Arc<str>,
}

impl Problem {
    pub(crate) fn new(cause: Cause, text: impl Display) -> Self {
        let text = text.to_string();
        let letters = text.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
        Self { cause, text: letters.take(TEXT_CHARS_MAX).collect::<String>().into() }
    }

    pub(crate) fn other(text: impl Display) -> Self {
        Self::new(Cause::Other, text)
    }

    pub(crate) fn source_failed(how: impl Display) -> Self {
        Self::other(format_args!("the source failed: {how}"))
    }

    pub(crate) fn no_leader() -> Self {
        Self::new(Cause::Unreachable, "it has no leader at the source")
    }

    /// Says what could not be done.
    pub(crate) fn during(self, what: impl Display) -> Self {
        Self::new(self.cause, format_args!("{what}: {self}"))
    }
}

/// Names the first items, and counts the others. Returns `None` if there is none.
pub(crate) fn some_of(
    mut items: impl Iterator<Item = impl Display>,
    separator: &str,
) -> Option<String> {
    const NAMED_MAX: usize = 50;
    let named: Vec<_> = items.by_ref().take(NAMED_MAX).map(|item| item.to_string()).collect();
    match items.count() {
        _ if named.is_empty() => None,
        0 => Some(named.join(separator)),
        more => Some(format!("{} and {more} more", named.join(separator))),
    }
}

impl Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        use ErrorCode::{
            ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
        };
        let (cause, what) = match error.code() {
            Some(
                ClusterAuthorizationFailed | GroupAuthorizationFailed | TopicAuthorizationFailed,
            ) => (Cause::Authorization, "a right is missing at the source"),
            _ if error.is_rejected_client() => {
                (Cause::Authentication, "cannot log in to the source")
            }
            _ if error.is_transient() => (Cause::Unreachable, "the source is unreachable"),
            _ => return Self::source_failed(error),
        };
        Self::new(cause, format_args!("{what}: {error}"))
    }
}

impl From<DestinationError> for Problem {
    fn from(error: DestinationError) -> Self {
        Self::other(error)
    }
}

impl From<std::io::Error> for Problem {
    fn from(error: std::io::Error) -> Self {
        Self::other(format_args!("cannot read the local log: {error}"))
    }
}
