"""The pytest fixtures. pytest loads this module through the package's entry point."""

from collections.abc import Generator, Iterator
from contextlib import closing
from typing import Any

import pytest

from ._broker import TestBroker, diagnostics, strict_failure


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
    topics = "Topics of each broker: NAME[:PARTITIONS][:KEY=VALUE]..."
    parser.addini("highwater_topics", topics, type="args")
    parser.addini("highwater_settings", "Settings of each broker: KEY=VALUE", type="linelist")
    parser.addini("highwater_brokers", "The number of brokers, for a cluster")
    parser.addini("highwater_tls", "Whether each broker serves TLS", type="bool", default=False)
    parser.addini("highwater_users", "Users of each broker: NAME:PASSWORD", type="linelist")
    parser.addini("highwater_chaos", "The seed of each broker's random faults")
    parser.addini("highwater_strict", "Whether lost records fail tests", type="bool", default=False)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "highwater(topics, settings, timeout, tls, users, brokers, as_version, from_dir, chaos, "
        "strict): configures the highwater_broker fixture",
    )


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Runs after a test that has passed. In a fixture's teardown, a loss would be an error."""
    for broker in _brokers(item):
        if loss := strict_failure(broker):
            pytest.fail(loss, pytrace=False)


# The newer `wrapper=True` would break every run of pytest 7 in which this package is installed.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Adds the log and the report of each broker to a failure."""
    report = (yield).get_result()
    if report.failed:
        for broker in _brokers(item):
            for name, text in diagnostics(broker).items():
                report.sections.append((f"Captured {name} of {broker!r}", text))


def _brokers(item: pytest.Item) -> list[TestBroker]:
    """Those that the test's fixtures have returned, also a user's own."""
    values = (getattr(item, "funcargs", None) or {}).values()
    return list(dict.fromkeys(value for value in values if isinstance(value, TestBroker)))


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
    return {
        "tls": config.getini("highwater_tls"),
        "users": {name: password for name, _, password in lines},
        "brokers": config.getini("highwater_brokers") or None,
        "chaos": config.getini("highwater_chaos") or None,
        "strict": config.getini("highwater_strict"),
    }
