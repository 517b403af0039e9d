//! The settings of a client metrics subscription (resource type CLIENT_METRICS, Kafka's
//! `ClientMetricsConfigs`).

use crate::setting::valid::*;
use crate::setting::{Setting, settings};

/// The range of `interval.ms` is checked separately, because Kafka reports it with another code.
pub(super) const ROWS: &[Setting] = settings! {
    "interval.ms": Int = "300000", ANY, cluster_wide, supported
        => "The time between two pushes of a client, from 100 ms to one hour.";
    "match": List = "", ANY, cluster_wide, supported
        => "Selectors of the form attribute=regex, all of which a client must match. Empty: every client.";
    "metrics": List = "", ANY, cluster_wide, supported
        => "The prefixes of the metric names to push, or * for all metrics. Empty: none.";
};
