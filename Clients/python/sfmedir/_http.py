"""Requests that outlast the restart of a server, and their errors."""

import ssl
import time
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import httpx

PATIENCE_SECONDS = 60
# docs/design/web.md#trying-again
BUSY = (408, 429, 500, 502, 503, 504)
_Value = TypeVar("_Value")


class Error(Exception):
    """A request has failed. `status` is 0 if no answer came, and `reason` is a name or empty."""

    def __init__(self, detail: str, status: int = 0, advice: str = "", reason: str = "", **_: Any):
        super().__init__(f"{detail} {advice}".strip())
        self.status, self.reason = status, reason
        self.is_temporary = status == 0
        self.retry_after = 0


class Connection:
    def __init__(self, url: str, token: str, authority: str | None):
        parts = httpx.URL(url)
        is_local = parts.host in ("127.0.0.1", "::1", "localhost")
        if parts.scheme != "https" and not is_local:
            raise ValueError(f"{url} does not begin with https://, so others could read the token")
        self.client = httpx.Client(
            base_url=parts.join("/api/"), headers={"Authorization": f"Bearer {token.strip()}"},
            verify=ssl.create_default_context(cafile=authority), trust_env=not is_local,
            timeout=httpx.Timeout(600, connect=10))

    def request(self, method: str, path: str, file: Path | None = None, **more: Any):
        """Returns the response. A `file` is streamed as the body."""
        def attempt() -> httpx.Response:
            if file is None:
                return checked(self.client.request(method, path, **more))
            with file.open("rb") as content:
                headers = {"Content-Type": "application/octet-stream"}
                return checked(
                    self.client.request(method, path, content=content, headers=headers, **more))
        return self.patiently(attempt)

    def patiently(self, attempt: Callable[[], _Value], seconds: float = PATIENCE_SECONDS) -> _Value:
        deadline, pause = None, 0.25
        while True:
            try:
                return attempt()
            except httpx.TransportError as cause:
                error = Error(f"{self.client.base_url} does not answer: {cause}.")
            except Error as problem:
                error = problem
            deadline = deadline or time.monotonic() + seconds
            if not error.is_temporary or time.monotonic() + error.retry_after >= deadline:
                raise error
            time.sleep(max(pause, error.retry_after))
            pause = min(2 * pause, 4)


def checked(response: httpx.Response) -> httpx.Response:
    if response.is_success:
        if as_of := response.headers.get("As-Of"):
            warnings.warn("The link to the archive is down. This answer has only your site's own "
                          f"cases, as they were at {as_of}.", RuntimeWarning, stacklevel=2)
        return response
    response.read()
    status, pause = response.status_code, response.headers.get("Retry-After", "")
    is_ours = response.headers.get("Content-Type") == "application/problem+json"
    error = Error(**response.json()) if is_ours else Error(f"The server answers {status}.", status)
    error.is_temporary = status in BUSY and bool(pause or not is_ours)
    error.retry_after = int(pause) if pause.isdecimal() else 0
    raise error
