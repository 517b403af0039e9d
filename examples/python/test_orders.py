import pytest
from confluent_kafka import Producer


@pytest.mark.highwater(topics={"orders": 3})
def test_order_survives_errors_and_a_crash(highwater_broker):
    highwater_broker.inject(error="NOT_ENOUGH_REPLICAS", api="Produce", times=2)
    producer = Producer(highwater_broker.client_settings)
    producer.produce("orders", b"hello")
    assert producer.flush(30) == 0

    highwater_broker.crash()
    highwater_broker.restart()
    assert [record.value for record in highwater_broker.records("orders")] == [b"hello"]
