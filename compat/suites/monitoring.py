"""Checks the monitoring stack under docker/ against a real Prometheus.

    compat/run monitoring

Runs the unit tests of the alert rules, and checks the dashboard's layout. Then Prometheus scrapes a
broker under load. Every query of the dashboard and of the rules must return data, and so must each
of its selectors, with the labels that it names. Finally the broker is killed, which must raise an
alert. The Compose file is validated if Docker Compose is installed; no engine is needed.

Uses HIGHWATER_BIN, or else builds the release binary. Installs Debian's prometheus and kcat if they
are missing, without starting a service.
"""

import http.client
import itertools
import json
import math
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from harness.expect import expect, wait_until
from harness.stores import unused_port
from harness.tools import BUILT, CLIENTS, ROOT, free_port, highwater_binary, need_program, run

DOCKER = ROOT / "docker"
DASHBOARD = DOCKER / "grafana/dashboards/highwater.json"
GRID_COLUMNS = 24
TIMEOUT_SECONDS = 90
# Only a broker that is short of disk space has this metric; tests/process/full_disk.rs starts one.
SHORTAGE_METRIC = "highwater_log_dir_largest_topic_bytes"
SELECTOR = re.compile(r"\w+\{[^}]*\}")
MATCHED_LABEL = re.compile(r'(\w+)(?:=|!=|=~|!~)"')
COMPARISON = re.compile(r" (==|!=|<=?|>=?) ")


class Prometheus:
    """A server with the shipped configuration, but a local target and shorter intervals."""

    def __init__(self, stack: ExitStack, work: Path, target: str) -> None:
        config = (DOCKER / "prometheus/prometheus.yml").read_text()
        config = config.replace("highwater:9644", target).replace("15s", "500ms")
        (work / "prometheus.yml").write_text(config)
        shutil.copy(DOCKER / "prometheus/alerts.yml", work)
        self.address = f"127.0.0.1:{free_port()}"
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]
        start(stack, work, "prometheus", f"--web.listen-address={self.address}", *options)

    def get(self, path: str, **parameters: str) -> Any:
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(url, timeout=30) as response:
            return json.load(response)["data"]

    def lacks_data(self, query: str) -> bool:
        try:
            series = self.get("query", query=query)["result"]
        except urllib.error.HTTPError as error:
            sys.exit(f"{query}: {error.read().decode()}")
        return not any(math.isfinite(float(one["value"][1])) for one in series)

    def rules(self) -> list[Any]:
        return [rule for group in self.get("rules")["groups"] for rule in group["rules"]]

    def not_ready(self) -> list[str]:
        try:
            return [rule["name"] for rule in self.rules() if rule["health"] != "ok"]
        except OSError as error:
            return [str(error)]

    def active_alerts(self) -> set[str]:
        return {alert["labels"]["alertname"] for alert in self.get("alerts")["alerts"]}


def main() -> None:
    install()
    check_compose_file()
    run(["promtool", "check", "config", DOCKER / "prometheus/prometheus.yml"])
    run(["promtool", "test", "rules", DOCKER / "prometheus/alerts.test.yml"])
    print("ok: promtool accepts the configuration, and the tests of the rules pass")
    check_layout()

    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        gateway = f"127.0.0.1:{unused_port()}"
        broker, address, target = start_broker(stack, work, gateway)
        prometheus = Prometheus(stack, work, target)
        create_lagging_group(address)
        create_dead_letter(address)
        register_schema(gateway)
        wait_until_empty("all rules are evaluated", prometheus.not_ready)
        queries = sorted({*dashboard_queries(target), *rule_queries(prometheus.rules())})
        queries = [query for query in queries if SHORTAGE_METRIC not in query]

        def queries_without_data() -> list[str]:
            apply_load(address)
            send_refused_request(gateway)
            return list(filter(prometheus.lacks_data, queries))

        wait_until_empty("all queries return data", queries_without_data)
        print(f"ok: all {len(queries)} queries and selectors return data")
        check_alerts(prometheus, broker)


def install() -> None:
    if problem := need_program("kcat", "kcat"):
        sys.exit(problem)
    # Prometheus is only unpacked, because installing its package would start a server.
    unpacked = BUILT / "prometheus"
    os.environ["PATH"] += f"{os.pathsep}{unpacked}/usr/bin"
    # Before Debian 13, promtool is part of the prometheus package.
    for program in "prometheus", "promtool":
        if not shutil.which(program):
            unpack_package(program, unpacked)


