//! Metrics, logging and health.
//!
//! [`Metrics`] is one shared struct of atomics, so the hot path only adds to a field. A scrape
//! iterates over the table of metrics. [`Health`] holds the state for liveness and readiness
//! probes.

#![deny(unsafe_code)]

mod api_names;
mod delivery_metrics;
pub mod events;
mod gateway_metrics;
mod health;
mod log_interval;
mod loggers;
mod logging;
mod metric;
mod metrics;
mod mirror_metrics;
mod rack_metrics;
mod sink;
pub mod spans;
mod store_metrics;
#[cfg(test)]
mod tests;
mod text_encoder;

pub use api_names::api_name;
pub use delivery_metrics::DeliveryMetrics;
pub use gateway_metrics::{GatewayApi, GatewayMetrics, StatusClass};
pub use health::{Health, OfflineDirectory, Phase, Warning};
pub use log_interval::LogInterval;
pub use loggers::{ROOT_LOGGER, logger_levels, set_logger_level};
pub use logging::{
    InvalidLogFilter, Logging, check_log_filter, log_panics, start_logging, start_logging_to,
};
pub use metric::{Counter, DurationHistogram, Gauge, Label, PerApi, PerLabel, PerVersion};
pub use metrics::{AbortCause, CleaningFailure, CloseCause, CoordinatorOf, Metrics, ReadFrom};
pub use mirror_metrics::{MirrorErrorCause, MirrorMetrics, MirroredAs};
pub use rack_metrics::RackBytes;
pub use sink::{HistogramSample, MetricKind, MetricSink, SampleLabel, SampleValue};
pub use store_metrics::{StoreMetrics, StoreOperation};
pub use text_encoder::{TextEncoder, write_header};
pub use tracing;
