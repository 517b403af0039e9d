//! The table of metrics, with the name, type and help text of each. `docs/reference/metrics.md` is
//! generated from it.
//!
//! Metrics that exist in Kafka keep the lower-case names that the JMX exporter gives them
//! (`kafka_server_brokertopicmetrics_...`), so existing dashboards work. The others are named
//! `highwater_...`.

use super::metric::{
    Counter, DurationHistogram, Gauge, Label, PerApi, PerLabel, PerVersion, write_family,
};
use super::sink::MetricSink;
use super::text_encoder::TextEncoder;

/// Declares [`Metrics`] and its exposition: `field: Type = "name", "help";`
macro_rules! metrics {
    ($($field:ident: $type:ty = $name:literal, $help:literal;)*) => {
        /// All counters, gauges and histograms of one broker.
        #[derive(Debug, Default)]
        pub struct Metrics {
            $(#[doc = $help] pub $field: $type,)*
        }

        impl Metrics {
            /// Writes all metrics in the Prometheus text format.
            pub fn expose(&self, out: &mut String) {
                self.write_to(&mut TextEncoder::new(out));
            }

            pub fn write_to(&self, out: &mut dyn MetricSink) {
                $(write_family(out, $name, $help, &self.$field);)*
            }

            /// Name and help of every row.
            #[cfg(test)]
            pub(super) const ROWS: &'static [(&'static str, &'static str)] = &[$(($name, $help)),*];
        }
    };
}

metrics! {
    requests: PerVersion = "highwater_requests_total", "Requests read, by API and version.";
    request_seconds: PerApi<DurationHistogram> = "highwater_request_duration_seconds", "Time from receiving a request to starting its response, including waits, by API.";
    request_bytes: Counter = "highwater_request_bytes_total", "Bytes of request frames read.";
    response_bytes: Counter = "highwater_response_bytes_total", "Bytes of response frames written.";

    connections: Gauge = "kafka_server_socket_server_metrics_connection_count", "Open connections.";
    connections_accepted: Counter = "highwater_connections_accepted_total", "Connections accepted.";
    connections_refused: Counter = "highwater_connections_refused_total", "Connections rejected by a connection limit or quota.";
    connections_held_back: Counter = "highwater_connections_held_back_total", "Connections delayed by max.connection.creation.rate.";
    connections_closed: PerLabel<CloseCause, Counter> = "highwater_connections_closed_total", "Connections closed by the broker, by cause.";

    messages_in: Counter = "kafka_server_brokertopicmetrics_messagesin_total", "Records appended.";
    bytes_in: Counter = "kafka_server_brokertopicmetrics_bytesin_total", "Bytes of batches appended.";
    bytes_out: Counter = "kafka_server_brokertopicmetrics_bytesout_total", "Bytes of batches sent to consumers.";
    bytes_rejected: Counter = "kafka_server_brokertopicmetrics_bytesrejected_total", "Bytes of batches rejected.";
    produce_requests: Counter = "kafka_server_brokertopicmetrics_totalproducerequests_total", "Produce requests, counted for each partition.";
    produce_failed: Counter = "kafka_server_brokertopicmetrics_failedproducerequests_total", "Produce requests that failed, counted for each partition.";
    fetch_requests: Counter = "kafka_server_brokertopicmetrics_totalfetchrequests_total", "Fetch requests, counted for each partition.";
    fetch_failed: Counter = "kafka_server_brokertopicmetrics_failedfetchrequests_total", "Fetch requests that failed, counted for each partition.";

    append_batches: Counter = "highwater_append_batches_total", "Batches appended.";
    append_duplicates: Counter = "highwater_append_duplicates_total", "Duplicate batches from idempotent producers.";
    sync_seconds: DurationHistogram = "highwater_sync_duration_seconds", "Duration of fsyncs.";
    no_room: Counter = "highwater_appends_without_room_total", "Appends rejected with a retriable error because the disk was full or file descriptors were exhausted.";
    sync_failures: Counter = "highwater_sync_failures_total", "Failed fsyncs; each takes its log directory offline.";
    acks_waiting: Gauge = "highwater_acks_waiting", "Produce responses waiting for an fsync.";
    fetches_waiting: Gauge = "highwater_fetches_waiting", "Delayed fetches waiting for data.";
    fetch_wait_seconds: DurationHistogram = "highwater_fetch_wait_seconds", "Time that fetches waited for data.";
    reads: PerLabel<ReadFrom, Counter> = "highwater_fetch_reads_total", "Read passes over the partitions of a fetch, by data source.";

    coordinator_commands: PerLabel<CoordinatorOf, Counter> = "highwater_coordinator_commands_total", "Commands executed by coordinators.";
    coordinator_bursts: PerLabel<CoordinatorOf, Counter> = "highwater_coordinator_bursts_total", "Event loop iterations of coordinator shards; each executes all queued commands.";
    coordinator_batches: PerLabel<CoordinatorOf, Counter> = "highwater_coordinator_append_batches_total", "Batches appended by coordinators, one per iteration that wrote records.";
    coordinator_records: PerLabel<CoordinatorOf, Counter> = "highwater_coordinator_append_records_total", "Records appended by coordinators.";
    coordinator_append_failures: PerLabel<CoordinatorOf, Counter> = "highwater_coordinator_append_failures_total", "Failed coordinator appends; each causes its shard to be reloaded.";
    coordinator_refusals: PerLabel<CoordinatorOf, Counter> = "highwater_coordinator_refused_commands_total", "Commands rejected because coordinator state reached its share of highwater.memory.bytes.";
    coordinator_load_seconds: PerLabel<CoordinatorOf, DurationHistogram> = "highwater_coordinator_load_duration_seconds", "Time to load a coordinator shard from its log.";

    group_offset_commits: Counter = "kafka_server_group_coordinator_metrics_offset_commit_count", "Offsets committed.";
    group_offset_expirations: Counter = "kafka_server_group_coordinator_metrics_offset_expiration_count", "Committed offsets that expired.";
    group_offset_deletions: Counter = "kafka_server_group_coordinator_metrics_offset_deletion_count", "Committed offsets deleted by request, or with their group or topic.";
    group_classic_rebalances: Counter = "kafka_server_group_coordinator_metrics_group_completed_rebalance_count", "Completed rebalances of classic groups.";
    group_consumer_rebalances: Counter = "kafka_server_group_coordinator_metrics_consumer_group_rebalance_count", "Group epoch bumps of consumer-protocol groups.";

    transactions_committed: Counter = "highwater_transactions_committed_total", "Transactions whose commit was written to the transaction log.";
    transactions_aborted: PerLabel<AbortCause, Counter> = "highwater_transactions_aborted_total", "Transactions whose abort was written to the transaction log, by cause.";
    transactional_ids_expired: Counter = "highwater_transactional_ids_expired_total", "Transactional ids expired after transactional.id.expiration.ms.";

    recovery_logs_left: Gauge = "kafka_log_logmanager_remaininglogstorecover", "Logs remaining to be recovered after an unclean shutdown.";
    recovery_segments_left: Gauge = "kafka_log_logmanager_remainingsegmentstorecover", "Segments remaining to be scanned in the logs under recovery.";
    recovery_bytes_left: Gauge = "highwater_recovery_remaining_bytes", "Bytes remaining to be scanned in the logs under recovery.";

    segments_deleted: Counter = "highwater_segments_deleted_total", "Segments deleted by retention.";

    moves_running: Gauge = "highwater_directory_moves", "Partitions being moved to another log directory.";
    moves_made: Counter = "highwater_directory_moves_made_total", "Partitions that were moved to another log directory.";
    moves_failed: Counter = "highwater_directory_moves_failed_total", "Moves to another log directory that failed.";
    moved_bytes: Counter = "highwater_directory_moved_bytes_total", "Bytes copied for moves between log directories.";

    cleaner_max_dirty_percent: Gauge = "kafka_log_logcleanermanager_max_dirty_percent", "Highest dirty ratio, in percent, when the cleaner last selected a log.";
    cleaner_running: Gauge = "highwater_cleaner_running", "Logs that are being cleaned.";
    cleaner_round_seconds: DurationHistogram = "highwater_cleaner_round_duration_seconds", "Time to clean one log.";
    cleaner_bytes_left: Gauge = "highwater_cleaner_remaining_bytes", "Bytes remaining to be read for the logs being cleaned; the dirty section is read twice.";
    cleaner_bytes_read: Counter = "highwater_cleaner_bytes_read_total", "Bytes of batches that the cleaner rewrote, before cleaning.";
    cleaner_bytes_written: Counter = "highwater_cleaner_bytes_written_total", "Bytes of batches that the cleaner rewrote, after cleaning.";
    cleaner_records_removed: Counter = "highwater_cleaner_records_removed_total", "Records removed by the cleaner, excluding those of aborted transactions.";
    cleaner_uncleanable: PerLabel<CleaningFailure, Gauge> = "kafka_log_logcleanermanager_uncleanable_partitions_count", "Partitions whose cleaning failed and is not retried until restart, by reason.";
}

/// Declares the values of a label.
macro_rules! label {
    ($(#[$doc:meta])* $name:ident as $label:literal { $($(#[$value_doc:meta])* $value:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$value_doc])* $value,)*
        }

        impl Label for $name {
            const NAME: &'static str = $label;
            const ALL: &'static [Self] = &[$(Self::$value),*];

            fn index(self) -> usize {
                self as usize
            }

            fn text(self) -> &'static str {
                match self {
                    $(Self::$value => $text,)*
                }
            }
        }
    };
}
pub(super) use label;

