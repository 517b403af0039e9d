//! The metrics of the gateway. A broker without one has none of them.

use std::sync::Arc;

use super::metric::{Counter, DurationHistogram, Gauge, Label, PerLabel, write_family};
use super::metrics::label;
use super::sink::MetricSink;

#[derive(Debug, Default)]
pub struct GatewayMetrics {
    pub requests: PerLabel<GatewayApi, PerLabel<StatusClass, Counter>>,
    pub request_seconds: PerLabel<GatewayApi, DurationHistogram>,
    pub streams: Arc<Gauge>,
    pub streams_max: usize,
}

impl GatewayMetrics {
    pub fn write_to(&self, out: &mut dyn MetricSink) {
        let help =
            "Requests that clients have sent to this broker's gateway, without probes and scrapes.";
        write_family(out, "highwater_gateway_requests_total", help, &self.requests);
        let help = "Time from receiving a request to the headers of its response, including waits.";
        let name = "highwater_gateway_request_duration_seconds";
        write_family(out, name, help, &self.request_seconds);
        let help = "Open live tails and gRPC streams.";
        write_family(out, "highwater_gateway_streams", help, &*self.streams);
        let help = "The setting highwater.gateway.streams.max.";
        out.gauge("highwater_gateway_streams_limit", help, self.streams_max);
    }
}

label! {
    /// An API of the gateway.
    GatewayApi as "api" {
        /// Also the paths that no API has.
        Rest = "rest",
        Registry = "registry",
        Grpc = "grpc",
        /// The console's files. Its pages get their data from the other APIs.
        Console = "console",
    }
}

label! {
    /// How a request of the gateway has ended.
    StatusClass as "status" {
        Success = "2xx",
        Redirection = "3xx",
        ClientError = "4xx",
        ServerError = "5xx",
        /// The client went away before the response.
        Cancelled = "cancelled",
    }
}
