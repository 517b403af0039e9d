//! Retries with exponential backoff. Apache Kafka applies metadata asynchronously, so a new topic
//! briefly has no leader, and a coordinator must load its state before it responds.

use std::time::Duration;

use super::error::{ClientError, is_retriable};
use crate::env::{Clock, SystemClock};

/// The first backoff; each later one is twice as long.
const PAUSE: Duration = Duration::from_millis(20);

/// The maximum number of retries. Their backoffs add up to about ten seconds.
const TRIES_MAX: u32 = 9;

/// A bounded number of retries with exponential backoff.
#[derive(Debug, Default)]
pub(super) struct Patience {
    tries: u32,
}

impl Patience {
    /// If the error is retriable and retries remain, waits for the backoff and returns true.
    pub(super) async fn allows(&mut self, error: &ClientError) -> bool {
        error.code().is_some_and(is_retriable) && self.has_more().await
    }

    /// If retries remain, waits for the backoff and returns true.
    pub(super) async fn has_more(&mut self) -> bool {
        let Some(pause) = self.next_pause() else { return false };
        // The protocol has no notification for these conditions, so the client must poll.
        SystemClock::default().sleep(pause).await;
        true
    }

    fn next_pause(&mut self) -> Option<Duration> {
        let pause = (self.tries < TRIES_MAX).then(|| PAUSE * 2_u32.pow(self.tries))?;
        self.tries += 1;
        Some(pause)
    }
}

/// Exponential backoff, capped at one second, for an unlimited number of attempts.
#[derive(Debug)]
pub(crate) struct Backoff(Duration);

impl Default for Backoff {
    fn default() -> Self {
        Self(PAUSE)
    }
}

impl Backoff {
    pub(crate) async fn wait(&mut self) {
        SystemClock::default().sleep(self.0).await;
        self.0 = (self.0 * 2).min(Duration::from_secs(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::ErrorCode;

    fn refusal(code: ErrorCode) -> ClientError {
        ClientError::Broker { what: "t-0".to_owned(), code, message: None }
    }

    #[test]
    fn it_lasts_about_ten_seconds() {
        let mut patience = Patience::default();
        let pauses: Duration = std::iter::from_fn(|| patience.next_pause()).sum();
        assert_eq!(pauses.as_secs(), 10);
    }

    #[tokio::test]
    async fn only_what_passes_is_tried_again() {
        assert!(Patience::default().allows(&refusal(ErrorCode::NotLeaderOrFollower)).await);
        assert!(!Patience::default().allows(&refusal(ErrorCode::InvalidTopicException)).await);
        assert!(!Patience::default().allows(&refusal(ErrorCode::UnknownTopicOrPartition)).await);
    }
}
