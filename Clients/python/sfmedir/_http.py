"""Requests that outlast the restart of a server, and their errors."""

import os
import socket
import ssl
import threading
import time
import warnings
from collections.abc import Callable
from multiprocessing.reduction import ForkingPickler
from pathlib import Path
from typing import Any, NoReturn, TypeVar
from urllib.request import getproxies, proxy_bypass

import httpx

RETRY_SECONDS = 60
# docs/reference/http-api.md#trying-again
BUSY = (408, 429, 500, 502, 503, 504)
_Value = TypeVar("_Value")


class Error(Exception):
    """A request has failed. `status` is 0 if no answer came, and `reason` is a name or empty."""

    def __init__(self, detail: str, status: int = 0, advice: str = "", reason: str = "", **_: Any):
        super().__init__(f"{detail} {advice}".strip())
        self.status, self.reason = status, reason
        self.is_temporary = status == 0
        self.retry_after = 0


# With a stand-in, a silent server is given up after 2.5 s. Linux has all of these options.
_HASTE = [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)] + [
    (socket.IPPROTO_TCP, getattr(socket, name), value) for name, value in
    [("TCP_KEEPIDLE", 1), ("TCP_KEEPINTVL", 1), ("TCP_KEEPCNT", 2), ("TCP_USER_TIMEOUT", 2500)]
    if hasattr(socket, name)]


class Connection:
    """Calls one web server of a site, and the next one when that fails."""

    def __init__(self, url: str, token: str, authority: str | None):
        self._token, self._trust = token.strip(), ssl.create_default_context(cafile=authority)
        self._authority = authority
        self._pool: tuple[int, dict[tuple[str, bool], httpx.Client]] = (os.getpid(), {})
        self._urls, self._in_use = [url], 0
        self._attempt = threading.local()

    def __reduce__(self) -> NoReturn:
        raise TypeError(
            "a client has a token, so only multiprocessing may pickle it; "
            "call sfmedir.connect in each worker")

    def _for_worker(self) -> tuple[Any, ...]:
        return Connection, (self._urls[0], self._token, self._authority), {"_urls": self._urls}

    @property
    def _clients(self) -> dict[tuple[str, bool], httpx.Client]:
        """The clients of this process. On its parent's sockets it would get others' answers."""
        if self._pool[0] != os.getpid():
            self._pool = (os.getpid(), {})
        return self._pool[1]

    def add_stand_ins(self, urls: list[str]) -> None:
        self._urls += [url for url in urls if url.startswith(self._urls[0][:5])]

    @property
    def client(self) -> httpx.Client:
        """The client for the present attempt of this thread."""
        # A server that is too busy to read looks silent, so each gets one hasty attempt.
        is_hasty = max(1, getattr(self._attempt, "silences", 0)) < len(self._urls)
        key = self._urls[self._in_use], is_hasty
        return self._clients.get(key) or self._clients.setdefault(key, self._make_client(*key))

    def _make_client(self, url: str, is_hasty: bool) -> httpx.Client:
        parts = httpx.URL(url)
        is_local = parts.host in ("127.0.0.1", "::1", "localhost")
        if parts.scheme != "https" and not is_local:
            raise ValueError(f"{url} does not begin with https://, so others could read the token")
        direct = httpx.HTTPTransport(verify=self._trust, socket_options=_HASTE)
        has_proxy = parts.scheme in getproxies() and not is_local and not proxy_bypass(parts.host)
        return httpx.Client(
            base_url=parts.join("/api/"), headers={"Authorization": f"Bearer {self._token}"},
            verify=self._trust, trust_env=not is_local,
            transport=direct if is_hasty and not has_proxy else None,
            timeout=httpx.Timeout(600, connect=2 if is_hasty else 10))

    def close(self) -> None:
        for client in self._clients.values():
            client.close()

    def request(self, method: str, path: str, file: Path | None = None, **more: Any):
        """Returns the response. A `file` is streamed as the body."""
        def attempt() -> httpx.Response:
            if file is None:
                return checked(self.client.request(method, path, **more))
            with file.open("rb") as content:
                headers = {"Content-Type": "application/octet-stream"}
                return checked(
                    self.client.request(method, path, content=content, headers=headers, **more))
        return self.retrying(attempt)

    def retrying(self, attempt: Callable[[], _Value], seconds: float = RETRY_SECONDS) -> _Value:
        deadline, pause = None, 0.25
        self._attempt.silences = 0
        while True:
            tried = self._in_use
            try:
                return attempt()
            except httpx.TransportError as cause:
                error = Error(f"{self._urls[tried]} does not answer: {cause}.")
                self._attempt.silences += 1
            except Error as problem:
                error = problem
            deadline = deadline or time.monotonic() + seconds
            if not error.is_temporary or time.monotonic() + error.retry_after >= deadline:
                raise error
            if error.status in (0, 502, 503):
                self._in_use = (tried + 1) % len(self._urls)
            time.sleep(max(pause, error.retry_after))
            pause = min(2 * pause, 4)


ForkingPickler.register(Connection, Connection._for_worker)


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
