//! The broker's effective settings, resolved from the config layers and validated together.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use highwater_types::BrokerId;

use super::authorizer;
use super::cleaner::CleanerSettings;
use super::group_bounds::check_group_bounds;
use super::listeners::{self, Listener, SecurityProtocol};
use super::topic::TopicSettings;
use super::{connection_limits, gateway, paths, tiering, unsupported};
use crate::findings::Conflict;
use crate::layers::{Layers, Overrides, StaticValues};
use crate::setting::trim_value;
use crate::table;

/// How record batches from producers are validated (`highwater.validation`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    /// Validates every record. Decompression is limited in size.
    Strict,
    /// Validates only the header, size and checksum, unless a setting requires reading the records.
    Fast,
}

/// The broker's effective settings.
///
/// Fields are named after their Kafka keys, which `docs/reference/configs.md` describes. Sizes are
/// in bytes and times in milliseconds.
#[derive(Clone, Debug)]
pub struct BrokerSettings {
    pub node_id: BrokerId,
    /// False if `node.id` was not configured. The id in an existing log directory then takes
    /// precedence.
    pub node_id_given: bool,
    /// The cluster id for newly formatted log directories (`highwater.cluster.id`); random if
    /// `None`.
    pub cluster_id: Option<String>,
    pub broker_rack: Option<String>,
    pub listeners: Vec<Listener>,
    pub log_dirs: Vec<PathBuf>,
    /// The directory of the metadata log: one of `log_dirs`, or a dedicated directory.
    pub metadata_log_dir: PathBuf,
    pub metadata_log_max_record_bytes_between_snapshots: u64,
    pub num_partitions: i32,
    pub default_replication_factor: i16,
    pub auto_create_topics_enable: bool,
    pub delete_topic_enable: bool,
    pub socket_request_max_bytes: usize,
    pub socket_send_buffer_bytes: i32,
    pub socket_receive_buffer_bytes: i32,
    pub socket_listen_backlog_size: i32,
    pub connections_max_idle_ms: i64,
    pub max_connections: usize,
    pub max_connections_per_ip: usize,
    pub max_connections_per_ip_overrides: HashMap<IpAddr, usize>,
    /// New connections per second; [`UNLIMITED_CREATION_RATE`] disables the limit.
    pub max_connection_creation_rate: u32,
    /// The connection creation rate of each listener, in the order of `listeners`.
    pub listener_creation_rates: Vec<u32>,
    pub max_request_partition_size_limit: usize,
    pub fetch_max_bytes: i32,
    pub max_incremental_fetch_session_cache_slots: usize,
    pub producer_id_expiration_ms: i64,
    pub transaction_partition_verification_enable: bool,
    pub add_partitions_to_txn_retry_backoff: Duration,
    pub add_partitions_to_txn_retry_backoff_max: Duration,
    pub log_retention_check_interval_ms: i64,
    pub log_flush_offset_checkpoint_interval_ms: i64,
    pub num_recovery_threads_per_data_dir: usize,
    pub cleaner: CleanerSettings,
    /// The memory budget (`highwater.memory.bytes`).
    pub memory_bytes: usize,
    /// The cgroup memory limit, which includes the page cache. It is detected at startup, not
    /// configured.
    pub memory_limit_bytes: Option<u64>,
    /// How record batches from producers are validated (`highwater.validation`).
    pub validation: Validation,
    /// The log filter (`highwater.log.level`).
    pub log_level: String,
    /// The address of the HTTP listener (`highwater.http.listen`); `None` disables it.
    pub http_listen: Option<String>,
    /// The settings of a topic without overrides.
    pub topic_defaults: TopicSettings,
    /// The static configuration, kept for DescribeConfigs and for resolving topic settings.
    pub statics: Arc<StaticValues>,
}

const PARTITION_VERIFICATION: &str = "transaction.partition.verification.enable";

