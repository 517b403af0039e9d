"""A loopback port in front of a broker, with the delay and the rate of a distant link."""

import queue
import socket
import threading
import time
from contextlib import suppress

CHUNK_BYTES = 1 << 16

Chunks = queue.Queue[tuple[float, bytes]]
"""Each chunk with the time of its delivery. An empty one closes the connection."""


class Link:
    """All connections share the rate, which applies to the responses."""

    def __init__(self) -> None:
        self.round_trip_seconds = 0.0
        self.bytes_per_second = float("inf")
        self.round_trips = 0
        """How often a client has sent bytes after it had received some."""
        self.free_at = 0.0
        self.lock = threading.Lock()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"

    def lead_to(self, broker: str) -> None:
        threading.Thread(target=self.accept, args=(broker,), daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self, broker: str) -> None:
        host, port = broker.split(":")
        with suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                threading.Thread(target=self.serve, args=(client, host, port), daemon=True).start()

    def serve(self, client: socket.socket, host: str, port: str) -> None:
        with suppress(OSError), client, socket.create_connection((host, int(port))) as broker:
            for end in (client, broker):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            requests, responses = Chunks(), Chunks()
            has_response = threading.Event()
            threads = [
                threading.Thread(target=self.read_requests, args=(client, requests, has_response)),
                threading.Thread(target=deliver, args=(requests, broker, threading.Event())),
                threading.Thread(target=self.read_responses, args=(broker, responses)),
            ]
            for thread in threads:
                thread.start()
            deliver(responses, client, has_response)
            for thread in threads:
                thread.join()

    def read_requests(self, client: socket.socket, chunks: Chunks, seen: threading.Event) -> None:
        with suppress(OSError):
            while chunk := client.recv(CHUNK_BYTES):
                with self.lock:
                    self.round_trips += seen.is_set()
                seen.clear()
                chunks.put((time.monotonic() + self.round_trip_seconds / 2, chunk))
        chunks.put((0, b""))

    def read_responses(self, broker: socket.socket, chunks: Chunks) -> None:
        with suppress(OSError):
            while chunk := broker.recv(CHUNK_BYTES):
                with self.lock:
                    begins_at = max(self.free_at, time.monotonic())
                    self.free_at = sent_at = begins_at + len(chunk) / self.bytes_per_second
                chunks.put((sent_at + self.round_trip_seconds / 2, chunk))
                # One connection must not reserve the link for its whole response.
                time.sleep(max(0, begins_at - time.monotonic()))
        chunks.put((0, b""))


def deliver(chunks: Chunks, to: socket.socket, delivered: threading.Event) -> None:
    with suppress(OSError):
        while (entry := chunks.get())[1]:
            time.sleep(max(0, entry[0] - time.monotonic()))
            delivered.set()
            to.sendall(entry[1])
    with suppress(OSError):
        to.shutdown(socket.SHUT_RDWR)
