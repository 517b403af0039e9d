"""The resources of `compat/run gateway-openapi`, and a valid request for each route."""

import json
import urllib.request
from typing import Any

CLUSTER = "/v3/clusters/{cluster_id}"
INSTANCE = "/consumers/{group}/instances/{instance}"
QUEUE = "/api/v1/queues/{group}"
SCHEMA = {"schema": '"string"'}
JSON_RECORDS = "application/vnd.kafka.json.v2+json"


class Fixtures:
    """Resources with names of their own, so that an operation may change or delete them."""

    def __init__(self, gateway: str, number: int) -> None:
        self.gateway = gateway
        self.name = f"fixture-{number}"
        self.topic = self.name
        self.partition = {"topic": self.topic, "partition": 0}
        self.cluster_id = self.call("GET", "/v3/clusters")["data"][0]["cluster_id"]
        self.member_id = ""
        self.receipt = ""

    def create(self, operation: str) -> None:
        """Creates a topic with records, and what else `operation` ("GET /path") needs."""
        self.create_topic(self.topic, {})
        records = [{"key": "k", "value": {"id": 1}, "headers": [{"key": "h"}]}, {"value": None}]
        self.call("POST", f"/topics/{self.topic}/partitions/0", {"records": records}, JSON_RECORDS)
        for markers, create in [
            (["/api/v1/groups", "/consumer-groups"], self.create_group),
            (["{instance}", "/consumer-groups"], self.create_instance),
            (["/queues"], self.create_queue),
            (["/schedules"], self.create_schedule),
            (["/half-messages/", "/transactions"], self.create_transaction),
            (["/subjects", "/schemas", "/contexts", " /config", " /mode"], self.create_subject),
            (["/users", "/quotas", "/acls"], self.create_user),
        ]:
            if any(marker in operation for marker in markers):
                create(operation)

    def path_parameters(self, path: str) -> dict[str, Any]:
        is_of_topic = "/topics/" in path
        return {
            **dict.fromkeys(["context", "group", "instance", "subject", "user"], self.name),
            "broker_id": self.call("GET", "/brokers")["brokers"][0],
            "cluster_id": self.cluster_id,
            "consumer_id": self.member_id,
            "guid": self.call("GET", "/schemas/ids/1")["guid"] if "/guids/" in path else None,
            "id": 1 if path.startswith("/schemas") else self.name,
            "instance_id": self.call("GET", "/api/v1/client-metrics")["clients"][0]["instance_id"],
            "name": "retention.ms" if is_of_topic else "log.retention.ms",
            "offset": 0,
            "partition": 0,
            "topic": f"{self.name}-schedules" if "/schedules" in path else self.topic,
            "version": 1,
        }

    def query(self, operation: str) -> dict[str, Any]:
        any_acl = dict.fromkeys(["resource_type", "pattern_type", "operation", "permission"], "ANY")
        queries: dict[str, dict[str, Any]] = {
            "GET /topics/{topic}/partitions/{partition}/records": {"offset": 0},
            "GET /api/v1/topics/{topic}/tail": {"offset": 0},
            f"DELETE {CLUSTER}/acls": any_acl,
        }
        return queries.get(operation, {})

    def body(self, path: str) -> Any:
        """A valid body for the route, or None. The longest matching end of the path decides."""
        record = {"value": {"type": "STRING", "data": "v"}}
        retention = {"name": self.path_parameters(path)["name"], "value": "3600000"}
        bodies = {
            "/consumers/{group}": {},
            "/topics/{topic}": {"records": [{"value": "dg=="}]},
            "/partitions/{partition}": {"records": [{"value": "dg=="}]},
            "/subscription": {"topics": [self.topic]},
            "/assignments": {"partitions": [self.partition]},
            "/offsets": {},
            "/positions": {"offsets": [{**self.partition, "offset": 0}]},
            "/beginning": {"partitions": []},
            "/end": {"partitions": []},
            f"{CLUSTER}/topics": {"topic_name": f"{self.name}-new"},
            f"{CLUSTER}/topics/{{topic}}": {"partitions_count": 3},
            "configs/{name}": {"value": retention["value"]},
            "configs:alter": {"data": [retention]},
            "/acls": self.acl(),
            "/acls:batch": {"data": [self.acl()]},
            "/records": record,
            "/api/v1/topics/{topic}/records": {"value": {"encoding": "long", "data": 1}},
            "/records:batch": {"entries": [{"id": "a", **record}, {"id": "b", "partition_id": 9}]},
            "/delete-records": {"partitions": [{"partition": 0, "before_offset": 1}]},
            "/reset-offsets": self.reset(),
            "/users/{user}": {"password": "secret"},
            "/quotas": self.quota(),
            "/half-messages": {"records": [{"topic": self.topic, "value": 1}]},
            "/half-messages/{id}/records": {"records": [{"topic": self.topic, "value": 1}]},
            "/receive": {"topics": [self.topic]},
            "/acknowledge": {"accept": [self.receipt]},
            f"{QUEUE}/configs": {"configs": {"share.auto.offset.reset": "latest"}},
            "/purge": {},
            "/redrive": {},
            "/schedules/{topic}": {"schedules": [{"after": "P1D", "value": 1}]},
            "/subjects/{subject}": SCHEMA,
            "/versions": SCHEMA,
            "/versions/{version}": SCHEMA,
            **dict.fromkeys(["/config", "/config/{subject}"], {"compatibility": "FULL"}),
            **dict.fromkeys(["/mode", "/mode/{subject}"], {"mode": "READWRITE"}),
        }
        return bodies.get(max((end for end in bodies if path.endswith(end)), key=len, default=""))

    def create_topic(self, name: str, configs: dict[str, str], partitions: int = 2) -> None:
        listed = [{"name": key, "value": value} for key, value in configs.items()]
        topic = {"topic_name": name, "partitions_count": partitions, "configs": listed}
        self.call("POST", f"/v3/clusters/{self.cluster_id}/topics", topic)

    def create_group(self, operation: str) -> None:
        self.call("POST", f"/api/v1/groups/{self.name}/reset-offsets", self.reset())

    def create_instance(self, operation: str) -> None:
        config = {"name": self.name, "auto.offset.reset": "earliest"}
        self.call("POST", f"/consumers/{self.name}", config)
        if operation != f"POST {INSTANCE}/assignments":
            path = INSTANCE.format(group=self.name, instance=self.name)
            self.call("POST", f"{path}/subscription", {"topics": [self.topic]})
            members = self.call("GET", f"/api/v1/groups/{self.name}")["members"]
            self.member_id = members[0]["member_id"]

    def create_queue(self, operation: str) -> None:
        queue, dead_letters = QUEUE.format(group=self.name), f"dlq.{self.name}"
        self.create_topic(dead_letters, {"errors.deadletterqueue.group.enable": "true"})
        configs = {"errors.deadletterqueue.topic.name": dead_letters}
        self.call("PATCH", f"{queue}/configs", {"configs": configs})
        self.call("POST", f"{queue}/reset-offsets", self.reset())
        if operation.endswith(("/receive", "/reset-offsets", f"DELETE {QUEUE}")):
            return
        receive = {"topics": [self.topic], "max_records": 2, "timeout": 30000}
        first, second = self.call("POST", f"{queue}/receive", receive)["records"]
        self.call("POST", f"{queue}/acknowledge", {"reject": [first["receipt"]]})
        self.receipt = second["receipt"]
        self.call("GET", f"/topics/{dead_letters}/partitions/0/records?offset=0&timeout=30000")

    def create_schedule(self, operation: str) -> None:
        topic = f"{self.name}-schedules"
        mode = {"highwater.delivery.mode": "schedule"}
        self.create_topic(topic, {**mode, "highwater.delivery.target.topic": self.topic}, 1)
        schedule = {"after": "P1D", "id": self.name, "value": 1}
        self.call("POST", f"/api/v1/schedules/{topic}", {"schedules": [schedule]})

    def create_transaction(self, operation: str) -> None:
        begin = {"id": self.name, **self.body("/half-messages")}
        self.call("POST", "/api/v1/half-messages", begin)

    def create_subject(self, operation: str) -> None:
        for path in ["/mode", f"/mode/{self.name}", f"/config/{self.name}"]:
            self.call("PUT", path, self.body(path.replace(self.name, "{subject}")))
        metadata = {"properties": {"owner": self.name}} if "/metadata" in operation else None
        self.call("POST", f"/subjects/{self.name}/versions", {**SCHEMA, "metadata": metadata})

    def create_user(self, operation: str) -> None:
        self.call("PUT", f"/api/v1/users/{self.name}", {"password": "secret"})
        self.call("PATCH", "/api/v1/quotas", self.quota())
        self.call("POST", f"/v3/clusters/{self.cluster_id}/acls", self.acl())

    def reset(self) -> dict[str, Any]:
        return {"to": "earliest", "topics": [{"topic": self.topic}], "dry_run": False}

    def quota(self) -> dict[str, Any]:
        return {"entity": {"user": self.name}, "values": {"producer_byte_rate": 1024}}

    def acl(self) -> dict[str, str]:
        return {
            "resource_type": "TOPIC",
            "resource_name": self.topic,
            "pattern_type": "LITERAL",
            "principal": f"User:{self.name}",
            "host": "*",
            "operation": "READ",
            "permission": "ALLOW",
        }

    def call(
        self, method: str, path: str, body: Any = None, media_type: str = "application/json"
    ) -> Any:
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": media_type}
        request = urllib.request.Request(self.gateway + path, data, headers, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.loads(response.read() or "null")
