"""Checks with `podman run`."""

import subprocess
import tempfile
from pathlib import Path

from harness.expect import expect, wait_until
from harness.tools import highwater_binary

from .podman import IMAGE, MINIMAL, TIMEOUT_SECONDS, podman, run

READY = "Kafka Server started"
MINIMAL_BYTES_MAX = 25_000_000


def start(*arguments: str) -> str:
    """Runs a container, waits until it is ready and healthy, and returns its id."""
    container = podman("run", "--detach", *arguments).split()[-1]

    def is_ready() -> bool:
        state = podman("inspect", "--format", "{{.State.Status}}", container)
        log = podman("logs", container)
        expect(state == "running", f"the container has exited:\n{log}")
        return READY in log

    wait_until("the broker logs that it is ready", is_ready, seconds=TIMEOUT_SECONDS)
    podman("healthcheck", "run", container)
    return container


def stop(container: str) -> None:
    podman("stop", container)
    code = podman("inspect", "--format", "{{.State.ExitCode}}", container)
    expect(code == "0", f"exit code {code} after SIGTERM")
    podman("rm", "--volumes", container)


def topics(container: str, port: int = 9092) -> list[str]:
    return podman("exec", container, "kafka-topics", "--list", "--bootstrap-server",
                  f"localhost:{port}").split()


def published_port() -> None:
    """With no settings, both flavours serve a client outside the container."""
    client = [str(highwater_binary()), "--broker", "127.0.0.1:9092"]
    for image in [IMAGE, MINIMAL]:
        container = start("-p", "127.0.0.1:9092:9092", image)
        subprocess.run([client[0], "produce", "t", *client[1:]], input=b"one\n", check=True)
        consumed = run(client[0], "consume", "t", *client[1:])
        expect("one" in consumed.split(), f"consumed {consumed!r}")
        user = podman("top", container, "huser").split()[-1]
        expect(user != "root", "the broker runs as root")
        stop(container)


def volumes_and_users() -> None:
    """Data survives the container at each image's path, whatever the user."""
    cases = [("/data", "10001", IMAGE), ("/var/lib/kafka/data", "1000:1000", IMAGE),
             ("/bitnami", "1001", IMAGE), ("/bitnami/kafka", "4321:4321", MINIMAL),
             ("/tmp/kraft-combined-logs", "10001", MINIMAL)]
    for number, (path, user, image) in enumerate(cases):
        options = ["--read-only", "--user", user, "-v", f"data-{number}:{path}"]
        stop(start(*options, "-e", "KAFKA_CREATE_TOPICS=kept:2:1", image))
        container = start(*options, image)
        expect(topics(container) == ["kept"], f"the topic is lost with a volume at {path}")
        stop(container)


def format_and_start() -> None:
    """Kafka's manual start sequence formats the mounted volume."""
    file, cluster = "/opt/kafka/config/server.properties", "MkU3OEVBNTcwNTJENDM2Qk"
    script = (f"/opt/kafka/bin/kafka-storage.sh format -t {cluster} -c {file} && "
              f"exec /opt/kafka/bin/kafka-server-start.sh {file} --override num.partitions=2")
    container = start("-v", "formatted:/var/lib/kafka/data", IMAGE, "bash", "-c", script)
    identity = podman("exec", container, "cat", "/var/lib/kafka/data/meta.properties")
    expect(cluster in identity, identity)


def mounted_file() -> None:
    """A mounted file overrides the image's defaults, and the health check follows it."""
    with tempfile.TemporaryDirectory() as work:
        file = Path(work, "server.properties")
        file.write_text("listeners=PLAINTEXT://:7777\nlog.dirs=/tmp/from-file\n")
        file.chmod(0o644)
        copies = {"/mnt/shared/config": "/opt/kafka/config",
                  "/bitnami/kafka/config": "/opt/bitnami/kafka/conf"}
        for directory, copy in copies.items():
            mounts = [f"--volume={file}:{directory}/{name}:ro" for name in [file.name, "other"]]
            container = start(*mounts, "--user=1000:1000", IMAGE)
            linked = podman("exec", container, "cat", f"{copy}/other")
            expect(linked == file.read_text().strip(), f"{copy}/other has {linked!r}")
            log = podman("logs", container)
            expect(":7777, data in /tmp/from-file" in log, log)


def setup_script() -> None:
    """Bitnami's setup.sh runs the init scripts, so a command can use what they write."""
    command = ("echo num.partitions=2 > /tmp/draft.properties; /opt/bitnami/scripts/kafka/setup.sh;"
               "cp /tmp/draft.properties /tmp/final; exec kafka-server-start.sh /tmp/final")
    with tempfile.TemporaryDirectory() as work:
        script = Path(work, "init.sh")
        script.write_text("echo node.id=7 >> /tmp/draft.properties\n")
        script.chmod(0o644)
        mounts = [f"--volume={script}:/docker-entrypoint-initdb.d/init.sh:ro",
                  "--volume=setup:/bitnami/kafka"]
        for _ in range(2):
            container = start(*mounts, IMAGE, "bash", "-c", command)
            log = podman("logs", container)
            expect("[KafkaServer id=7]" in log, log)
            stop(container)


def arguments() -> None:
    """Arguments are flags of the broker, a subcommand, or another program."""
    for image in [IMAGE, MINIMAL]:
        start("-e", "KAFKA_LOG4J_ROOT_LOGLEVEL=OFF", image, "--set", "listeners=PLAINTEXT://:7778")
        explained = podman("run", "--rm", image, "config", "explain", "num.partitions")
        expect("num.partitions" in explained, explained)
    expect(podman("run", "--rm", IMAGE, "bash", "-c", "id -u") == "10001", "unexpected user")
    start(IMAGE, "/opt/bitnami/scripts/kafka/entrypoint.sh", "/opt/bitnami/scripts/kafka/run.sh")


def sasl_is_refused() -> None:
    variable = "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT"
    done = subprocess.run(["podman", "run", "--rm", "-e", variable, IMAGE],
                          capture_output=True, text=True, timeout=60)
    expect(done.returncode == 1 and "sasl.enabled.mechanisms" in done.stderr, str(done))


def size() -> None:
    sizes = {image: int(podman("inspect", "--format", "{{.Size}}", image))
             for image in [IMAGE, MINIMAL]}
    for image, size_bytes in sizes.items():
        print(f"{image}: {size_bytes / 1e6:.1f} MB")
    expect(sizes[MINIMAL] <= MINIMAL_BYTES_MAX, "the minimal image exceeds 25 MB")
