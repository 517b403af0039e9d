"""The HTTP client of the control API, which docs/reference/controls.yaml describes."""

import json
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import timedelta
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import urlsplit

from ._errors import BrokerError

type Duration = timedelta | float
"""A number is in seconds."""


@dataclass(frozen=True)
class Client:
    url: str
    timeout: float

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Returns the JSON response. Unlike urllib, http.client ignores proxy variables."""
        content = None if body is None else json.dumps(body).encode()
        try:
            with closing(HTTPConnection(urlsplit(self.url).netloc, timeout=self.timeout)) as http:
                http.request(method, path, content)
                response = http.getresponse()
                result = json.load(response)
        except (OSError, HTTPException, ValueError) as error:
            raise BrokerError(f"{method} {self.url}{path} failed: {error}") from error
        if response.status >= 400:
            raise BrokerError(result["error"])
        return result

    def wait(self, name: str, fields: Mapping[str, object], timeout: Duration) -> Any:
        timeout_ms = milliseconds(timeout)
        patient = Client(self.url, self.timeout + timeout_ms / 1000)
        return patient.request("POST", f"/wait/{name}", {**fields, "timeout_ms": timeout_ms})


def milliseconds(duration: Duration) -> int:
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    return round(seconds * 1000)
