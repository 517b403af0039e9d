//! Broker, topic and group settings: their definitions, parsing and effective values.
//!
//! [`load()`] merges command-line flags, environment variables and a properties file, in that order
//! of precedence, into [`BrokerSettings`]. [`TopicSettings`] holds a topic's overrides applied over
//! the broker's values.
//!
//! Every setting is defined once, in a table that also drives the validation of dynamic overrides,
//! DescribeConfigs, `docs/reference/configs.md` and `highwater config`. The only I/O is reading a
//! config provider's file and resolving host names.

#![deny(unsafe_code)]

mod describe;
mod effective;
mod findings;
mod layers;
mod listener_keys;
mod load;
mod overrides;
mod page;
mod properties;
mod setting;
pub mod table;
#[cfg(test)]
mod tests;
mod text;

pub use describe::{
    DescribedConfig, Synonym, describe_broker, describe_client_metrics, describe_cluster_default,
    describe_group, describe_topic, status_text,
};
pub use effective::authorizer::{ALLOW_UNENFORCED_ACLS, STANDARD_AUTHORIZER};
pub use effective::broker::{BrokerSettings, UNLIMITED_CREATION_RATE, Validation};
pub use effective::cleaner::CleanerSettings;
pub use effective::cluster::{ETCD, EtcdSettings, WalSettings};
pub use effective::delivery::{
    DELIVERY_MODE, DELIVERY_STATE, DELIVERY_TARGET, Delivery, ScheduleSettings,
    adjust_for_lowered_delay, may_have_schedules, record_former_schedule, record_lowered_delay,
    reject_delivery_change, reject_omitted_delivery,
};
pub use effective::listeners::{Listener, SecurityProtocol};
pub use effective::quota_windows::QuotaWindows;
pub use effective::schema_registry::{SchemaRequirement, SchemaValidation};
pub use effective::tiering::{
    NO_CLIENT, Provider, STORE, StoreUrl, Tiering, TieringLimits, is_tiered, is_tiering_config,
    validate_tiering_change,
};
pub use effective::topic::{
    CleanupPolicy, Codec, Durability, TargetCodec, TimestampType, TopicSettings,
};
pub use effective::unsupported::{SEVERAL_BROKERS, host_of, ineffective_overrides, is_loopback};
pub use effective::wal_store::{PostgresUrl, SslMode, WAL_STORE, WalStoreSettings, WalStoreUrl};
pub use effective::{gateway, mirror, schema_registry, share, streams};
pub use findings::{Note, Problem};
pub use layers::{Layers, Origin, Overrides, Source, StaticValue, StaticValues};
pub use listener_keys::ListenerKey;
pub use load::client_properties::{
    jaas_file_of, merge_client_synonyms, resolve_client_placeholders,
};
pub use load::environment::setting_of_variable;
pub use load::sources::{FILE_BYTES_MAX, PropertiesFile, Sources};
pub use load::{LoadError, Loaded, accepted, load, load_with_host_name, similar};
pub use overrides::broker::{
    BrokerScope, InvalidBrokerOverride, reject_restart_only, validate_broker_overrides,
    validate_changes, validate_effective_settings, validate_tls_changes,
};
pub use overrides::group::{
    InvalidGroupOverride, advice_for_group_range, validate_group_overrides,
};
pub use overrides::topic::{InvalidOverride, validate_topic_overrides};
pub use overrides::{ListChangeError, append, subtract};
pub use page::settings_page;
pub use properties::{
    InvalidProperty, Property, parse as parse_properties, parse_strict as parse_strict_properties,
    unescape_value,
};
pub use setting::units::{parse_bytes, parse_duration, parse_millis, without_unit};
pub use setting::valid::Valid;
pub use setting::value::{InvalidValue, Value};
pub use setting::{Kind, Scope, Setting, Status, Update, trim_value};
pub use text::{
    EncodingError, UNDECODED, decode_commented_text, decode_text, decode_text_lossy, read_text_file,
};
