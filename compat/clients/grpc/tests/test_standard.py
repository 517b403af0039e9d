"""Health and reflection, with Google's Python clients and grpcurl."""

import base64
import json
import signal
import subprocess
from collections.abc import Callable

from google.protobuf.descriptor_pool import DescriptorPool
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)
from highwater.v1.groups_pb2 import ListGroupsRequest
from support import ROOT, TIMEOUT, Broker, eventually, fails

TLS = ROOT / "tests/golden/tls"


def grpcurl(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["grpcurl", *arguments], capture_output=True, text=True, timeout=TIMEOUT)


def test_reflection_v1alpha_describes_every_service(broker: Broker) -> None:
    database = ProtoReflectionDescriptorDatabase(broker.channel)
    names = [name for name in database.get_services() if name.startswith("highwater.v1.")]
    assert len(names) == 8
    pool, health = DescriptorPool(database), HealthStub(broker.channel)
    for name in names:
        assert pool.FindServiceByName(name).methods
        assert health.Check(HealthCheckRequest(service=name)).status == HealthCheckResponse.SERVING
    with fails("NOT_FOUND"):
        health.Check(HealthCheckRequest(service="highwater.v1.Nothing"))


def test_reflection_v1_answers_grpcurl(broker: Broker) -> None:
    method = "grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
    listed = grpcurl("-plaintext", "-d", '{"list_services": ""}', broker.address, method)
    services = json.loads(listed.stdout)["listServicesResponse"]["service"]
    assert {"name": "grpc.health.v1.Health"} in services
    described = grpcurl("-plaintext", broker.address, "describe", "highwater.v1.NewRecord")
    assert "// Absent for a tombstone." in described.stdout


def test_a_watch_reports_the_shutdown_and_ends(start: Callable[..., Broker]) -> None:
    broker = start()
    watch = HealthStub(broker.channel).Watch(HealthCheckRequest(), timeout=TIMEOUT)
    assert next(watch).status == HealthCheckResponse.SERVING
    broker.process.terminate()
    assert [it.status for it in watch] == [HealthCheckResponse.NOT_SERVING]
    assert broker.process.wait(TIMEOUT) == 0


def test_a_frozen_client_leaves_its_group(start: Callable[..., Broker]) -> None:
    broker = start(
        "--set=group.consumer.min.heartbeat.interval.ms=100",
        "--set=group.consumer.heartbeat.interval.ms=100",
        "--set=group.consumer.min.session.timeout.ms=6000",
        "--set=group.consumer.session.timeout.ms=6000",
    )

    def members() -> int:
        return sum(it.member_count for it in broker.groups.ListGroups(ListGroupsRequest()).groups)

    request = json.dumps({"open": {"group": "g", "topics": [broker.create("t")]}})
    command = ["grpcurl", "-plaintext", "-d", "@", broker.address, "highwater.v1.Consumer/Consume"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, text=True) as client:
        try:
            print(request, file=client.stdin, flush=True)
            eventually(lambda: members() == 1)
            client.send_signal(signal.SIGSTOP)
            eventually(lambda: members() == 0)
        finally:
            client.kill()


def test_a_client_certificate_is_the_principal(start: Callable[..., Broker]) -> None:
    broker = start(
        "--listen=SSL://127.0.0.1:0",
        f"--set=ssl.keystore.location={TLS}/openssl-plain.p12",
        f"--set=ssl.truststore.location={TLS}/trust.jks",
        "--set=ssl.client.auth=requested",
        r"--set=ssl.principal.mapping.rules=RULE:^.*CN=(\w+),.*$/$1/L",
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=super.users=User:carol",
    )
    call = [f"-cacert={TLS}/ca.pem", "-d", '{"topic": "t"}', broker.address]
    call.append("highwater.v1.Admin/CreateTopic")
    assert "PermissionDenied" in grpcurl(*call).stderr
    created = grpcurl(f"-cert={TLS}/client.pem", f"-key={TLS}/client.key", *call)
    assert json.loads(created.stdout)["topic"]["name"] == "t"


def test_grpcurl_logs_in_over_tls(start: Callable[..., Broker]) -> None:
    broker = start(
        "--listen=SASL_SSL://127.0.0.1:0",
        f"--set=ssl.keystore.location={TLS}/openssl-plain.p12",
        "--set=sasl.enabled.mechanisms=SCRAM-SHA-256",
        "--set=highwater.scram.initial.users=SCRAM-SHA-256=[name=sam,password=secret]",
    )

    def call(login: bytes, method: str, *requests: object) -> subprocess.CompletedProcess[str]:
        header = f"authorization: Basic {base64.b64encode(login).decode()}"
        data = "\n".join(map(json.dumps, requests))
        return grpcurl(f"-cacert={TLS}/ca.pem", "-H", header, "-d", data, broker.address, method)

    requests = [{"topic": "t", "records": [{"value": value}]} for value in ("YQ==", "Yg==")]
    assert "Unauthenticated" in call(b"sam:wrong", "highwater.v1.Producer/Produce", {}).stderr
    assert call(b"sam:secret", "highwater.v1.Producer/ProduceStream", *requests).returncode == 0
    fetched = json.loads(call(b"sam:secret", "highwater.v1.Consumer/Fetch", {"topic": "t"}).stdout)
    assert [record["value"] for record in fetched["records"]] == ["YQ==", "Yg=="]
