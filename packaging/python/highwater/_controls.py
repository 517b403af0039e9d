"""The client of the HTTP controls of `highwater dev`."""

import json
from contextlib import closing
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import urlsplit

from ._errors import BrokerError


@dataclass(frozen=True)
class Controls:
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


@dataclass(frozen=True)
class Fault:
    """A fault that `TestBroker.inject` or `TestBroker.count` has added."""

    id: int
    _controls: Controls = field(repr=False)

    @property
    def fired(self) -> int:
        """The number of requests that it has affected or counted so far."""
        return int(self._controls.request("GET", f"/faults/{self.id}")["fired"])

    def remove(self) -> None:
        """Removes the fault and ends its delays."""
        self._controls.request("DELETE", f"/faults/{self.id}")
