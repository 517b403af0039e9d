"""A share consumer of one topic, which can leave a ShareFetch request waiting."""

import uuid
from dataclasses import dataclass

from harness.differential.requests import Request
from harness.expect import expect, wait_until
from harness.session import Fields, Session, apis, first_error

ACCEPT = 1


@dataclass
class Worker:
    session: Session
    group: str
    member: str
    topic_id: uuid.UUID
    session_epoch: int = 0

    def join(self, topic: str, partitions: int) -> None:
        """Returns when the member has all partitions in its assignment and its share session."""
        member_epoch = 0

        def is_assigned() -> bool:
            nonlocal member_epoch
            response = self.session.checked(
                "ShareGroupHeartbeat",
                1,
                GroupId=self.group,
                MemberId=self.member,
                MemberEpoch=member_epoch,
                SubscribedTopicNames=[topic],
            )
            member_epoch = response["MemberEpoch"]
            topics = (response["Assignment"] or {}).get("TopicPartitions", [])
            return sum(len(assigned["Partitions"]) for assigned in topics) == partitions

        wait_until(f"{self.member} has its assignment", is_assigned, interval=0.002)
        indexes = [{"PartitionIndex": index} for index in range(partitions)]
        self.send_fetch(0, Topics=[{"TopicId": self.topic_id, "Partitions": indexes}])
        self.receive()

    def send_fetch(self, wait_ms: int, **fields: object) -> None:
        limits = {"MaxWaitMs": wait_ms, "MinBytes": 1, "MaxRecords": 1, "BatchSize": 1}
        request = Request(apis()["ShareFetch"], 1, self.next_in_session() | limits | fields)
        self.session.socket.sendall(request.frame(None, 0))

    def receive(self) -> list[Fields]:
        """Reads the response to `send_fetch`, and returns the acquired offset ranges."""
        response = self.session.response(Request(apis()["ShareFetch"], 1, {}))
        expect(not first_error(response), f"ShareFetch failed with error {first_error(response)}")
        return [
            acquired
            for topic in response["Responses"]
            for partition in topic["Partitions"]
            for acquired in partition["AcquiredRecords"]
        ]

    def receive_and_accept(self) -> None:
        """The record must be in partition 0."""
        acquired = self.receive()
        expect(len(acquired) == 1, f"{self.member} acquired {acquired} instead of one record")
        offset = acquired[0]["FirstOffset"]
        batch = {"FirstOffset": offset, "LastOffset": offset, "AcknowledgeTypes": [ACCEPT]}
        partition = {"PartitionIndex": 0, "AcknowledgementBatches": [batch]}
        topics = [{"TopicId": self.topic_id, "Partitions": [partition]}]
        self.session.checked("ShareAcknowledge", 1, Topics=topics, **self.next_in_session())

    def next_in_session(self) -> Fields:
        epoch = self.session_epoch
        self.session_epoch += 1
        return {"GroupId": self.group, "MemberId": self.member, "ShareSessionEpoch": epoch}
