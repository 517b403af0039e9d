"""Makes share groups start at the beginning of their topics.

    share_groups.py BOOTSTRAP GROUP...
"""

import sys

from confluent_kafka.admin import (  # type: ignore[import-not-found]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

TIMEOUT = 120


def start_at_earliest(bootstrap: str, groups: list[str]) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    entry = ConfigEntry(
        "share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET
    )
    for group in groups:
        resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=[entry])
        admin.incremental_alter_configs([resource], request_timeout=TIMEOUT)[resource].result()


if __name__ == "__main__":
    start_at_earliest(sys.argv[1], sys.argv[2:])