def unpack_package(name: str, directory: Path) -> None:
    if os.geteuid() == 0:
        run(["apt-get", "update", "-qq"])
    directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as downloads:
        run(["apt-get", "download", name], cwd=downloads)
        run(["dpkg-deb", "--extract", *Path(downloads).glob("*.deb"), directory])


def check_compose_file() -> None:
    for compose in ["docker-compose"], ["docker", "compose"]:
        if shutil.which(compose[0]) and succeeds(*compose, "version"):
            break
    else:
        print("skipped: the Compose file, because Docker Compose is not installed")
        return
    output = run([*compose, "-f", DOCKER / "compose.yaml", "config", "--format", "json"]).stdout
    for name, service in json.loads(output)["services"].items():
        if any(port.get("host_ip") != "127.0.0.1" for port in service.get("ports", [])):
            sys.exit(f"{name} publishes a port beyond loopback")
        for volume in service["volumes"]:
            if volume["type"] == "bind" and not Path(volume["source"]).exists():
                sys.exit(f"{name} mounts {volume['source']}, which does not exist")
        if name == "highwater":
            run([highwater_binary(), "config", "check"], env=service["environment"])
    print("ok: the Compose file is valid, and the broker accepts its settings")


def check_layout() -> None:
    """Grafana would silently move panels that overlap, and confuse those that share an id."""
    panels = json.loads(DASHBOARD.read_text())["panels"]
    expect(len({panel["id"] for panel in panels}) == len(panels), "two panels have the same id")
    taken: set[tuple[int, int]] = set()
    for panel in panels:
        x, y, width, height = (panel["gridPos"][key] for key in "xywh")
        cells = set(itertools.product(range(x, x + width), range(y, y + height)))
        fits = x + width <= GRID_COLUMNS and taken.isdisjoint(cells)
        expect(fits, f"the panel {panel['title']} overlaps another one, or the edge of the grid")
        taken |= cells
    print(f"ok: the {len(panels)} panels and rows have their own ids and places")


def succeeds(*command: str) -> bool:
    return subprocess.run(command, capture_output=True).returncode == 0


def start(stack: ExitStack, work: Path, *command: str) -> subprocess.Popen[bytes]:
    """Starts a server in `work` that logs to a file there, and is killed when `stack` closes."""
    with open(work / f"{Path(command[0]).name}.log", "wb") as log:
        process = subprocess.Popen(command, cwd=work, stdout=log, stderr=log)
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def start_broker(
    stack: ExitStack, work: Path, gateway: str
) -> tuple[subprocess.Popen[bytes], str, str]:
    """Returns the process, its Kafka address and its HTTP address."""
    binary = highwater_binary()
    (work / "backups").mkdir()
    (work / time.strftime("backups/highwater-%Y%m%dT%H%M%S.000Z.tar.zst", time.gmtime())).touch()
    mirror = work / "source.properties"
    selection = "topics.include=none\ntopics.exclude=_schemas\n"
    mirror.write_text(f"bootstrap.servers=127.0.0.1:{unused_port()}\n{selection}")
    # Only a broker with a TLS listener has the certificate metrics.
    options = [
        "--listen=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
        f"--set=ssl.keystore.location={ROOT}/tests/golden/tls/openssl-plain.p12",
        "--http=127.0.0.1:0",
        f"--mirror-config={mirror}",
        f"--gateway={gateway}",
        "--set=highwater.gateway.security.listener=PLAINTEXT",
        f"--set=highwater.backup.dir={work}/backups",
    ]
    broker = start(stack, work, str(binary), *options)
    log = work / f"{binary.name}.log"
    startup_line = re.compile(r"listening on (\S+), \S+, http on (\S+),")
    addresses = wait_until(
        "the broker has started",
        lambda: startup_line.search(log.read_text()),
        seconds=TIMEOUT_SECONDS,
        describe=log.read_text,
    )
    return broker, addresses[1], addresses[2]


def create_lagging_group(address: str) -> None:
    highwater = highwater_binary()
    run([highwater, "topic", "create", "orders", "--partitions=3", "--broker", address])
    reset = ["reset-offsets", "stalled", "--topic=orders", "--to-earliest", "--execute"]
    run([highwater, "group", *reset, "--broker", address])


