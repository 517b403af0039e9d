"""Creates topics, ACLs, SCRAM users, delegation tokens and quotas over a `Session`."""

import base64
import secrets
import time
from collections.abc import Callable, Iterable

from .acls import acl_filter
from .differential.batches import Batch
from .expect import wait_until
from .session import SCRAM_HASHES, Fields, Login, Session, salt_password

UNKNOWN_TOPIC, TOPIC_DENIED, LOGIN_FAILED = 3, 29, 58
SCRAM_CODES = {"SCRAM-SHA-256": 1, "SCRAM-SHA-512": 2}
ITERATIONS = 4096
SETTLE_SECONDS = 30


def count_acls(admin: Session, **fields: object) -> int:
    resources = admin.checked("DescribeAcls", 3, **acl_filter(**fields))["Resources"]
    return sum(len(resource["Acls"]) for resource in resources)


def create_acls(admin: Session, acls: list[Fields]) -> None:
    """Returns when the last one, and so all of them, are in force."""
    admin.checked("CreateAcls", 3, Creations=acls)
    last = {"ResourceNameFilter": acls[-1]["ResourceName"], "Operation": acls[-1]["Operation"]}
    settle(lambda: count_acls(admin, PrincipalFilter=acls[-1]["Principal"], **last) > 0, True)


def delete_acls(admin: Session, **fields: object) -> int:
    """Returns how many matched, when they are no longer in force."""
    (result,) = admin.checked("DeleteAcls", 3, Filters=[acl_filter(**fields)])["FilterResults"]
    settle(lambda: count_acls(admin, **fields), 0)
    return len(result["MatchingAcls"])


def create_topics(admin: Session, names: Iterable[str]) -> None:
    """With one partition each. Returns when they have a leader."""
    topics = [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1} for name in names]
    admin.checked("CreateTopics", 7, Topics=topics, timeoutMs=30_000)
    settle(lambda: all(is_served(admin, str(topic["Name"])) for topic in topics), True)


def is_served(admin: Session, topic: str) -> bool:
    if (address := leader_address(admin, topic)) is None:
        return False
    with Session(address) as leader:
        ends = [{"Name": topic, "Partitions": [{"Timestamp": -1}]}]
        (listed,) = leader.call("ListOffsets", 7, ReplicaId=-1, Topics=ends)["Topics"]
    return not listed["Partitions"][0]["ErrorCode"]


def leader_address(admin: Session, topic: str) -> str | None:
    """Of a topic with one partition, on the listener of `admin`."""
    metadata = admin.call("Metadata", 9, Topics=[{"Name": topic}], AllowAutoTopicCreation=False)
    leaders = [partition["LeaderId"] for partition in metadata["Topics"][0]["Partitions"]]
    brokers = (broker for broker in metadata["Brokers"] if broker["NodeId"] in leaders)
    return next((f"{broker['Host']}:{broker['Port']}" for broker in brokers), None)


def create_user(admin: Session, login: Login) -> None:
    salt = secrets.token_bytes(16)
    digest = SCRAM_HASHES[login.mechanism]
    credential = {
        "Name": login.user,
        "Mechanism": SCRAM_CODES[login.mechanism],
        "Iterations": ITERATIONS,
        "Salt": salt,
        "SaltedPassword": salt_password(digest, login.password, salt, ITERATIONS),
    }
    admin.checked("AlterUserScramCredentials", 0, Upsertions=[credential])


def create_token(owner: Session) -> Login:
    token = owner.checked("CreateDelegationToken", 2, MaxLifetimeMs=-1)
    password = base64.b64encode(token["Hmac"]).decode()
    return Login("SCRAM-SHA-256", token["TokenId"], password, is_token=True)


def set_quota(admin: Session, entity: tuple[str, str], key: str, value: float | None) -> None:
    """`entity` is a type and a name. None removes the quota."""
    entry = {
        "Entity": [{"EntityType": entity[0], "EntityName": entity[1]}],
        "Ops": [{"Key": key, "Value": value or 0, "Remove": value is None}],
    }
    admin.checked("AlterClientQuotas", 1, Entries=[entry])


def produce_fields(topic: str, size: int, count: int = 1) -> Fields:
    """A Produce request up to version 12, with `count` records of `size` random bytes."""
    records = tuple((0, None, secrets.token_bytes(size), ()) for _ in range(count))
    partition = {"Index": 0, "Records": Batch(records, time.time_ns() // 1_000_000).of(None)}
    return {
        "Acks": 1,
        "TimeoutMs": 30_000,
        "TopicData": [{"Name": topic, "PartitionData": [partition]}],
    }


def settle[Value](observe: Callable[[], Value], expected: Value) -> None:
    """Waits for `expected`, because Kafka acknowledges a metadata change before it applies it."""
    what = f"the result is {expected}"
    wait_until(what, lambda: observe() == expected, seconds=SETTLE_SECONDS, describe=observe)
