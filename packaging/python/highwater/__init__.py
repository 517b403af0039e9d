"""A throwaway Kafka-compatible broker for tests.

    with highwater.TestBroker(topics={"orders": 6}) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})

With pytest, use the fixtures of `highwater.pytest_plugin`, which is loaded automatically.
"""

from pkgutil import extend_path

from ._binary import find_binary
from ._broker import TestBroker
from ._errors import BrokerError
from ._faults import Fault
from ._records import NewRecord, Position, Record

__all__ = ["BrokerError", "Fault", "NewRecord", "Position", "Record", "TestBroker", "find_binary"]

# Lets a project import the `highwater.v1` that it has generated from the gRPC API's .proto files.
__path__ = extend_path(__path__, __name__)
