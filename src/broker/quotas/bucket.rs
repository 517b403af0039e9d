//! A token bucket that can be overdrawn. It is pure: every method receives the time.

use std::time::Duration;

/// The longest time that a response can report.
const DELAY_MAX: Duration = Duration::from_millis(i32::MAX as u64);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Limit {
    /// Tokens per second; positive.
    pub(super) rate: f64,
    /// The bucket holds the tokens of this long.
    pub(super) burst: Duration,
    pub(super) overdraft: Overdraft,
}

/// What follows from taking more tokens than there are, apart from the debt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Overdraft {
    /// Nothing else.
    Owed,
    /// A client that overdraws a full bucket within `burst` has used that period's tokens in
    /// advance, so refilling starts at its end. As with Kafka's windows, the burst is then a part
    /// of the rate instead of an addition to it.
    Advance,
    /// Debt beyond the size of the bucket is forgiven.
    Bounded,
}

#[derive(Debug)]
pub(super) struct Bucket {
    limit: Limit,
    /// Negative for a debt.
    tokens: f64,
    /// Tokens have been added up to this time, which may be in the future.
    refilled_until: Duration,
    /// `limit.burst` after the bucket was last full.
    burst_end: Duration,
    /// The tokens taken since it was last full.
    burst_taken: f64,
}

impl Limit {
    fn capacity(&self) -> f64 {
        self.tokens_of(self.burst)
    }

    pub(super) fn tokens_of(&self, period: Duration) -> f64 {
        self.rate * period.as_secs_f64()
    }

    /// The time in which `tokens` accumulate, rounded up to a millisecond. Zero if negative.
    fn time_for(&self, tokens: f64) -> Duration {
        // The cast saturates.
        Duration::from_millis((tokens * 1000.0 / self.rate).ceil() as u64).min(DELAY_MAX)
    }
}

impl Bucket {
    pub(super) fn full(limit: Limit, now: Duration) -> Self {
        let tokens = limit.capacity();
        Self { limit, tokens, refilled_until: now, burst_end: now, burst_taken: 0.0 }
    }

    /// Adds the tokens that have accumulated by `now`. Call this before any other method.
    pub(super) fn refill(&mut self, now: Duration) {
        let added = self.limit.tokens_of(now.saturating_sub(self.refilled_until));
        self.tokens = (self.tokens + added).min(self.limit.capacity());
        self.refilled_until = self.refilled_until.max(now);
    }

    /// Changes the quota without forgiving usage above the old one. A higher rate repays that
    /// usage sooner, and a lower rate takes no longer than the old one would have.
    pub(super) fn set_limit(&mut self, limit: Limit, now: Duration) {
        if limit != self.limit {
            let scaled_debt = self.tokens.min(0.0) * (limit.rate / self.limit.rate).min(1.0);
            let tokens = match self.tokens {
                _ if self.is_full() => limit.capacity(),
                tokens if tokens < 0.0 => scaled_debt,
                tokens => tokens,
            };
            *self = Self { tokens: tokens.min(limit.capacity()), ..Self::full(limit, now) };
        }
    }

    pub(super) fn take(&mut self, amount: f64, now: Duration) {
        let capacity = self.limit.capacity();
        if self.is_full() {
            self.burst_end = now.saturating_add(self.limit.burst);
            self.burst_taken = 0.0;
        }
        self.tokens -= amount;
        self.burst_taken += amount;
        match self.limit.overdraft {
            Overdraft::Advance if now < self.burst_end && self.burst_taken > capacity => {
                self.tokens = capacity - self.burst_taken;
                self.refilled_until = self.burst_end;
            }
            Overdraft::Bounded => self.tokens = self.tokens.max(-capacity),
            Overdraft::Advance | Overdraft::Owed => {}
        }
    }

    pub(super) fn limit(&self) -> Limit {
        self.limit
    }

    pub(super) fn tokens(&self) -> f64 {
        self.tokens
    }

    /// A full bucket behaves like a new one.
    pub(super) fn is_full(&self) -> bool {
        self.tokens >= self.limit.capacity()
    }

    /// The debt divided by the rate, which is Kafka's throttle time.
    pub(super) fn debt_time(&self) -> Duration {
        self.limit.time_for(-self.tokens)
    }

    /// How long it takes until the bucket holds `amount`.
    pub(super) fn time_until(&self, amount: f64, now: Duration) -> Duration {
        if self.tokens >= amount {
            return Duration::ZERO;
        }
        let paused = self.refilled_until.saturating_sub(now);
        paused.saturating_add(self.limit.time_for(amount - self.tokens)).min(DELAY_MAX)
    }
}
