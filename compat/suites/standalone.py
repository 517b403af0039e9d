"""The suites that start their own servers and take their own options, and the page generator."""

from functools import partial

from harness.commands import Command
from harness.programs import python_environment
from harness.tools import CLIENTS

DEPLOYMENTS_PACKAGES = ("-r", CLIENTS / "python/requirements.txt", "pyyaml==6.0.5")
OTLP_PACKAGES = ("opentelemetry-proto==1.46.2",)

COMMANDS = {
    "chaos": Command(
        "compat/suites/chaos/command.py",
        "dev --chaos catches six classic mistakes, and their corrected forms pass",
    ),
    "client-metrics": Command(
        "compat/suites/client_metrics.py",
        "Java's clients and librdkafka push their metrics",
        has_help=False,
    ),
    "cluster": Command(
        "compat/suites/cluster/command.py",
        "three brokers on etcd and an S3 server, with faults",
        python=python_environment,
    ),
    "cluster-cli": Command(
        "compat/suites/cluster_cli.py",
        "the client commands against three Apache Kafka nodes",
    ),
    "console": Command(
        "compat/suites/console.py",
        "the web console: types, lints, and tests in Chromium",
    ),
    "deb": Command(
        "compat/suites/deb/run.sh",
        "the Debian package under systemd; needs root",
        has_help=False,
    ),
    "deployments": Command(
        "compat/suites/deployments/command.py",
        "the Helm chart and the Compose file of a cluster",
        python=partial(python_environment, "deployments-python", DEPLOYMENTS_PACKAGES),
    ),
    "differential-replay": Command(
        "compat/suites/differential_replay.py",
        "a seed or chapter of the differential suites, with every difference",
    ),
    "differential-short": Command(
        "compat/suites/differential_short.py",
        "fixed chapters of the differential suites, with a restart; CI runs it",
        has_help=False,
    ),
    "full-disk": Command(
        "compat/suites/full_disk/command.py",
        "a topic fills a small volume under load, and the operator follows the manual",
        python=python_environment,
        has_help=False,
    ),
    "gateway-grpc": Command(
        "compat/suites/gateway_grpc.py",
        "every gRPC method, with a generated client and grpcurl",
        has_help=False,
    ),
    "gateway-openapi": Command(
        "compat/suites/gateway_openapi.py",
        "every REST route against its OpenAPI description",
    ),
    "gateway-registry": Command(
        "compat/suites/gateway_registry.py",
        "the schema registry with Python, JavaScript and Go clients, also on a cluster",
        has_help=False,
    ),
    "gssapi": Command(
        "compat/suites/gssapi.sh",
        "Kerberos logins with kcat and Java's client",
        has_help=False,
    ),
    "image": Command(
        "compat/suites/image/command.py",
        "both container images under podman; needs root",
    ),
    "layouts": Command(
        "compat/harness/layouts/command.py",
        "generates the tables of message layouts from Kafka's definitions",
    ),
    "million-lines": Command(
        "compat/suites/million_lines.sh",
        "a million lines through kcat, before and after kill -9",
        has_help=False,
    ),
    "mirror": Command(
        "compat/suites/mirror/command.py",
        "mirrors Apache Kafka 4.4 and 2.8, and cuts applications over",
        python=python_environment,
    ),
    "monitoring": Command(
        "compat/suites/monitoring.py",
        "the alert rules and the dashboard against Prometheus",
        has_help=False,
    ),
    "otlp": Command(
        "compat/suites/otlp.py",
        "the export of metrics and spans to a mock collector",
        python=partial(python_environment, "opentelemetry-proto", OTLP_PACKAGES),
        has_help=False,
    ),
    "packages": Command(
        "compat/suites/packages.py",
        "installs the files of a release, and passes a record through each",
    ),
    "ping-pong": Command(
        "compat/suites/ping_pong.py",
        "Apache Kafka and Highwater take turns on one data directory",
    ),
    "real-servers": Command(
        "compat/suites/real_servers/command.py",
        "takeovers on secured etcd 3.4 and 3.6, MinIO behind nginx, and Azurite",
        python=python_environment,
    ),
    "record-debezium": Command(
        "compat/suites/record_debezium.py",
        "records the Debezium topic of tests/golden/debezium",
        has_help=False,
    ),
    "report": Command(
        "compat/harness/report.py",
        "generates the result pages from the recorded results",
    ),
    "sasl": Command(
        "compat/suites/sasl.sh",
        "each SASL mechanism with kcat and Java's client",
        has_help=False,
    ),
    "soak": Command(
        "compat/suites/soak.py",
        "memory and file descriptors over hours of mixed load",
    ),
    "testing": Command(
        "compat/suites/testing.py",
        "the pytest plugin, and the examples in Python, Java, Go and Node",
    ),
    "tiering": Command(
        "compat/suites/tiering/command.py",
        "tiered storage on an S3 server, with faults",
        python=python_environment,
    ),
    "tls": Command(
        "compat/suites/tls.sh",
        "SSL listeners with OpenSSL, kcat and Java's client",
        has_help=False,
    ),
    "two-phase-commit": Command(
        "compat/suites/two_phase_commit.py",
        "the PostgreSQL example, killed after each step",
        has_help=False,
    ),
    "upgrade": Command(
        "compat/suites/upgrade/command.py",
        "a cluster of the previous release is upgraded under load",
        python=python_environment,
    ),
}
