"""Makes share groups start at the beginning of their topics.

    share_groups.py BOOTSTRAP GROUP...
"""

import sys

from confluent_kafka.admin import (  # type: ignore[import-not-found]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)

TIMEOUT = 120


def set_configs(bootstrap: str, kind: str, name: str, configs: dict[str, str]) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    entries = [
        ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        for key, value in configs.items()
    ]
    resource = ConfigResource(kind, name, incremental_configs=entries)
    admin.incremental_alter_configs([resource], request_timeout=TIMEOUT)[resource].result()


def start_at_earliest(bootstrap: str, groups: list[str]) -> None:
    for group in groups:
        set_configs(bootstrap, "group", group, {"share.auto.offset.reset": "earliest"})


if __name__ == "__main__":
    start_at_earliest(sys.argv[1], sys.argv[2:])
