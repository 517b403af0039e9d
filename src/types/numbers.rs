//! Integers of the protocol as distinct types.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $raw:ty) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(transparent)]
        pub struct $name($raw);

        impl $name {
            /// Wraps a raw protocol value. Every value is allowed, including Kafka's negative
            /// sentinels.
            pub const fn new(raw: $raw) -> Self {
                Self(raw)
            }

            pub const fn get(self) -> $raw {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// The position of a record in a partition. End offsets are exclusive: a log with offsets 0 to
    /// 9 has the log end offset 10.
    Offset,
    i64
);
number!(
    /// The generation of a partition's leadership (KIP-101, KIP-320); −1 if unspecified.
    LeaderEpoch,
    i32
);
number!(
    /// The id of a producer, allocated in blocks through the metadata log; −1 for a non-idempotent
    /// producer.
    ProducerId,
    i64
);
number!(
    /// The generation of a producer id. A higher epoch fences lower ones.
    ProducerEpoch,
    i16
);
number!(
    /// The id of a node: Kafka's `node.id`.
    BrokerId,
    i32
);
number!(
    /// The index of a partition within its topic, starting at 0.
    PartitionIndex,
    i32
);
number!(
    /// Milliseconds since the Unix epoch, as in record timestamps; −1 means "no timestamp".
    Timestamp,
    i64
);

impl Offset {
    /// The first offset of every log.
    pub const ZERO: Self = Self::new(0);
    /// Kafka's −1: no offset, not found.
    pub const NONE: Self = Self::new(-1);

    /// Returns the offset `count` records later, saturating on overflow.
    pub const fn plus(self, count: i64) -> Self {
        // The base offset of a stored batch is not covered by its checksum, so it can be any value.
        Self(self.0.saturating_add(count))
    }
}

impl LeaderEpoch {
    /// Kafka's −1: epoch unknown or not checked.
    pub const NONE: Self = Self::new(-1);
}

impl ProducerId {
    /// Kafka's −1: the batch has no producer id.
    pub const NONE: Self = Self::new(-1);
}

impl ProducerEpoch {
    /// Kafka's −1: the batch has no producer epoch.
    pub const NONE: Self = Self::new(-1);
}

impl Timestamp {
    /// Kafka's −1: no timestamp.
    pub const NONE: Self = Self::new(-1);

    /// True for a time before March 1973 that is likely Unix seconds, or a date such as 20270115.
    /// Smaller numbers are the usual way to say "long ago". A test clock may be that early itself.
    pub fn is_implausible_at(self, now: Self) -> bool {
        let implausible = 10_000_000..100_000_000_000;
        implausible.contains(&self.get()) && now.get() >= implausible.end
    }

    /// Refuses a number of Unix milliseconds that is likely in another unit. The largest integers
    /// of Java and JavaScript are the usual way to say "never", and pass.
    pub fn check_unit(self, now: Self) -> Result<(), WrongUnit> {
        if self.is_implausible_at(now) {
            return Err(WrongUnit::Seconds(self));
        }
        match self.get() {
            // The years 2001 to 2128.
            1_000_000_000_000_000..5_000_000_000_000_000 => Err(WrongUnit::Microseconds(self)),
            1_000_000_000_000_000_000..5_000_000_000_000_000_000 => {
                Err(WrongUnit::Nanoseconds(self))
            }
            _ => Ok(()),
        }
    }
}

/// The unit that a number of Unix milliseconds seems to have. The caller must convert it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WrongUnit {
    /// As milliseconds, the number is in January 1970.
    #[error("the timestamp {0} is before 1974; give Unix milliseconds, not seconds")]
    Seconds(Timestamp),
    /// The number has 16 digits.
    #[error("the timestamp {0} is after the year 9999; give Unix milliseconds, not microseconds")]
    Microseconds(Timestamp),
    /// The number has 19 digits.
    #[error("the timestamp {0} is after the year 9999; give Unix milliseconds, not nanoseconds")]
    Nanoseconds(Timestamp),
}
