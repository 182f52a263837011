"""The list of scenarios, the servers, and checks that all scenarios use."""

import contextlib
import hashlib
import os
import random

from sfmedir_frames import STATUS_NAMES, RPCError
from sfmedir_wire import Connection, tls_context

# The scenarios by name, in the order of the files.
SCENARIOS = {}

ECHO = "sfmedir.v1.SlaveCloud/ListShadows"
PUT = "sfmedir.v1.SlaveCloud/PutShadow"
GET = "sfmedir.v1.SlaveCloud/GetShadow"
BOTH = "sfmedir.v1.ImageUser/QueryImages"
FORBIDDEN = "sfmedir.v1.SlaveCloud/DeleteShadows"
UNKNOWN = "sfmedir.v1.SlaveCloud/NoSuchMethod"
# These two end only when their caller cancels them. The second one does not read its request.
HANGING = "sfmedir.v1.SlaveCloud/SlaveStatus"
HANGING_UNREAD = "sfmedir.v1.ImageUser/GetFile"
JOIN = "sfmedir.v1.KeyControl/Join"
DRAIN = "sfmedir.v1.ImageUser/UserStatus"


def scenario(name):
    def add(function):
        assert name not in SCENARIOS, name
        SCENARIOS[name] = function
        return function

    return add


class Failure(Exception):
    """A server or the client does not behave as documented."""


def expect(condition, what):
    if not condition:
        raise Failure(what)


@contextlib.contextmanager
def failure(status, reason=None, message=None):
    """Expects the body to raise this error."""
    try:
        yield
    except RPCError as error:
        expect(error.status == status, f"expected {status}, got {error}")
        expect(reason is None or error.reason == reason, f"expected reason {reason}, got {error}")
        expect(message is None or error.message == message, f"expected '{message}', got {error}")
    else:
        raise Failure(f"expected {status}, got success")


class Environment:
    """The servers, the certificates and the schemas."""

    def __init__(self, address, draining_address, certificates, schemas, page):
        self.address, self.draining_address = address, draining_address
        self.certificates, self.schemas, self.page = certificates, schemas, page

    def tls(self, name="client"):
        """`name` is a certificate in the folder, or None."""
        path = lambda file: os.path.join(self.certificates, file)
        files = (path(f"{name}.pem"), path(f"{name}.key")) if name else ()
        return tls_context(path("authority.pem"), *files)

    def connect(self, address=None, certificate="client", role="scs", **options):
        return Connection(
            address or self.address, self.tls(certificate), self.schemas, "test", role, **options)

    def message(self, name, /, **fields):
        return self.schemas.message(name)(**fields)

    def check(self, connection):
        """Checks that the connection still works."""
        reply = connection.unary(ECHO, self.message("ListShadowsRequest", after=b"ok"))
        expect(reply.names[0] == b"ok", f"wrong echo: {reply.names}")

    def put(self, connection, body):
        """Stores a shadow. Its name is a prefix of its digest, which the server checks."""
        name = hashlib.sha256(body).digest()[:16]
        header = self.message("PutShadowHeader", name=name, body_bytes=len(body))
        return name, connection.put(PUT, header, body)


def sample(size, seed):
    """Reproducible random bytes."""
    return random.Random(seed).randbytes(size)


def expect_violation(connection):
    """Expects a go-away with "protocol violation" and the end of the connection."""
    session = connection.session
    with contextlib.suppress(RPCError):
        connection.wait(lambda: session.closed)
    expect(session.go_away is not None, f"no go-away: {session.closed}")
    status, message = STATUS_NAMES[session.go_away.status], session.go_away.message
    expect(
        status == "INTERNAL" and message.startswith("protocol violation: "),
        f"wrong go-away: {status}: {message}")
    return message
