"""Metadata changes beside state that they do not concern."""

from harness.admin import set_quota

from .node import Costs, Node
from .worker import Worker

QUOTA_CHANGES = 200
DELETIONS = 20
BYTE_RATE = 1_000_000


def change_quota(node: Node, others: int) -> Costs:
    def set_rate(user: str, rate: int) -> None:
        set_quota(node.session, ("user", user), "producer_byte_rate", rate)

    for number in range(others):
        set_rate(f"user-{number}", BYTE_RATE)
    micros = node.micros_each(QUOTA_CHANGES, lambda number: set_rate("changed", BYTE_RATE + number))
    return {"µs/change": micros}


def delete_topic(node: Node, groups: int) -> Costs:
    topic_id = node.create_topic("jobs")
    for number in range(DELETIONS):
        node.create_topic(f"unrelated-{number}")
    for number in range(groups):
        Worker(node.session, f"group-{number}", "worker", topic_id).join("jobs", 1)

    def delete(number: int) -> None:
        topics = [{"Name": f"unrelated-{number}"}]
        node.session.checked("DeleteTopics", 6, Topics=topics, TimeoutMs=60_000)
        # Otherwise the coordinators handle several deletions in one pass.
        node.wait_until_idle()

    return {"µs/deletion": node.micros_each(DELETIONS, delete)}