label! {
    CloseCause as "cause" {
        /// An invalid frame, or one larger than socket.request.max.bytes.
        Frame = "frame",
        /// A malformed request header, or an unsupported API or version.
        Header = "header",
        /// A malformed request body, or a request whose failure closes the connection.
        Request = "request",
        /// The connection was idle for connections.max.idle.ms.
        Idle = "idle",
        /// The memory budget (highwater.memory.bytes) was exhausted.
        Memory = "memory",
        Panic = "panic",
    }
}

label! {
    CleaningFailure as "reason" {
        /// A batch is corrupt or unreadable.
        Damaged = "damaged",
        /// A batch has more keys than the offset map can hold.
        Keys = "keys",
        /// A file cannot be read or written.
        Disk = "disk",
        Panic = "panic",
    }
}

label! {
    ReadFrom as "source" {
        /// The tail cache and the page cache.
        Memory = "memory",
        /// Also the disk, on the blocking pool.
        Files = "files",
    }
}

label! {
    AbortCause as "cause" {
        Client = "client",
        /// It was open for longer than its producer's transaction.timeout.ms.
        Timeout = "timeout",
        /// Another producer, or a restarted one, took over its transactional id.
        Fenced = "fenced",
    }
}

label! {
    CoordinatorOf as "coordinator" {
        /// Groups and committed offsets.
        Groups = "group",
        /// Transactional ids and their transactions.
        Transactions = "transaction",
    }
}
