"""Transactions, as kcat sees them with read_committed."""

import time

from highwater.v1 import transactions_pb2 as transactions
from support import Broker, fails, records


def test_only_committed_records_become_visible(broker: Broker, name: str) -> None:
    api, other = broker.transactions, broker.create(f"{name}.other")
    request = transactions.BeginTransactionRequest(
        topic=broker.create(name), records=records(b"dropped")
    )
    dropped = api.BeginTransaction(request).transaction.id
    rolled_back = api.RollbackTransaction(
        transactions.RollbackTransactionRequest(id=dropped)
    ).transaction
    assert rolled_back.state == transactions.TRANSACTION_STATE_ROLLED_BACK
    with fails("FAILED_PRECONDITION"):
        api.CommitTransaction(transactions.CommitTransactionRequest(id=dropped))

    before = time.time_ns() // 1_000_000
    begun = api.BeginTransaction(transactions.BeginTransactionRequest(id=name, timeout_ms=50_000))
    assert before <= begun.transaction.expires_at - 50_000 <= time.time_ns() // 1_000_000
    with fails("ALREADY_EXISTS"):
        api.BeginTransaction(transactions.BeginTransactionRequest(id=name))
    api.SendInTransaction(
        transactions.SendInTransactionRequest(id=name, topic=name, records=records(b"a"))
    )
    sent = api.SendInTransaction(
        transactions.SendInTransactionRequest(id=name, topic=other, records=records(b"b", b"c"))
    )
    assert ([it.offset for it in sent.results], sent.transaction.record_count) == ([0, 1], 3)
    assert broker.values(name) == []
    assert broker.values(name, isolation="ISOLATION_READ_UNCOMMITTED") == [b"dropped", b"a"]

    for _ in range(2):
        api.CommitTransaction(transactions.CommitTransactionRequest(id=name))
    status = api.GetTransaction(transactions.GetTransactionRequest(id=name)).transaction
    assert status.state == transactions.TRANSACTION_STATE_COMMITTED
    assert broker.values(name, max_wait_ms=20_000) == [b"a"]
    assert broker.kcat("-C", "-t", name, "-c", "1") == b"a\n"
    assert broker.kcat("-C", "-t", other, "-c", "2") == b"b\nc\n"


def test_a_check_back_must_be_on_the_allow_list(broker: Broker, name: str) -> None:
    check_back = {"url": f"http://{broker.address}/healthz"}
    with fails("INVALID_ARGUMENT", "allowed.urls"):
        broker.transactions.BeginTransaction(
            transactions.BeginTransactionRequest(id=name, check_back=check_back)
        )
    with fails("NOT_FOUND"):
        broker.transactions.GetTransaction(transactions.GetTransactionRequest(id=name))
