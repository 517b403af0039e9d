"""Plays the scenarios of packaging/contract, and checks their HTTP against controls.yaml."""

import io
import json
import re
import subprocess
from base64 import b64decode, b64encode
from contextlib import ExitStack
from datetime import timedelta
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import openapi_spec_validator
import pytest
import yaml
from highwater import BrokerError, NewRecord, TestBroker, find_binary
from jsonschema import Draft202012Validator

ROOT = Path(__file__).parents[3]
SCENARIOS = json.loads((ROOT / "packaging/contract/scenarios.json").read_text())
API = yaml.safe_load((ROOT / "docs/reference/controls.yaml").read_text())
OPERATIONS = {
    (method.upper(), template): operation
    for template, item in API["paths"].items()
    for method, operation in item.items()
    if method != "parameters"
}


def test_description_is_valid_openapi():
    openapi_spec_validator.validate(API)


def test_scenarios_pass_and_use_every_route_as_described(monkeypatch, subtests):
    succeeded = set()

    class CheckedConnection(HTTPConnection):
        def request(self, method, url, body):
            self.sent = (method, url, body)
            super().request(method, url, body)

        def getresponse(self):
            received = super().getresponse()
            response = io.BytesIO(received.read())
            response.status = received.status
            route = check_exchange(*self.sent, response.status, json.loads(response.getvalue()))
            if response.status == 200:
                succeeded.add(route)
            return response

    monkeypatch.setattr("highwater._client.HTTPConnection", CheckedConnection)
    for name, steps in SCENARIOS.items():
        with subtests.test(name), Runner() as runner:
            for step in steps:
                runner.play(**step)
    assert succeeded == set(OPERATIONS)


def check_exchange(method, url, body, status, result):
    """Returns the route. The scenarios also send invalid requests, so only the others must fit."""
    url = urlsplit(url)
    [route] = [
        (verb, template)
        for verb, template in OPERATIONS
        if verb == method and re.fullmatch(re.sub(r"{\w+}", "[^/]+", template), url.path)
    ]
    operation = OPERATIONS[route]
    check_content(operation["responses"]["200" if status == 200 else "default"], result)
    if status == 200:
        names = {parameter.get("name") for parameter in operation.get("parameters", [])}
        assert set(parse_qs(url.query)) <= names
        assert bool(body) == ("requestBody" in operation)
        if body:
            check_content(operation["requestBody"], json.loads(body))
    return route


def check_content(description, value):
    if reference := description.get("$ref"):
        description = API["components"]["responses"][reference.split("/")[-1]]
    schema = description["content"]["application/json"]["schema"]
    Draft202012Validator({**schema, "components": API["components"]}).validate(value)


class Runner(ExitStack):
    def play(self, call, fails=None, **arguments):
        if fails:
            with pytest.raises(BrokerError, match=re.escape(fails)):
                self.call(call, **arguments)
        elif "returns" in arguments:
            expected = arguments.pop("returns")
            assert narrowed(self.call(call, **arguments), expected) == expected, call
        else:
            self.call(call, **arguments)

    def call(self, name, **arguments):
        arguments = in_seconds(arguments, timeout_ms="timeout", ms="step")
        match name, arguments:
            case "start", {"options": options}:
                users = dict(user.split(":") for user in options.get("users", []))
                self.broker = self.enter_context(TestBroker(**options | {"users": users}))
            case "attach", _:
                addresses = (self.broker.control_url, self.broker.bootstrap_servers)
                self.broker = self.enter_context(TestBroker.attach(*addresses))
            case "run", {"command": command}:
                assert self.spawn(command).wait(60) == 0
            case "spawn", {"command": command}:
                self.spawn(command)
            case "produce", {"topic": topic, "batch": batch}:
                written = self.broker.produce(topic, *map(new_record, batch))
                return [position._asdict() for position in written]
            case "records", _:
                return list(map(describe, self.broker.records(**arguments)))
            case "inject", {"fault": fault}:
                fields = in_seconds(fault, delay_ms="delay", throttle_ms="throttle")
                self.fault = self.broker.inject(**fields)
            case "requests", {"filter": filters}:
                return self.broker.requests(**filters)
            case "clock_offset", _:
                return self.broker.clock_offset / timedelta(milliseconds=1)
            case _:
                is_of_fault = name in ("fired", "wait_until_fired", "remove")
                member = getattr(self.fault if is_of_fault else self.broker, name)
                return member(**arguments) if callable(member) else member

    def spawn(self, command):
        command = [find_binary(), *command, "--broker", self.broker.bootstrap_servers]
        client = self.enter_context(subprocess.Popen(command))
        self.callback(client.kill)
        return client


def narrowed(actual, expected):
    """`actual` without the keys that `expected` lacks."""
    if isinstance(actual, dict) and isinstance(expected, dict):
        return {key: narrowed(actual[key], expected[key]) for key in expected}
    if isinstance(actual, list) and isinstance(expected, list) and len(actual) == len(expected):
        return list(map(narrowed, actual, expected, strict=True))
    return actual


def in_seconds(fields, **names):
    kept = {key: value for key, value in fields.items() if key not in names}
    return kept | {new: fields[old] / 1000 for old, new in names.items() if old in fields}


def new_record(fields):
    headers = [(header["name"], decode(header["value"])) for header in fields.get("headers", [])]
    content = {name: decode(fields.get(name)) for name in ("key", "value")}
    return NewRecord(**fields | content | {"headers": headers})


def describe(record):
    headers = [{"name": name, "value": encode(value)} for name, value in record.headers]
    content = {"key": encode(record.key), "value": encode(record.value), "headers": headers}
    return vars(record) | content


def decode(text):
    return None if text is None else b64decode(text)


def encode(content):
    return None if content is None else b64encode(content).decode()
