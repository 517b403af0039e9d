//! The pools of the memory budget and their limits.

/// What memory is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// Request frames and unsent bytes of connections.
    Requests,
    /// Decoded requests, with the part of their responses that grows with the request.
    DecodedRequests,
    /// Responses that grow with the broker's state, while they are built and sent.
    Responses,
    /// Batches being decompressed or recompressed.
    Decompression,
    TailCache,
    /// The key maps of the log cleaner.
    Cleaner,
    /// Groups, committed offsets and transactional ids.
    Coordinators,
    /// The state of idempotent and transactional producers in partitions.
    ProducerState,
    FetchSessions,
    /// The state and buffers of TLS connections.
    Tls,
    /// Large requests of clients that have not authenticated.
    Logins,
    /// The timers and indexes of delay and schedule topics.
    Schedules,
    Quotas,
    /// Share sessions and loaded share-partitions.
    ShareDelivery,
    /// The state of the schema registry, and its cache of parsed schemas.
    Schemas,
    /// Batches on their way into the write-ahead journals, or into the log of a cluster.
    Journal,
    /// Parts of uploads to the object store, and blocks on their way into its cache.
    RemoteStorage,
    /// Client instances and the metrics that they have pushed.
    Telemetry,
    /// The responses of a mirror's source, and the mirror's state of each partition.
    Mirror,
    /// Topics, partitions with their logs, configs, ACLs, quotas and users.
    Metadata,
}

impl Pool {
    /// Every pool, in the order of the variants.
    pub const ALL: [Self; 20] = [
        Self::Requests,
        Self::DecodedRequests,
        Self::Responses,
        Self::Decompression,
        Self::TailCache,
        Self::Cleaner,
        Self::Coordinators,
        Self::ProducerState,
        Self::FetchSessions,
        Self::Tls,
        Self::Logins,
        Self::Schedules,
        Self::Quotas,
        Self::ShareDelivery,
        Self::Schemas,
        Self::Journal,
        Self::RemoteStorage,
        Self::Telemetry,
        Self::Mirror,
        Self::Metadata,
    ];

    /// The value of the `pool` label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::DecodedRequests => "decoded_requests",
            Self::Responses => "responses",
            Self::Decompression => "decompression",
            Self::TailCache => "tails",
            Self::Cleaner => "cleaner",
            Self::Coordinators => "coordinators",
            Self::ProducerState => "producer_state",
            Self::FetchSessions => "fetch_sessions",
            Self::Tls => "tls",
            Self::Logins => "logins",
            Self::Schedules => "schedules",
            Self::Quotas => "quotas",
            Self::ShareDelivery => "share_delivery",
            Self::Schemas => "schemas",
            Self::Journal => "journal",
            Self::RemoteStorage => "remote_storage",
            Self::Telemetry => "telemetry",
            Self::Mirror => "mirror",
            Self::Metadata => "metadata",
        }
    }

    /// Returns the divisor of the budget that gives this pool's limit. A pool without one holds
    /// state that clients cannot do without, and borrows what the others leave.
    pub(super) fn divisor(self) -> Option<usize> {
        match self {
            Self::Requests => Some(1),
            Self::DecodedRequests | Self::Decompression | Self::Tls => Some(2),
            Self::Responses | Self::TailCache | Self::Cleaner | Self::FetchSessions => Some(4),
            Self::Schedules | Self::Schemas | Self::RemoteStorage | Self::Mirror => Some(4),
            Self::Logins | Self::Journal | Self::Telemetry | Self::Quotas => Some(16),
            Self::Metadata | Self::Coordinators | Self::ProducerState | Self::ShareDelivery => None,
        }
    }

    /// Returns how the pool behaves when the whole budget is exhausted.
    pub(super) fn role(self) -> Role {
        match self {
            Self::Requests | Self::Decompression | Self::Logins | Self::Mirror => Role::Transient,
            Self::DecodedRequests | Self::Responses => Role::Completion,
            Self::Cleaner | Self::Coordinators | Self::ProducerState | Self::Tls => Role::State,
            Self::Schedules | Self::Quotas | Self::ShareDelivery | Self::Schemas => Role::State,
            Self::Journal | Self::RemoteStorage | Self::Telemetry | Self::Metadata => Role::State,
            Self::TailCache | Self::FetchSessions => Role::Cache,
        }
    }
}

/// How a pool behaves when the whole budget is exhausted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Held while a request is in progress.
    Transient,
    /// Needed to complete a request that already holds memory. If it had to wait for the whole
    /// budget, requests could wait for each other, so one at a time may exceed the budget.
    Completion,
    /// Long-lived, so waiting for its release is pointless.
    State,
    /// Can be evicted, and does not grow while the whole budget has a waiter.
    Cache,
}
