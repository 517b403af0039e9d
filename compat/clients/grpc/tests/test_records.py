"""Producing and fetching, checked against kcat."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
from highwater.v1.common_pb2 import ERROR_CODE_NOT_FOUND, ERROR_CODE_RESOURCE_EXHAUSTED, NewRecord
from highwater.v1.producer_pb2 import ProduceRequest
from highwater.v1.producer_pb2_grpc import ProducerStub
from support import TIMEOUT, Broker, Stream, fails, records


def test_kcat_reads_nulls_headers_and_timestamps(broker: Broker, name: str) -> None:
    headers = [{"key": "a", "value": b"1"}, {"key": "a", "value": b""}, {"key": "null"}]
    sent = [
        NewRecord(key=b"k", value=b"v", headers=headers, timestamp=1_700_000_000_123),
        NewRecord(key=b"", value=b""),
        NewRecord(),
    ]
    before = int(time.time() * 1000)
    request = ProduceRequest(topic=broker.create(name), records=sent, correlation_id=7)
    response = broker.producer.Produce(request)
    assert response.correlation_id == 7
    assert [it.offset for it in response.results] == [0, 1, 2]
    assert response.results[0].timestamp == 1_700_000_000_123
    assert response.results[1].timestamp >= before

    read = [json.loads(line) for line in broker.kcat("-C", "-t", name, "-e", "-J").splitlines()]
    assert [(it["key"], it["payload"]) for it in read] == [("k", "v"), ("", ""), (None, None)]
    assert read[0]["headers"] == ["a", "1", "a", "", "null", None]
    assert [it["ts"] for it in read] == [it.timestamp for it in response.results]

    fetched = broker.fetch(name).records
    assert [(it.HasField("key"), it.HasField("value")) for it in fetched] == [
        (True, True),
        (True, True),
        (False, False),
    ]
    assert list(fetched[0].headers) == list(sent[0].headers)


def test_keys_go_to_the_partitions_that_murmur2_in_kcat_chooses(broker: Broker, name: str) -> None:
    keys = [b"key-%d" % index for index in range(50)]
    lines = b"".join(key + b":v\n" for key in keys)
    options = ["-t", broker.create(name, 7), "-K:", "-X", "partitioner=murmur2", "-z", "lz4"]
    broker.kcat("-P", *options, input=lines)
    fetched = [it for index in range(7) for it in broker.fetch(name, partition=index).records]
    request = ProduceRequest(topic=name, records=[NewRecord(key=it.key) for it in fetched])
    results = broker.producer.Produce(request).results
    assert sorted(it.key for it in fetched) == sorted(keys)
    assert [it.partition for it in results] == [it.partition for it in fetched]


def test_a_record_that_is_too_large_fails_alone(broker: Broker, name: str) -> None:
    broker.create(name, configs={"max.message.bytes": "1000"})
    values = [b"a" * 600, b"b" * 2000, b"c" * 600, b"d" * 600]
    results = broker.producer.Produce(ProduceRequest(topic=name, records=records(*values))).results
    assert [it.offset for it in results] == [0, -1, 1, 2]
    assert results[1].error.code == ERROR_CODE_RESOURCE_EXHAUSTED
    assert not results[1].error.retriable
    assert broker.values(name) == [values[0], *values[2:]]


def test_invalid_requests_write_nothing(broker: Broker, name: str) -> None:
    valid = records(b"v")
    broker.create(name)
    for code, text, fields in [
        ("INVALID_ARGUMENT", "empty", {}),
        ("INVALID_ARGUMENT", "acks", {"records": valid, "acks": 9}),
        ("INVALID_ARGUMENT", "negative", {"records": [*valid, NewRecord(timestamp=-5)]}),
        ("NOT_FOUND", "Partition 1", {"records": valid + records(b"v", partition=1)}),
        ("RESOURCE_EXHAUSTED", "request.max.bytes", {"records": records(bytes(9 << 20))}),
    ]:
        with fails(code, text):
            broker.producer.Produce(ProduceRequest(topic=name, **fields))
    assert broker.fetch(name).end_offset == 0


def test_errors_fit_the_default_limits_of_a_client(broker: Broker, name: str) -> None:
    broker.create(name, 2, configs={"cleanup.policy": "compact"})
    sent = [*records(*[b"no key"] * 99_999), NewRecord(key=b"k", partition=1)]
    first, *_, last, written = broker.producer.Produce(
        ProduceRequest(topic=name, records=sent)
    ).results
    assert "key" in first.error.message
    assert last.error.code == first.error.code
    assert (written.partition, written.offset) == (1, 0)
    with fails("NOT_FOUND", "é" * 100):
        broker.produce("é" * 20_000, b"v")


def test_a_compressed_request_is_refused(broker: Broker, name: str) -> None:
    request = ProduceRequest(topic=broker.create(name), records=records(bytes(5000)))
    produce = ProducerStub(broker.channel).Produce
    with fails("UNIMPLEMENTED", "gzip"):
        produce(request, compression=grpc.Compression.Gzip, timeout=TIMEOUT)
    assert broker.fetch(name).end_offset == 0


def test_a_stream_keeps_the_order_of_pipelined_requests(broker: Broker, name: str) -> None:
    """Large requests need several batches and leave the async thread; small ones do neither."""
    broker.create(name, configs={"max.message.bytes": "50000"})
    counts = [2000 if index % 50 == 0 else 1 + index % 3 for index in range(400)]
    numbers = iter(range(sum(counts)))
    requests = [
        ProduceRequest(
            topic=name,
            records=records(*(b"%0100d" % next(numbers) for _ in range(count))),
            correlation_id=index,
            acks="ACKS_LEADER" if index % 7 == 0 else "ACKS_ALL",
        )
        for index, count in enumerate(counts)
    ]
    responses = list(broker.producer.ProduceStream(iter(requests)))
    assert [it.correlation_id for it in responses] == list(range(400))
    expected = list(range(sum(counts)))
    assert [result.offset for it in responses for result in it.results] == expected
    assert list(map(int, broker.kcat("-C", "-t", name, "-e").split())) == expected


def test_a_stream_continues_after_a_refused_request(broker: Broker, name: str) -> None:
    stream = Stream(broker.producer.ProduceStream, ProduceRequest)
    refused = next(stream.send(topic=name, records=records(b"lost"), correlation_id=1).call)
    assert (refused.correlation_id, refused.error.code) == (1, ERROR_CODE_NOT_FOUND)
    (written,) = stream.send(topic=broker.create(name), records=records(b"kept")).finish()
    assert not written.HasField("error")
    assert broker.values(name) == [b"kept"]


def test_fetch_starts_and_stops_where_it_is_told(broker: Broker, name: str) -> None:
    sent = [NewRecord(value=b"%d" % index, timestamp=1000 * index) for index in range(5)]
    broker.create(name, configs={"retention.ms": "-1"})
    broker.producer.Produce(ProduceRequest(topic=name, records=sent))
    page = broker.fetch(name, offset=1, max_records=2)
    assert ([it.offset for it in page.records], page.next_offset, page.end_offset) == ([1, 2], 3, 5)
    assert broker.values(name, timestamp=2500) == [b"3", b"4"]
    assert broker.values(name, boundary="BOUNDARY_EARLIEST", max_bytes=2) == [b"0", b"1"]
    assert broker.fetch(name, boundary="BOUNDARY_LATEST").next_offset == 5
    with fails("OUT_OF_RANGE"):
        broker.fetch(name, offset=6)
    with fails("INVALID_ARGUMENT", "negative"):
        broker.fetch(name, offset=-1)
    with fails("NOT_FOUND"):
        broker.fetch(name, partition=1)


def test_fetch_waits_for_a_record(broker: Broker, name: str) -> None:
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(broker.values, broker.create(name), offset=0, max_wait_ms=20_000)
        broker.kcat("-P", "-t", name, input=b"late\n")
        assert waiting.result() == [b"late"]
