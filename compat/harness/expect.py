"""Assertions, waits with deadlines, and background tasks."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

from .feed import Failed as Failed

TIMEOUT_SECONDS = 120
POLL_SECONDS = 0.05
TASKS_MAX = 64


def expect(condition: object, otherwise: str) -> None:
    if not condition:
        raise Failed(otherwise)


def passed(text: str) -> None:
    print(f"ok: {text}", flush=True)


def wait_until[Value](
    what: str,
    condition: Callable[[], Value | None],
    progress: Callable[[], object] = lambda: None,
    *,
    seconds: float = TIMEOUT_SECONDS,
    interval: float = POLL_SECONDS,
    describe: Callable[[], object] | None = None,
    error: type[BaseException] = Failed,
) -> Value:
    """Polls `condition`, and returns its first true result.

    The deadline restarts whenever `progress` changes, so it suits any amount of data. A timeout
    raises `error` with the result of `describe`, or else with the last progress.
    """
    last = progress()
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if (current := progress()) != last:
            last = current
            deadline = time.monotonic() + seconds
        if time.monotonic() > deadline:
            state = describe() if describe else last
            detail = "" if state is None else f"; last state: {state}"
            raise error(f"timed out waiting until {what}{detail}")
        time.sleep(interval)
    return result


class Tasks:
    """Runs clients in the background. They must call `check_cancelled` while they wait."""

    def __init__(self) -> None:
        self.executor = ThreadPoolExecutor(TASKS_MAX)
        self.futures: list[Future[None]] = []
        self.cancelled = threading.Event()

    def start(self, task: Callable[[], None]) -> None:
        self.futures.append(self.executor.submit(task))

    def are_done(self) -> bool:
        """Raises the exception of a task that has failed."""
        done = [future for future in self.futures if future.done()]
        for future in done:
            future.result()
        return len(done) == len(self.futures)

    def check_cancelled(self) -> None:
        expect(not self.cancelled.is_set(), "cancelled")

    def close(self) -> None:
        self.cancelled.set()
        self.executor.shutdown()
