"""Schedules."""

import time
from typing import Any

from highwater.v1 import schedules_pb2 as schedules
from support import Broker, eventually, fails


def test_schedules_fire_unless_they_are_cancelled(broker: Broker, name: str) -> None:
    def create(**fields: Any) -> Any:
        request = schedules.CreateScheduleRequest(topic=name, target_topic=target, **fields)
        return broker.schedules.CreateSchedule(request)

    def get(**selector: Any) -> Any:
        request = schedules.GetScheduleRequest(topic=name, schedule=selector)
        return broker.schedules.GetSchedule(request).schedule

    def cancel(id: str) -> Any:
        request = schedules.CancelScheduleRequest(topic=name, schedule={"id": id})
        return broker.schedules.CancelSchedule(request).schedule

    def listed(**fields: Any) -> Any:
        return broker.schedules.ListSchedules(schedules.ListSchedulesRequest(topic=name, **fields))

    target = broker.create(f"{name}.target", 2)
    broker.create(name, configs={"highwater.delivery.mode": "schedule"})
    tomorrow = int(time.time() + 86_400) * 1000
    assert create(record={"value": b"last"}, id="last", due_at=tomorrow).due_at == tomorrow
    create(record={"value": b"later"}, id="later", delay_ms=3_600_000)
    soon = create(record={"key": b"k", "value": b"soon", "partition": 1}, delay_ms=50)
    for invalid in {"record": {"value": b"v"}}, {"delay_ms": 1}:
        with fails("INVALID_ARGUMENT"):
            create(**invalid)

    (fired,) = broker.fetch(target, partition=1, max_wait_ms=20_000).records
    assert (fired.key, fired.value) == (b"k", b"soon") and fired.timestamp >= soon.due_at
    position = {"partition": soon.partition, "offset": soon.offset}
    eventually(lambda: get(position=position).state == schedules.SCHEDULE_STATE_FIRED)
    assert get(position=position).fired_to.partition == 1

    page = listed(page_size=1)
    assert [it.id for it in page.schedules] == ["later"]
    assert [it.record.value for it in listed(page_token=page.next_page_token).schedules] == [
        b"last"
    ]
    assert cancel("later").state == schedules.SCHEDULE_STATE_CANCELLED
    with fails("FAILED_PRECONDITION"):
        cancel("later")
    with fails("NOT_FOUND"):
        get(id="unknown")
    assert [len(listed(all_states=it).schedules) for it in (False, True)] == [1, 3]
