//! The traffic of a topic or a client, and the choice of the busiest.

use std::cmp::Reverse;
use std::ops::AddAssign;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use highwater_types::Timestamp;
use highwater_types::wire::wire_structs;

wire_structs! {
    #[derive(Copy)]
    struct Traffic {
        bytes_in: i64,
        bytes_out: i64,
        /// The records that were written to a topic, or the requests of a client.
        count: i64,
    }

    /// The traffic of a period, in the intervals in which its source was among the busiest.
    #[derive(Copy)]
    struct Load {
        total: Traffic,
        /// The highest rate of each measure, per second.
        peak: Traffic,
        /// The end of the interval with the highest rate of bytes in one direction.
        peak_at: Timestamp,
    }
}

impl Traffic {
    const MEASURES: [fn(&Self) -> i64; 3] =
        [|traffic| traffic.bytes_in, |traffic| traffic.bytes_out, |traffic| traffic.count];

    /// Keeps the first `count` entries in each measure, unless they have nothing in it.
    pub fn busiest<T>(entries: Vec<T>, count: usize, traffic: impl Fn(&T) -> &Self) -> Vec<T> {
        let mut is_kept = vec![false; entries.len()];
        for measure in Self::MEASURES {
            let values = entries.iter().map(|entry| Reverse(measure(traffic(entry))));
            let mut ranked: Vec<_> = values.zip(0..).filter(|(value, _)| value.0 > 0).collect();
            if ranked.len() > count {
                ranked.select_nth_unstable(count);
            }
            for (_, index) in ranked.into_iter().take(count) {
                is_kept[index] = true;
            }
        }
        let mut kept = Vec::with_capacity(is_kept.iter().filter(|is_kept| **is_kept).count());
        let marked = entries.into_iter().zip(is_kept);
        kept.extend(marked.filter_map(|(entry, is_kept)| is_kept.then_some(entry)));
        kept
    }

    pub fn is_zero(self) -> bool {
        self == Self::default()
    }

    fn zip(self, other: Self, combine: impl Fn(i64, i64) -> i64) -> Self {
        Self {
            bytes_in: combine(self.bytes_in, other.bytes_in),
            bytes_out: combine(self.bytes_out, other.bytes_out),
            count: combine(self.count, other.count),
        }
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        *self = self.zip(other, i64::saturating_add);
    }
}

impl Load {
    pub fn of_interval(traffic: Traffic, end: Timestamp, duration_ms: i64) -> Self {
        let divisor = duration_ms.max(1);
        let peak = traffic.zip(traffic, |amount, _| {
            amount.saturating_mul(1000).saturating_add(divisor - 1) / divisor
        });
        Self { total: traffic, peak, peak_at: end }
    }

    /// Adds another interval, or another broker. Only peaks of the same interval add up.
    pub fn merge(&mut self, other: Self) {
        let bytes = |load: &Self| load.peak.bytes_in.max(load.peak.bytes_out);
        self.total += other.total;
        if self.peak_at == other.peak_at {
            self.peak += other.peak;
            return;
        }
        if bytes(&other) > bytes(self) {
            self.peak_at = other.peak_at;
        }
        self.peak = self.peak.zip(other.peak, i64::max);
    }
}

/// The totals of a source as of the previous sample.
#[derive(Debug, Default)]
pub struct Sampled([AtomicI64; 3]);

impl Sampled {
    pub fn new(totals: Traffic) -> Self {
        Self(Traffic::MEASURES.map(|measure| AtomicI64::new(measure(&totals))))
    }

    /// Returns the growth since the previous call.
    pub fn advance(&self, totals: Traffic) -> Traffic {
        let [bytes_in, bytes_out, count] = &self.0;
        Traffic {
            bytes_in: growth(bytes_in, totals.bytes_in),
            bytes_out: growth(bytes_out, totals.bytes_out),
            count: growth(count, totals.count),
        }
    }
}

/// Stores `total` in `sampled`, and returns by how much it has grown.
fn growth(sampled: &AtomicI64, total: i64) -> i64 {
    total.saturating_sub(sampled.swap(total, Relaxed)).max(0)
}
