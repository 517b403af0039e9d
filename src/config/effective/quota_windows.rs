//! The `quota.window.*` settings. Kafka measures rates over these windows; here they give the size
//! of a token bucket that throttles a burst for the same time.

use std::time::Duration;

use super::broker::BrokerSettings;

/// The periods over which quotas are measured.
#[derive(Clone, Copy, Debug)]
pub struct QuotaWindows {
    pub window: Duration,
    /// An idle client may use this many seconds of its quota at once.
    pub burst: Duration,
    /// The same for `controller_mutation_rate`.
    pub mutation_burst: Duration,
}

impl BrokerSettings {
    pub fn quota_windows(&self) -> QuotaWindows {
        let layers = self.static_layers();
        let number = |name| layers.number(name).unsigned_abs();
        let count = number("quota.window.num");
        let size = number("quota.window.size.seconds");
        QuotaWindows {
            window: Duration::from_secs(size),
            // Kafka's newest window is incomplete, and does not count.
            burst: Duration::from_secs((count.max(2) - 1) * size),
            mutation_burst: Duration::from_secs(
                number("controller.quota.window.num")
                    * number("controller.quota.window.size.seconds"),
            ),
        }
    }
}