impl BrokerSettings {
    pub(crate) fn resolve(
        layers: Layers<'_>,
        host_name: &dyn Fn() -> String,
    ) -> Result<Self, Conflict> {
        check_consistency(layers)?;
        let listeners = listeners::resolve(layers, host_name)?;
        gateway::check(layers, &listeners)?;
        Ok(Self {
            listeners,
            max_connections_per_ip_overrides: connection_limits::parse_strict(layers)?,
            node_id: node_id(layers)?,
            node_id_given: is_node_id_given(layers),
            cluster_id: layers.text("highwater.cluster.id"),
            broker_rack: layers.text("broker.rack"),
            metadata_log_dir: metadata_log_dir(layers),
            metadata_log_max_record_bytes_between_snapshots: layers
                .number("metadata.log.max.record.bytes.between.snapshots")
                .unsigned_abs(),
            log_dirs: log_dirs(layers),
            num_partitions: layers.int("num.partitions"),
            default_replication_factor: replication_factor(layers)?,
            auto_create_topics_enable: layers.flag("auto.create.topics.enable"),
            delete_topic_enable: layers.flag("delete.topic.enable"),
            socket_request_max_bytes: layers.size("socket.request.max.bytes"),
            socket_send_buffer_bytes: layers.int("socket.send.buffer.bytes"),
            socket_receive_buffer_bytes: layers.int("socket.receive.buffer.bytes"),
            socket_listen_backlog_size: layers.int("socket.listen.backlog.size"),
            connections_max_idle_ms: layers.number("connections.max.idle.ms"),
            max_connections: layers.size("max.connections"),
            max_connections_per_ip: layers.size("max.connections.per.ip"),
            max_connection_creation_rate: creation_rate(layers),
            listener_creation_rates: Vec::new(),
            max_request_partition_size_limit: layers.size("max.request.partition.size.limit"),
            fetch_max_bytes: layers.int("fetch.max.bytes"),
            max_incremental_fetch_session_cache_slots: layers
                .size("max.incremental.fetch.session.cache.slots"),
            producer_id_expiration_ms: layers.number("producer.id.expiration.ms"),
            transaction_partition_verification_enable: layers.flag(PARTITION_VERIFICATION),
            add_partitions_to_txn_retry_backoff: layers
                .millis("add.partitions.to.txn.retry.backoff.ms"),
            add_partitions_to_txn_retry_backoff_max: layers
                .millis("add.partitions.to.txn.retry.backoff.max.ms"),
            log_retention_check_interval_ms: layers.number("log.retention.check.interval.ms"),
            log_flush_offset_checkpoint_interval_ms: layers
                .number("log.flush.offset.checkpoint.interval.ms"),
            num_recovery_threads_per_data_dir: layers.size("num.recovery.threads.per.data.dir"),
            cleaner: CleanerSettings::resolve(layers),
            memory_bytes: layers.size("highwater.memory.bytes"),
            memory_limit_bytes: None,
            validation: validation(layers),
            log_level: layers.text("highwater.log.level").unwrap_or_default(),
            http_listen: http_address(layers, "highwater.http.listen")?,
            topic_defaults: topic_defaults(layers)?,
            statics: Arc::new(layers.statics.clone()),
        })
    }

