"""A connection that exchanges Kafka's size-prefixed frames, optionally over TLS."""

import functools
import socket
import ssl
from typing import Self

from .secured import AUTHORITY


class Connection:
    def __init__(self, address: str, timeout: float, *, tls: bool = False) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls_context().wrap_socket(self.socket, server_hostname=host)
        self.input = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def read_frame(self) -> bytes:
        """Returns the next response, without its size."""
        return self.read(int.from_bytes(self.read(4)))

    def read(self, count: int) -> bytes:
        data = self.input.read(count)
        if len(data) < count:
            raise ConnectionError("closed by the broker")
        return data

    def is_closed(self) -> bool:
        """Waits for the broker to close the connection; false if it sends something instead."""
        try:
            self.read(1)
        except ConnectionError:
            return True
        return False


@functools.cache
def tls_context() -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=AUTHORITY)
    # The recorded authority has no key usage extension, which only the strict mode requires.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
