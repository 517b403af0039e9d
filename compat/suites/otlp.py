"""Checks the OTLP export against a mock collector on loopback.

    compat/run otlp

The mock decodes each request with OpenTelemetry's own message classes, which this script installs.
Uses HIGHWATER_BIN, or else builds the release binary.
"""

import gzip
import os
import queue
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib import import_module
from pathlib import Path
from typing import Any

from harness.brokers import Highwater
from harness.tools import ROOT, spare_port

TIMEOUT_SECONDS = 60
TRACE, PARENT = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
TRACEPARENT = f"00-{TRACE}-{PARENT}-01"
# By path: the module and class of the request, and the suffix of its fields.
SIGNALS = {
    "/v1/metrics": ("metrics.v1.metrics_service_pb2", "ExportMetricsServiceRequest", "metrics"),
    "/v1/traces": ("trace.v1.trace_service_pb2", "ExportTraceServiceRequest", "spans"),
}
RECEIVED: dict[str, queue.Queue[Any]] = {"metrics": queue.Queue(), "spans": queue.Queue()}
# OTLP asks for a retry after the first status, and forbids one after the second.
FAILURES = (503, 500)
FAILED: list[bytes] = []


class Collector(BaseHTTPRequestHandler):
    """Fails the first exports of metrics, after which the broker must carry on."""

    def do_POST(self) -> None:
        module, name, kind = SIGNALS[self.path]
        body = gzip.decompress(self.rfile.read(int(self.headers["Content-Length"])))
        assert self.headers["Content-Type"] == "application/x-protobuf"
        assert (self.headers["Content-Encoding"], self.headers["X-Key"]) == ("gzip", "a b")
        message = getattr(import_module(f"opentelemetry.proto.collector.{module}"), name)
        request = message.FromString(body)
        size = request.ByteSize()
        request.DiscardUnknownFields()
        assert request.ByteSize() == size, "the request has fields that OTLP lacks"
        (of_resource,) = getattr(request, f"resource_{kind}")
        assert attributes(of_resource.resource)["service.name"] == "orders"
        if kind == "metrics" and len(FAILED) < len(FAILURES):
            self.send_response(FAILURES[len(FAILED)])
            FAILED.append(body)
        else:
            for item in getattr(getattr(of_resource, f"scope_{kind}")[0], kind):
                RECEIVED[kind].put(item)
            self.send_response(200)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


def attributes(message: Any) -> dict[str, Any]:
    return {it.key: getattr(it.value, it.value.WhichOneof("value")) for it in message.attributes}


def receive(kind: str, name: str, is_wanted: Callable[[Any], bool] = lambda _: True) -> Any:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        item = RECEIVED[kind].get(timeout=max(0, deadline - time.monotonic()))
        if item.name == name and is_wanted(item):
            print(f"ok: {name}", flush=True)
            return item


def receive_span(name: str) -> dict[str, Any]:
    span = receive("spans", name)
    assert (span.trace_id.hex(), span.parent_span_id.hex()) == (TRACE, PARENT), span
    assert 0 <= time.time_ns() - span.end_time_unix_nano < TIMEOUT_SECONDS * 10**9, span
    return attributes(span)


