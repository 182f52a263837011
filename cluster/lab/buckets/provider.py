"""A stand-in for the habits of Amazon's and Google's object stores that MinIO does not have.

It checks each signature, and its version ids have plus signs, as Amazon's may.
"""

import hashlib
import hmac
import http.server
import re
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote, unquote
from xml.etree import ElementTree

DAY = 86_400
KEY_ID, SECRET = "STANDIN", "not/a+secret"


@dataclass(eq=False)
class Entry:
    """A version of an object. A delete marker has no body."""

    key: str
    number: int
    body: bytes | None
    stored_at: float
    locked_until: float = 0
    is_live: bool = True


@dataclass
class Call:
    method: str
    key: str
    query: dict[str, str]
    headers: dict[str, str]
    body: bytes


@dataclass
class Answer:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


def refusal(status: int, code: str) -> Answer:
    return Answer(status, f"<Error><Code>{code}</Code></Error>".encode())


def _time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")[:23] + "Z"


def _tags(**texts: object) -> str:
    return "".join(f"<{name}>{text}</{name}>" for name, text in texts.items())


def _is_signed(call: Call, path: str) -> bool:
    pattern = r"Credential=(\w+)/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)"
    if not (found := re.search(pattern, call.headers.get("authorization", ""))):
        return False
    key_id, scope, names, signature = found.groups()
    query = "&".join(f"{name}={quote(text, safe='')}" for name, text in sorted(call.query.items()))
    signed = "".join(f"{name}:{call.headers[name]}\n" for name in names.split(";"))
    parts = [call.method, path, query, signed, names, call.headers["x-amz-content-sha256"]]
    digest = hashlib.sha256("\n".join(parts).encode()).hexdigest()
    key = f"AWS4{SECRET}".encode()
    text = f"AWS4-HMAC-SHA256\n{call.headers['x-amz-date']}\n{scope}\n{digest}"
    for step in [*scope.split("/"), text]:
        key = hmac.digest(key, step.encode(), "sha256")
    return key_id == KEY_ID and key.hex() == signature


