"""ACLs and ACL filters, as the fields of Kafka's requests."""

from typing import Any

TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID = 2, 3, 4, 5
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
DENY, ALLOW = 2, 3
ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE = range(2, 9)


def acl(user: str, operation: int, kind: int, name: str, **others: object) -> dict[str, Any]:
    """A literal ACL that allows from any host, unless `others` replace fields of CreateAcls."""
    return {
        "ResourceType": kind,
        "ResourceName": name,
        "ResourcePatternType": LITERAL,
        "Principal": f"User:{user}",
        "Host": "*",
        "Operation": operation,
        "PermissionType": ALLOW,
        **others,
    }


def acl_filter(**fields: object) -> dict[str, Any]:
    """Matches the ACLs that have these `fields` of DescribeAcls."""
    codes = ("ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType")
    names = ("ResourceNameFilter", "PrincipalFilter", "HostFilter")
    return {**dict.fromkeys(codes, ANY), **dict.fromkeys(names), **fields}