def check_spans(broker: Highwater, gateway: str) -> None:
    def run(words: str) -> None:
        command = [broker.binary, *words.split(), "--broker", broker.address]
        subprocess.run(command, input=b"v\n", capture_output=True, check=True, timeout=60)

    run("topic create jobs")
    run("topic create dlq.jobs --set errors.deadletterqueue.group.enable=true")
    delivery = "--set highwater.delivery"
    run(f"topic create later {delivery}.mode=schedule {delivery}.target.topic=jobs")
    run("queue alter workers --set errors.deadletterqueue.topic.name=dlq.jobs")
    run("queue alter workers --set share.auto.offset.reset=earliest")
    run(f"produce later --header x-deliver-after=1 --header traceparent={TRACEPARENT}")
    assert receive_span("fire jobs")["messaging.kafka.offset"] == 0
    run("queue receive workers --topic jobs --max 1 --ack reject")
    assert receive_span("dead-letter dlq.jobs")["messaging.destination.name"] == "dlq.jobs"

    # The first request is not sampled, so the next span must be that of the second.
    for path, flags in [("/brokers", "00"), ("/topics", "01")]:
        headers = {"traceparent": TRACEPARENT[:-2] + flags}
        urllib.request.urlopen(urllib.request.Request(f"http://{gateway}{path}", None, headers))
    expected = {"http.request.method": "GET", "url.path": "/topics"}
    assert receive_span("GET") == expected | {"http.response.status_code": 200}


def check_metrics() -> None:
    name = "kafka_server_brokertopicmetrics_messagesin_total"
    total = receive("metrics", name, lambda it: it.sum.data_points[0].as_double >= 1).sum
    assert total.is_monotonic and total.aggregation_temporality == 2
    assert receive("metrics", "highwater_memory_limit_bytes").gauge.data_points[0].as_double > 0
    for point in receive("metrics", "highwater_request_duration_seconds").histogram.data_points:
        assert len(point.bucket_counts) == len(point.explicit_bounds) + 1, point
        assert sum(point.bucket_counts) == point.count and "api" in attributes(point), point


def use_mutual_tls() -> None:
    """Starts a collector that requires a client certificate, and points the variables at it."""
    stores = ROOT / "tests" / "golden" / "tls"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(stores / "broker.pem", stores / "broker.key")
    context.load_verify_locations(stores / "ca.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    collector = ThreadingHTTPServer(("127.0.0.1", 0), Collector)
    collector.socket = context.wrap_socket(collector.socket, server_side=True)
    threading.Thread(target=collector.serve_forever, daemon=True).start()
    os.environ.update(
        OTEL_EXPORTER_OTLP_ENDPOINT=f"https://127.0.0.1:{collector.server_port}",
        OTEL_EXPORTER_OTLP_CERTIFICATE=str(stores / "ca.pem"),
        OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE=str(stores / "client.pem"),
        OTEL_EXPORTER_OTLP_CLIENT_KEY=str(stores / "client.key"),
    )


def main() -> None:
    collector = ThreadingHTTPServer(("127.0.0.1", 0), Collector)
    threading.Thread(target=collector.serve_forever, daemon=True).start()
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        del os.environ[name]
    os.environ.update(
        OTEL_EXPORTER_OTLP_ENDPOINT=f"http://127.0.0.1:{collector.server_port}",
        OTEL_EXPORTER_OTLP_HEADERS="x-key=a%20b",
        OTEL_EXPORTER_OTLP_COMPRESSION="gzip",
        OTEL_METRIC_EXPORT_INTERVAL="200",
        OTEL_BSP_SCHEDULE_DELAY="50",
        OTEL_SERVICE_NAME="orders",
    )
    with tempfile.TemporaryDirectory() as work:
        broker = Highwater(Path(work), [], None)
        gateway = f"127.0.0.1:{spare_port(broker.port)}"
        broker.settings.append(f"highwater.gateway.listen={gateway}")
        try:
            broker.start()
            check_spans(broker, gateway)
            check_metrics()
            # With an interval of an hour, only the shutdown can export.
            broker.stop()
            RECEIVED["metrics"].queue.clear()
            os.environ["OTEL_METRIC_EXPORT_INTERVAL"] = "3600000"
            use_mutual_tls()
            broker.start()
            broker.stop()
            receive("metrics", "highwater_build_info")
        finally:
            broker.stop()
        assert FAILED[0] == FAILED[1], "the export was not retried"
        log = (Path(work) / "broker.log").read_text()
        assert "status 500" in log, "the failed export is not logged"


if __name__ == "__main__":
    main()
