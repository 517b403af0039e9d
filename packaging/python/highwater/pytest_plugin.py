"""The pytest fixtures. pytest loads this module through the package's entry point."""

from collections.abc import Generator, Iterator
from contextlib import closing
from typing import Any

import pytest

from ._broker import TestBroker, log_tail


@pytest.fixture
def highwater_broker(request: pytest.FixtureRequest) -> Iterator[TestBroker]:
    """A new broker for this test. `@pytest.mark.highwater(...)` gives `TestBroker`'s arguments."""
    arguments = _configured_arguments(request.config)
    settings = _configured_settings(request.config)
    # The closest marker comes last and wins: module, class, function.
    for marker in reversed(list(request.node.iter_markers("highwater"))):
        if marker.args:
            raise TypeError("the highwater marker takes only keywords, such as topics=['orders']")
        arguments.update(marker.kwargs)
        settings.update(arguments.pop("settings", {}))
    arguments.setdefault("topics", request.config.getini("highwater_topics"))
    with closing(TestBroker(settings=settings, **arguments)) as broker:
        yield broker


@pytest.fixture(scope="session")
def highwater_session_broker(pytestconfig: pytest.Config) -> Iterator[TestBroker]:
    """One broker for all tests, or for each pytest-xdist worker. Markers do not affect it."""
    topics = pytestconfig.getini("highwater_topics")
    settings, arguments = _configured_settings(pytestconfig), _configured_arguments(pytestconfig)
    with closing(TestBroker(topics=topics, settings=settings, **arguments)) as broker:
        yield broker


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("highwater_topics", "Topics of each broker: NAME[:PARTITIONS]", type="args")
    parser.addini("highwater_settings", "Settings of each broker: KEY=VALUE", type="linelist")
    parser.addini("highwater_brokers", "The number of brokers, for a cluster")
    parser.addini("highwater_tls", "Whether each broker serves TLS", type="bool", default=False)
    parser.addini("highwater_users", "Users of each broker: NAME:PASSWORD", type="linelist")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "highwater(topics, settings, timeout, tls, users, brokers, as_version, from_dir): "
        "configures the highwater_broker fixture",
    )


# The newer `wrapper=True` would break every run of pytest 7 in which this package is installed.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Adds to a failure the log of each broker that a fixture returned, also a user's own."""
    report = (yield).get_result()
    if report.failed:
        fixtures = getattr(item, "funcargs", None) or {}
        brokers = [value for value in fixtures.values() if isinstance(value, TestBroker)]
        for broker in dict.fromkeys(brokers):
            if log := log_tail(broker):
                report.sections.append((f"Captured log of {broker!r}", log))


def _configured_settings(config: pytest.Config) -> dict[str, str]:
    settings = {}
    for line in config.getini("highwater_settings"):
        name, separator, value = line.partition("=")
        if not separator:
            raise pytest.UsageError(f"highwater_settings: expected KEY=VALUE, not {line!r}")
        settings[name.strip()] = value.strip()
    return settings


def _configured_arguments(config: pytest.Config) -> dict[str, Any]:
    lines = [line.partition(":") for line in config.getini("highwater_users")]
    users = {name: password for name, _, password in lines}
    brokers = config.getini("highwater_brokers") or None
    return {"tls": config.getini("highwater_tls"), "users": users, "brokers": brokers}
