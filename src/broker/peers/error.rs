//! Why a call to another broker has failed.

use highwater_env::Elapsed;

/// A call has no response. Unless a variant says otherwise, the handler may have run, or may still.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The request was not sent. Retriable.
    #[error("there is no connection to the broker")]
    NotLive,
    /// The connection failed, or one of the two brokers has left the cluster. Retriable.
    #[error("the broker is unreachable")]
    Unreachable,
    /// Retriable.
    #[error("the broker did not respond in time")]
    TimedOut,
    /// The handler has not run. Retriable.
    #[error("too many requests between the brokers are in progress")]
    Overloaded,
    /// The handler has not run. A retry succeeds only after an upgrade or a change of settings.
    #[error("the broker does not support the request")]
    Unsupported,
    /// The request or its response exceeds the size of a frame, or the receiver's memory budget.
    #[error("the message is too large to be sent between brokers")]
    TooLarge,
    /// The request or its response could not be decoded, which is a bug.
    #[error("a message between the brokers is malformed")]
    Malformed,
}

impl PeerError {
    /// The index is the code on the wire.
    const ALL: [Self; 7] = [
        Self::NotLive,
        Self::Unreachable,
        Self::TimedOut,
        Self::Overloaded,
        Self::Unsupported,
        Self::TooLarge,
        Self::Malformed,
    ];

    /// False if the request has had no effect, so that any request may be sent again.
    pub fn may_have_run(self) -> bool {
        match self {
            Self::NotLive | Self::Overloaded | Self::Unsupported => false,
            Self::Unreachable | Self::TimedOut | Self::TooLarge | Self::Malformed => true,
        }
    }

    pub(super) fn code(self) -> i16 {
        self as i16
    }

    /// The code of a later version counts as an unknown outcome.
    pub(super) fn from_code(code: i16) -> Self {
        let known = usize::try_from(code).ok().and_then(|index| Self::ALL.get(index));
        known.copied().unwrap_or(Self::Unreachable)
    }
}

impl From<Elapsed> for PeerError {
    fn from(_: Elapsed) -> Self {
        Self::TimedOut
    }
}
