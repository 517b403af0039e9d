//! The metrics of SASL and TLS listeners. Each kind is omitted if there is no such listener.

use std::sync::Arc;

use highwater_observe::{Counter, MetricKind, MetricSink};
use highwater_security::sasl::SaslListener;
use highwater_security::tls::TlsListener;
use highwater_types::Timestamp;

type Family = (&'static str, &'static str, fn(&SaslListener) -> &Counter);

const FAMILIES: [Family; 5] = [
    ("successful_authentication_total", "SASL logins that succeeded.", |mechanism| {
        &mechanism.counters.authenticated
    }),
    (
        "failed_authentication_total",
        "SASL logins that failed, including clients that did not use SASL or an enabled mechanism.",
        |mechanism| &mechanism.counters.failed,
    ),
    ("successful_reauthentication_total", "SASL sessions that were renewed.", |mechanism| {
        &mechanism.counters.reauthenticated
    }),
    ("failed_reauthentication_total", "Failed attempts to renew a SASL session.", |mechanism| {
        &mechanism.counters.reauthentication_failed
    }),
    (
        "expired_connections_killed_count",
        "Connections closed for a request after their SASL session had expired.",
        |mechanism| &mechanism.counters.expired,
    ),
];

pub(crate) fn expose_sasl(out: &mut dyn MetricSink, listeners: &[Arc<SaslListener>]) {
    if listeners.is_empty() {
        return;
    }
    for (suffix, help, counter) in FAMILIES {
        let name = format!("kafka_server_socket_server_metrics_{suffix}");
        out.family(&name, MetricKind::Counter, help);
        for listener in listeners {
            out.sample(&[("listener", &listener.name)], counter(listener).get());
        }
    }
}

pub(crate) fn expose_tls(out: &mut dyn MetricSink, listeners: &[TlsListener], now: Timestamp) {
    if listeners.is_empty() {
        return;
    }
    let name = "highwater_tls_certificate_expiry_seconds";
    let help =
        "Time until the first certificate of a listener's store expires; negative afterwards.";
    out.family(name, MetricKind::Gauge, help);
    for (listener, context) in
        listeners.iter().filter_map(|listener| Some((&listener.name, listener.context()?)))
    {
        let stores =
            [("keystore", context.key_store_expiry), ("truststore", context.trust_store_expiry)];
        for (store, expiry) in stores.into_iter().filter_map(|(store, at)| Some((store, at?))) {
            let seconds = expiry.get().saturating_sub(now.get()) / 1000;
            out.sample(&[("listener", listener), ("store", &store)], seconds);
        }
    }
    let name = "highwater_tls_reload_failed";
    out.family(name, MetricKind::Gauge, "1 while a listener's changed stores cannot be loaded.");
    for listener in listeners {
        out.sample(&[("listener", &listener.name)], listener.has_reload_failed());
    }
    let name = "highwater_tls_handshakes_total";
    out.family(name, MetricKind::Counter, "TLS handshakes that completed or failed.");
    for listener in listeners {
        for (result, count) in
            [("completed", &listener.handshakes_completed), ("failed", &listener.handshakes_failed)]
        {
            out.sample(&[("listener", &listener.name), ("result", &result)], count.get());
        }
    }
}