class Provider:
    """The bucket `shadows`, with versions.

    `retention_days` is None without Object Lock, and 0 without a default retention. Google has its
    own listing and no delete markers. `interfere` may answer a call instead of the bucket, or wait.
    """

    def __init__(self, folder: Path, retention_days: int | None = None, is_google: bool = False):
        self.retention_days = retention_days
        self.is_google = is_google
        self.page_entries = 1000
        self.shows_retentions = True
        self.interfere: Callable[[Call], Answer | None] = lambda call: None
        self.calls: list[Call] = []
        self._entries: list[Entry] = []
        self._last_number = 0
        self._lock = threading.RLock()
        self.credentials = folder / "credentials"
        self.credentials.touch(0o600)
        self.credentials.write_text(f"aws_access_key_id={KEY_ID}\naws_secret_access_key={SECRET}\n")
        self._server = _Server(("127.0.0.1", 0), _Handler)
        self._server.provider = self
        self.url = f"http://127.0.0.1:{self._server.server_port}/shadows"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def settings(self) -> str:
        """The table [bucket] of a slave that uploads at once and keeps nothing on its disk."""
        return (
            f'[bucket]\nurl = "{self.url}"\ncredentials_file = "{self.credentials}"\n'
            "upload_after_seconds = 1\nkeep_local_seconds = 0\n"
        )

    def entries(self, pattern: str = ".*") -> list[Entry]:
        with self._lock:
            return [entry for entry in self._entries if re.fullmatch(pattern, entry.key)]

    def pass_days(self, days: int) -> None:
        for entry in self.entries():
            entry.stored_at -= days * DAY
            entry.locked_until -= days * DAY if entry.locked_until else 0

    def put(self, key: str, body: bytes | None) -> Entry:
        """Adds a version, or a delete marker. Google only ends the life of the last version."""
        with self._lock:
            for older in self._entries:
                older.is_live &= older.key != key
            self._last_number += 1
            entry = Entry(key, self._last_number, body, time.time())
            if body is not None and self.retention_days:
                entry.locked_until = entry.stored_at + self.retention_days * DAY
            if body is not None or not self.is_google:
                self._entries.append(entry)
            return entry

    def answer(self, call: Call) -> Answer:
        self.calls.append(call)
        if answer := self.interfere(call):
            return answer
        with self._lock:
            if call.key:
                return self._answer_for_object(call)
            if "object-lock" not in call.query:
                return self._listing(call.query)
        if self.retention_days is None:
            return refusal(404, "ObjectLockConfigurationNotFoundError")
        default = _tags(DefaultRetention=_tags(Mode="COMPLIANCE", Days=self.retention_days))
        text = _tags(ObjectLockEnabled="Enabled") + _tags(Rule=default) * (self.retention_days > 0)
        return Answer(200, _tags(ObjectLockConfiguration=text).encode())

    def _id(self, entry: Entry) -> str:
        return str(entry.number) if self.is_google else f"v+/{entry.number}"

    def _answer_for_object(self, call: Call) -> Answer:
        if self.is_google and "versionId" in call.query:
            return refusal(400, "InvalidArgument")
        wanted = call.query.get("generation" if self.is_google else "versionId")
        if call.method in ("PUT", "DELETE") and not wanted:
            added = self.put(call.key, call.body if call.method == "PUT" else None)
            status = 200 if call.method == "PUT" else 204
            return Answer(status, headers={"x-amz-version-id": self._id(added)})
        history = [entry for entry in self._entries if entry.key == call.key]
        found = [one for one in history if (self._id(one) == wanted if wanted else one.is_live)]
        if not found or (found[0].body is None and call.method != "DELETE"):
            return refusal(404, "NoSuchVersion" if wanted else "NoSuchKey")
        entry = found[0]
        if call.method == "DELETE":
            if entry.locked_until > time.time():
                return refusal(403, "AccessDenied")
            self._entries.remove(entry)
            if entry.is_live and len(history) > 1 and not self.is_google:
                history[-2].is_live = True
            return Answer(204)
        if call.method == "PUT":
            text = ElementTree.fromstring(call.body).findtext("{*}RetainUntilDate", "")
            if (end := datetime.fromisoformat(text).timestamp()) < int(entry.locked_until):
                return refusal(403, "AccessDenied")
            entry.locked_until = end
            return Answer(200)
        return self._contents(entry, call.headers.get("range"))

    def _contents(self, entry: Entry, wanted: str | None) -> Answer:
        answer = Answer(200, entry.body or b"")
        if entry.locked_until and self.shows_retentions:
            answer.headers["x-amz-object-lock-mode"] = "COMPLIANCE"
            answer.headers["x-amz-object-lock-retain-until-date"] = _time(entry.locked_until)
        if not wanted:
            return answer
        first, last = map(int, re.findall(r"\d+", wanted))
        if not (piece := answer.body[first : last + 1]):
            return refusal(416, "InvalidRange")
        extent = f"bytes {first}-{first + len(piece) - 1}/{len(answer.body)}"
        return Answer(206, piece, answer.headers | {"Content-Range": extent})

    def _listing(self, query: dict[str, str]) -> Answer:
        direction = 1 if self.is_google else -1
        key = query.get("marker" if self.is_google else "key-marker", "")
        after = query.get("generation-marker" if self.is_google else "version-id-marker", "0")
        start = (key, direction * int(after.removeprefix("v+/")))
        rest = sorted(
            (one for one in self._entries if one.key.startswith(query["prefix"])),
            key=lambda one: (one.key, direction * one.number),
        )
        rest = [one for one in rest if (one.key, direction * one.number) > start]
        page = rest[: self.page_entries]
        text = _tags(IsTruncated=str(page != rest).lower())
        if page != rest and self.is_google:
            text += _tags(NextMarker=page[-1].key, NextGenerationMarker=self._id(page[-1]))
        elif page != rest:
            text += _tags(NextKeyMarker=page[-1].key, NextVersionIdMarker=self._id(page[-1]))
        for one in page:
            row = _tags(Key=one.key, IsLatest=str(one.is_live).lower())
            row += _tags(LastModified=_time(one.stored_at))
            row += _tags(**{"Generation" if self.is_google else "VersionId": self._id(one)})
            if one.body is None:
                text += _tags(DeleteMarker=row)
            else:
                digest = hashlib.md5(one.body).hexdigest()
                text += _tags(Version=row + _tags(Size=len(one.body), ETag=digest))
        root = "ListBucketResult" if self.is_google else "ListVersionsResult"
        return Answer(200, _tags(**{root: text}).encode())


class _Server(http.server.ThreadingHTTPServer):
    provider: Provider
    block_on_close = False
    request_queue_size = 256


class _Handler(http.server.BaseHTTPRequestHandler):
    server: _Server
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        try:
            super().handle()
        except ConnectionError:
            self.close_connection = True

    def serve(self) -> None:
        path, _, query = self.path.partition("?")
        pairs = [pair.partition("=") for pair in query.split("&") if pair]
        call = Call(
            self.command,
            unquote(path).removeprefix("/shadows").removeprefix("/"),
            {name: unquote(text) for name, _, text in pairs},
            {name.lower(): text for name, text in self.headers.items()},
            self.rfile.read(int(self.headers.get("Content-Length", 0))),
        )
        if not call.headers.get("user-agent", "").startswith("sfmedir/"):
            answer = refusal(403, "BlockedByFirewall")
        elif not _is_signed(call, path):
            answer = refusal(403, "SignatureDoesNotMatch")
        else:
            answer = self.server.provider.answer(call)
        self.send_response_only(answer.status)
        for name, text in (answer.headers | {"Content-Length": str(len(answer.body))}).items():
            self.send_header(name, text)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(answer.body)

    do_GET = do_HEAD = do_PUT = do_DELETE = serve