    /// Returns the config layers: the given dynamic overrides over the static configuration.
    pub fn layers<'a>(&'a self, broker: &'a Overrides, cluster: &'a Overrides) -> Layers<'a> {
        Layers { broker, cluster, statics: &self.statics }
    }

    /// The layers of the settings that cannot change while the broker runs.
    pub(super) fn static_layers(&self) -> Layers<'_> {
        Layers::from_statics(&self.statics)
    }

    pub fn allows_unenforced_acls(&self) -> bool {
        self.static_layers().flag(authorizer::ALLOW_UNENFORCED_ACLS)
    }

    /// Whether the API versions that Kafka 4 removed (KIP-896) are served.
    pub fn serves_removed_versions(&self) -> bool {
        self.static_layers().flag("highwater.legacy.api.versions")
    }

    /// The release of Kafka whose API versions are advertised, if they are restricted.
    pub fn advertised_release(&self) -> Option<String> {
        self.static_layers().text("highwater.advertised.release")
    }

    /// Whether a replication factor above the number of brokers is lowered instead of refused.
    pub fn caps_replication_factor(&self) -> bool {
        self.static_layers().flag(table::REPLICATION_FACTOR_CAP)
    }

    /// Whether InitProducerId version 6 is served.
    pub fn serves_unstable_versions(&self) -> bool {
        self.static_layers().flag(table::UNSTABLE_VERSIONS)
    }

    /// Whether producers may take part in a two-phase commit (KIP-939).
    pub fn allows_two_phase_commit(&self) -> bool {
        self.static_layers().flag(table::TWO_PHASE_COMMIT)
    }

    /// The longest that a transaction can stay open while its coordinator runs.
    pub fn transaction_ms_max(&self) -> i64 {
        match self.allows_two_phase_commit() {
            true => i64::MAX,
            false => self.static_layers().number("transaction.max.timeout.ms"),
        }
    }

    /// The size of the largest payload that a client may push.
    pub fn telemetry_bytes_max(&self) -> usize {
        self.static_layers().size("telemetry.max.bytes")
    }

    /// The number of series that all clients together may have.
    pub fn client_series_max(&self) -> usize {
        self.static_layers().size("highwater.metrics.client.series.max")
    }

    /// The free space that producers must leave in each log directory.
    pub fn disk_floor_bytes(&self) -> u64 {
        self.static_layers().number("highwater.disk.floor.bytes").unsigned_abs()
    }

    /// The size of the write-ahead journal of each log directory; 0 for none.
    pub fn journal_bytes(&self) -> u64 {
        if self.etcd().is_some() {
            return 0;
        }
        self.static_layers().number("highwater.journal.bytes").unsigned_abs()
    }

    /// The directory of periodic backups, if the broker watches one.
    pub fn backup_dir(&self) -> Option<PathBuf> {
        self.static_layers().text("highwater.backup.dir").map(PathBuf::from)
    }

    /// The ids of the log directories that the operator has given up.
    pub fn lost_directory_ids(&self) -> Vec<String> {
        self.static_layers().list("highwater.lost.directory.ids")
    }

    /// The size of the largest batch that is journaled.
    pub fn journal_batch_bytes_max(&self) -> usize {
        self.static_layers().size("highwater.journal.batch.max.bytes")
    }

    /// Returns the security protocol of `listener`. One that was not loaded from a configuration
    /// may be missing from the protocol map, and is plaintext.
    pub fn security_protocol(&self, listener: &Listener) -> SecurityProtocol {
        SecurityProtocol::of_listener(self.static_layers(), &listener.name)
            .unwrap_or(SecurityProtocol::Plaintext)
    }

    /// How long a client of a secured listener may take to authenticate.
    pub fn authentication_timeout(&self) -> Duration {
        self.static_layers().millis("highwater.authentication.timeout.ms")
    }

    /// How often the key and trust stores are checked for changes; `None` for never.
    pub fn tls_reload_interval(&self) -> Option<Duration> {
        Some(self.static_layers().millis("highwater.ssl.reload.interval.ms"))
            .filter(|interval| !interval.is_zero())
    }

    /// Returns the maximum number of blocking-pool threads for request handling.
    pub fn request_threads_max(&self) -> usize {
        let by_budget = self.memory_bytes / BUDGET_BYTES_PER_THREAD;
        by_budget.clamp(BLOCKING_THREADS_MIN, BLOCKING_THREADS_MAX)
    }

    /// Returns a copy with the ports that were actually bound. `bound` is in the order of
    /// `listeners`.
    pub fn with_bound_ports(&self, bound: &[SocketAddr]) -> Self {
        let mut settings = self.clone();
        for (listener, address) in settings.listeners.iter_mut().zip(bound) {
            listener.port = address.port();
            if listener.advertised_port == 0 {
                listener.advertised_port = address.port();
            }
        }
        settings
    }

    /// Returns a copy with the per-broker and cluster-wide dynamic overrides applied. Read-only
    /// settings are unchanged.
    pub fn with_dynamic(&self, broker: &Overrides, cluster: &Overrides) -> Self {
        let layers = self.layers(broker, cluster);
        Self {
            max_connections: layers.size("max.connections"),
            max_connections_per_ip: layers.size("max.connections.per.ip"),
            max_connections_per_ip_overrides: connection_limits::parse_lenient(layers),
            max_connection_creation_rate: creation_rate(layers),
            listener_creation_rates: listener_creation_rates(&self.listeners, layers),
            producer_id_expiration_ms: layers.number("producer.id.expiration.ms"),
            transaction_partition_verification_enable: layers.flag(PARTITION_VERIFICATION),
            num_recovery_threads_per_data_dir: layers.size("num.recovery.threads.per.data.dir"),
            cleaner: CleanerSettings::resolve(layers),
            topic_defaults: TopicSettings::resolve(layers, &Overrides::new()),
            ..self.clone()
        }
    }
}

fn check_consistency(layers: Layers<'_>) -> Result<(), Conflict> {
    check_roles(layers)?;
    let node = is_node_id_given(layers).then(|| node_id(layers)).transpose()?;
    unsupported::check_single_node(layers, node)?;
    authorizer::check(layers)?;
    paths::check(layers)?;
    tiering::check_store(layers)?;
    super::cluster::check(layers)?;
    super::wal_store::check(layers)?;
    check_group_bounds(layers)
}

fn is_node_id_given(layers: Layers<'_>) -> bool {
    NODE_ID_KEYS.iter().any(|key| layers.statics.get(key).is_some())
}

fn check_roles(layers: Layers<'_>) -> Result<(), Conflict> {
    let roles = layers.list("process.roles");
    if roles.is_empty() || roles.iter().any(|role| role == "broker") {
        return Ok(());
    }
    let reason = format!(
        "controller-only nodes are not supported: the broker manages the metadata itself. {}",
        super::unsupported::SEVERAL_BROKERS
    );
    Err(Conflict::new("process.roles", reason))
}

