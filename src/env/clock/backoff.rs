//! Exponential backoff between the attempts of an operation.

use std::time::Duration;

use super::Clock;

/// A delay that doubles up to a maximum, without jitter.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// Not yet limited to `max`.
    delay: Duration,
    max: Duration,
}

impl Backoff {
    /// Starts at `initial`, or at `max` if that is shorter.
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Self { delay: initial, max }
    }

    pub fn delay(&self) -> Duration {
        self.delay.min(self.max)
    }

    pub fn double(&mut self) {
        self.delay = self.delay.saturating_mul(2);
    }

    /// Sleeps for the current delay, and then doubles it.
    pub async fn wait(&mut self, clock: &dyn Clock) {
        clock.sleep(self.delay()).await;
        self.double();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays_ms(initial_ms: u64, max_ms: u64) -> Vec<u128> {
        let mut backoff =
            Backoff::new(Duration::from_millis(initial_ms), Duration::from_millis(max_ms));
        let next = |_| {
            let delay = backoff.delay();
            backoff.double();
            delay.as_millis()
        };
        (0..200).map(next).collect()
    }

    #[test]
    fn the_delay_doubles_up_to_its_maximum() {
        let delays = delays_ms(50, 300);
        assert_eq!(delays[..3], [50, 100, 200]);
        assert_eq!(delays[3..], [300; 197]);
    }

    #[test]
    fn the_maximum_also_limits_the_first_delay() {
        assert_eq!(delays_ms(500, 300), [300; 200]);
    }
}
