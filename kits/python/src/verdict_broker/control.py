"""The HTTP client for a broker's control API."""

import json
import urllib.error
import urllib.request
from http.client import HTTPException
from typing import Any

# Longer than the slowest control request, which is a restart.
REQUEST_TIMEOUT_S = 60.0

# Connect directly to the broker, ignoring any system proxy.
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class VerdictError(Exception):
    """The broker rejected a control request or is unreachable."""


class Control:
    """Sends control requests to one broker."""

    def __init__(self, url: str) -> None:
        self._url = url

    def get(self, path: str, wait_s: float = 0.0) -> Any:
        """Sends a GET request and returns the parsed JSON response. `wait_s` extends the timeout."""
        return json.loads(self.request("GET", path, None, wait_s))

    def post(self, path: str, body: object = None) -> Any:
        """Sends a POST request and returns the parsed JSON response."""
        return json.loads(self.request("POST", path, body) or "null")

    def delete(self, path: str) -> None:
        """Sends a DELETE request."""
        self.request("DELETE", path, None)

    def request(self, method: str, path: str, body: object, wait_s: float = 0.0) -> str:
        """Sends a request and returns the response body."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._url + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with _opener.open(request, timeout=REQUEST_TIMEOUT_S + wait_s) as response:
                text: str = response.read().decode()
                return text
        except urllib.error.HTTPError as http_error:
            with http_error:
                raise VerdictError(_error_message(http_error.read().decode(errors="replace"))) from None
        except (OSError, HTTPException) as error:
            raise VerdictError(f"no response from the broker: {error}") from error


def _error_message(body: str) -> str:
    try:
        return str(json.loads(body)["error"])
    except ValueError, KeyError, TypeError:
        return body