const NODE_ID_KEYS: [&str; 2] = ["node.id", "broker.id"];

/// Returns `node.id`, the pre-KRaft `broker.id`, or 1 as in Kafka's sample configuration.
fn node_id(layers: Layers<'_>) -> Result<BrokerId, Conflict> {
    const UNSET: i32 = -1;
    let configured = |name| layers.statics.get(name).map_or(UNSET, |_| layers.int(name));
    match NODE_ID_KEYS.map(configured).into() {
        (UNSET, UNSET) => Ok(BrokerId::new(1)),
        (UNSET, id) | (id, UNSET) => Ok(BrokerId::new(id)),
        (node, broker) if node == broker => Ok(BrokerId::new(node)),
        _ => Err(Conflict::new(
            "broker.id",
            "`node.id` and `broker.id` must be set to the same value. `broker.id` is deprecated, please use `node.id` instead.",
        )),
    }
}

fn log_dirs(layers: Layers<'_>) -> Vec<PathBuf> {
    let dirs = layers.list("log.dirs");
    let dirs = if dirs.is_empty() { layers.list("log.dir") } else { dirs };
    dirs.into_iter().map(PathBuf::from).collect()
}

fn metadata_log_dir(layers: Layers<'_>) -> PathBuf {
    let first = || log_dirs(layers).into_iter().next();
    let dir = layers.text("metadata.log.dir").map(PathBuf::from).or_else(first);
    dir.expect("the table rejects an empty log.dirs")
}

/// Accepts `host:port`, or `:port` for all addresses.
pub(crate) fn http_address(
    layers: Layers<'_>,
    key: &'static str,
) -> Result<Option<String>, Conflict> {
    let Some(address) = layers.text(key) else { return Ok(None) };
    if address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()) {
        return Ok(Some(address));
    }
    let reason = format!(
        "`{address}` is not an address; expected host:port, such as 127.0.0.1:9644, or :port"
    );
    Err(Conflict::new(key, reason))
}

fn replication_factor(layers: Layers<'_>) -> Result<i16, Conflict> {
    const KEY: &str = "default.replication.factor";
    i16::try_from(layers.number(KEY))
        .map_err(|_| Conflict::new(KEY, "the value is outside the range of a 16-bit integer"))
}

/// The blocking pool gets one thread per this many bytes of memory budget. That is about twice what
/// a thread can use outside the budget for its stack and for decompression.
const BUDGET_BYTES_PER_THREAD: usize = 4 << 20;
/// Enough to keep a disk busy and to leave threads free while admin requests run.
const BLOCKING_THREADS_MIN: usize = 8;
/// Tokio's default limit.
const BLOCKING_THREADS_MAX: usize = 512;

const CREATION_RATE: &str = "max.connection.creation.rate";

pub const UNLIMITED_CREATION_RATE: u32 = i32::MAX.unsigned_abs();

fn creation_rate(layers: Layers<'_>) -> u32 {
    layers.int(CREATION_RATE).unsigned_abs()
}

/// Resolves `listener.name.NAME.max.connection.creation.rate`, which is only supported as a dynamic
/// config.
fn listener_creation_rates(listeners: &[Listener], layers: Layers<'_>) -> Vec<u32> {
    let rate = |listener: &Listener| {
        let key = format!("listener.name.{}.{CREATION_RATE}", listener.name.to_lowercase());
        let text = layers.broker.get(&key).or_else(|| layers.cluster.get(&key));
        text.and_then(|text| trim_value(text).parse().ok()).unwrap_or(UNLIMITED_CREATION_RATE)
    };
    listeners.iter().map(rate).collect()
}

fn validation(layers: Layers<'_>) -> Validation {
    match layers.text("highwater.validation").as_deref() {
        Some("fast") => Validation::Fast,
        _ => Validation::Strict,
    }
}

fn topic_defaults(layers: Layers<'_>) -> Result<TopicSettings, Conflict> {
    let settings = TopicSettings::resolve(layers, &Overrides::new());
    if settings.retention_ms == 0 {
        return Err(Conflict::new(
            "log.retention.ms",
            "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
        ));
    }
    if settings.min_compaction_lag_ms > settings.max_compaction_lag_ms {
        return Err(Conflict::new(
            "log.cleaner.min.compaction.lag.ms",
            "it exceeds log.cleaner.max.compaction.lag.ms, so no topic could be created",
        ));
    }
    Ok(settings)
}