def create_dead_letter(address: str) -> None:
    """Only a share group that has had a dead letter has the dead-letter metrics."""
    highwater = highwater_binary()
    run([highwater, "topic", "create", "dlq.workers", "--broker", address,
         "--set=errors.deadletterqueue.group.enable=true"])
    run([highwater, "topic", "create", "jobs", "--broker", address])
    run(["kcat", "-q", "-b", address, "-P", "-t", "jobs"], input=b"job\n")
    for command in (
        ["alter", "workers", "--set=errors.deadletterqueue.topic.name=dlq.workers"],
        ["reset", "workers", "--topic=jobs", "--to-earliest", "--execute"],
        ["receive", "workers", "--topic=jobs", "--max=1", "--ack=reject"],
    ):
        run([highwater, "queue", *command, "--broker", address])


def register_schema(gateway: str) -> None:
    """The first schema creates the topic `_schemas`."""
    register = ["schema", "register", "orders-value", CLIENTS / "schemas/money.avsc"]
    run([highwater_binary(), *register, "--registry", f"http://{gateway}"])


def send_refused_request(gateway: str) -> None:
    """The panel of the gateway's errors has only the series that grow."""
    with closing(http.client.HTTPConnection(gateway, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("GET", "/topics/missing")
        expect(connection.getresponse().status == 404, "the gateway has found a missing topic")


def apply_load(address: str) -> None:
    """Produces plain and transactional records, and consumes them in a group."""
    kcat = ["kcat", "-q", "-b", address]
    records = b"".join(b"%d:value\n" % key for key in range(1000))
    for options in [], ["-X", "transactional.id=load"]:
        run([*kcat, "-P", "-t", "orders", "-K:", *options], input=records)
    run([*kcat, "-G", "billing", "-X", "auto.offset.reset=earliest", "-e", "orders"])


def dashboard_queries(instance: str) -> Iterator[str]:
    """The queries of the panels and variables, as Grafana sends them with everything selected."""
    text = DASHBOARD.read_text()
    values = {"$instance": instance, "$topic": ".*", "$group": ".*", "$__rate_interval": "1m"}
    for variable, value in values.items():
        text = text.replace(variable, value)
    dashboard = json.loads(text)
    for variable in dashboard["templating"]["list"]:
        if found := re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]):
            yield having_labels(found[1], [found[2]])
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            legend_labels = re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", ""))
            yield having_labels(target["expr"], legend_labels)
            yield from selectors(target["expr"])


def rule_queries(rules: list[Any]) -> Iterator[str]:
    """A rule returns nothing while all is well, so its comparisons are made to return 0 or 1."""
    for rule in rules:
        summary_labels = re.findall(r"\$labels\.(\w+)", rule["annotations"]["summary"])
        yield having_labels(COMPARISON.sub(r" \1 bool ", rule["query"]), summary_labels)
        yield from selectors(rule["query"])


def selectors(query: str) -> Iterator[str]:
    """Selectors are also queried alone, because `or` would hide one that matches nothing. They must
    have their labels, because `!=` and `=~".*"` also match a series that lacks the label."""
    for selector in SELECTOR.findall(query):
        # Prometheus has this series only while an alert is active.
        if not selector.startswith("ALERTS{"):
            yield having_labels(selector, MATCHED_LABEL.findall(selector))


def having_labels(query: str, labels: list[str]) -> str:
    """Drops the series of `query` that lack one of `labels`."""
    for label in labels:
        query = f"({query}) unless on ({label}) vector(0)"
    return query


def check_alerts(prometheus: Prometheus, broker: subprocess.Popen[bytes]) -> None:
    """Pending alerts count; the tests of the rules cover how long each stays pending."""

    def wait_for(alert: str) -> None:
        wait_until_empty("the alert is active", lambda: list({alert} - prometheus.active_alerts()))

    wait_for("HighwaterConsumerStalled")
    if "HighwaterDown" in prometheus.active_alerts():
        sys.exit("HighwaterDown is active while the broker runs")
    broker.kill()
    wait_for("HighwaterDown")
    print("ok: a stalled group and a killed broker raise their alerts")


def wait_until_empty(what: str, remaining: Callable[[], list[str]]) -> None:
    wait_until(what, lambda: not remaining(), seconds=TIMEOUT_SECONDS, describe=remaining)


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as failure:
        sys.exit(f"{failure}\n{(failure.stdout + failure.stderr).decode()}")
