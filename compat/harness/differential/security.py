"""Values for the security APIs, and the ACLs of a run with a restricted principal."""

from collections.abc import Callable
from typing import Any

from harness.acls import (
    ALL,
    ALLOW,
    ANY,
    CLUSTER,
    DENY,
    GROUP,
    LITERAL,
    MATCH,
    PREFIXED,
    TOPIC,
    TRANSACTIONAL_ID,
    acl,
)

USER, PASSWORD = "restricted", "restricted-secret"
PERMANENT_USER = "permanent-buddrfpj"
"""Has a credential of each SCRAM mechanism throughout a run.

Kafka's `ScramDelta.apply` walks a hash map of changes, and drops all of a mechanism's credentials
if a deletion leaves it empty on the way. After a restart, it starts from no credentials. This name
has the Java hash code 0, so it comes first then too.
"""
MECHANISMS = (1, 2)
OPERATIONS = {
    TOPIC: (3, 4, 5, 6, 7, 8, 10, 11),
    GROUP: (3, 6, 8, 10, 11),
    CLUSTER: (5, 7, 8, 9, 10, 11, 12),
    TRANSACTIONAL_ID: (4, 8),
}
"""By resource type: the operations that some API checks."""

Fields = dict[str, Any]


def allow(kind: int, name: str, operation: int, pattern: int = LITERAL) -> Fields:
    if kind == CLUSTER:
        return acl(USER, operation, kind, "kafka-cluster")
    return acl(USER, operation, kind, name, ResourcePatternType=pattern)


def all_rights() -> list[Fields]:
    return [allow(kind, "*", ALL) for kind in OPERATIONS]


def some_rights(random: Any, world: Any) -> list[Fields]:
    """Allows about half of all operations, with exceptions for single names."""
    names = {
        TOPIC: [topic.name for topic in world.topics] or [world.prefix],
        GROUP: [group.name for group in world.groups],
        CLUSTER: [""],
        TRANSACTIONAL_ID: [one.transactional_id for one in world.producers if one.transactional_id],
    }
    acls = []
    for kind, operations in OPERATIONS.items():
        for operation in operations:
            name, pattern = random.choice([("*", LITERAL), (world.prefix, PREFIXED)])
            if random.random() < 0.5:
                acls.append(allow(kind, name, operation, pattern))
        for name in names[kind] * 2:
            exception = allow(kind, name, random.choice([ALL, *operations]))
            exception["PermissionType"] = random.choice([ALLOW, DENY])
            exception["Principal"] = random.choice([f"User:{USER}", "User:*", "User:other"])
            exception["Host"] = random.choice(["*", "*", "127.0.0.1", "127.0.0.2"])
            acls.append(exception)
    return acls


def user(focus: Any) -> str:
    return f"{focus.world.prefix}user{focus.random.randrange(3)}"


FIELDS: dict[str, Callable[[Any], object]] = {
    "SaslHandshake.Mechanism": lambda f: f.one_of("PLAIN", "SCRAM-SHA-256"),
    "AuthBytes": lambda f: b"\0user\0password",
    "Creations.ResourceType": lambda f: f.one_of(TOPIC, TOPIC, GROUP, TRANSACTIONAL_ID, CLUSTER),
    "Creations.ResourceName": lambda f: f.one_of(f.topic.name, f.group.name, f.world.prefix, "*"),
    "ResourcePatternType": lambda f: f.one_of(LITERAL, PREFIXED),
    "Principal": lambda f: f.one_of(f"User:{USER}", "User:*", "User:other"),
    "Host": lambda f: f.one_of("*", "127.0.0.1"),
    "Creations.Operation": lambda f: f.random.randint(ALL, 12),
    "Creations.PermissionType": lambda f: f.one_of(ALLOW, ALLOW, DENY),
    "ResourceTypeFilter": lambda f: f.one_of(ANY, TOPIC, GROUP),
    "ResourceNameFilter": lambda f: f.one_of(None, f.topic.name, f.group.name, "*"),
    "PatternTypeFilter": lambda f: f.one_of(ANY, MATCH, LITERAL, PREFIXED),
    "PrincipalFilter": lambda f: f.one_of(None, f"User:{USER}", "User:*"),
    "HostFilter": lambda f: f.one_of(None, None, "*"),
    "Operation": lambda f: f.one_of(ANY, f.random.randint(ALL, 12)),
    "PermissionType": lambda f: f.one_of(ANY, ALLOW, DENY),
    "Users.Name": user,
    "Deletions.Name": user,
    "Upsertions.Name": user,
    "Mechanism": lambda f: f.one_of(*MECHANISMS),
    "Iterations": lambda f: f.one_of(4096, 16_384),
    "Salt": lambda f: b"salt",
    "SaltedPassword": lambda f: b"salted password".ljust(32),
    "OwnerPrincipalType": lambda f: "User",
    "OwnerPrincipalName": lambda f: f.one_of(USER, user(f)),
    "PrincipalType": lambda f: "User",
    "PrincipalName": user,
    "MaxLifetimeMs": lambda f: -1,
    "Hmac": lambda f: b"hmac".ljust(64),
    "RenewPeriodMs": lambda f: -1,
    "ExpiryTimePeriodMs": lambda f: -1,
    # Not `ip`, whose names Kafka would look up. The rates are too high to throttle the script.
    "EntityType": lambda f: f.one_of("user", "client-id"),
    "EntityName": user,
    "MatchType": lambda f: f.one_of(0, 0, 1, 2),
    "Match": lambda f: f.one_of(user(f), None),
    "Ops.Key": lambda f: f.one_of("producer_byte_rate", "consumer_byte_rate", "request_percentage"),
    "Ops.Value": lambda f: f.one_of(1e9, 2e9),
    "Remove": lambda f: f.often(0.3),
}
