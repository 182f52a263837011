"""A client for SFMedIR's protocol, written from docs/formats/wire.md and Protos/*.proto.

`Session` is the protocol without a socket, and `Connection` runs it over TLS. There are no threads.
The bytes of all calls are sent and received while the caller waits in `Connection.wait` or in a
method that uses it. Needs only the standard library and the `protobuf` package.
"""

import re
import select
import socket
import ssl
import time

from sfmedir_frames import GO_AWAY, PING, STATUS_NAMES, Limits, ProtocolViolation, RPCError
from sfmedir_session import Session

NAME = "[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
PERSON = "(?:reader|uploader|operator|officer|auditor)"
IDENTITY = re.compile(
    f"sfmedir://({NAME})/({NAME})/(kce|mo|mcs|witness|scs|mu|{PERSON}(?:[+]{PERSON})*)/({NAME})")


def identity(certificate):
    """Returns cluster, role and node of the certificate from `getpeercert`.

    The node is NAME at the site main, else SITE/NAME.
    """
    uris = [value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI"]
    match = IDENTITY.fullmatch(uris[0]) if len(uris) == 1 and len(uris[0]) <= 255 else None
    if not match:
        raise RPCError("UNAUTHENTICATED", f"the server's certificate has no valid identity: {uris}")
    cluster, site, role, name = match.groups()
    return cluster, role, name if site == "main" else f"{site}/{name}"


def tls_context(authority, certificate=None, key=None):
    """Creates a context for TLS 1.3 that trusts only the cluster's authority."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    # The certificate contains an identity instead of a host name.
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(authority)
    if certificate:
        context.load_cert_chain(certificate, key)
    return context


class Connection:
    """A session over TLS. Waits end after `limit` seconds or at the call's deadline.

    `cluster`, `role` and `node` are the expected identity of the server. If `hello` is False, the
    caller must send hello.
    """

    def __init__(self, address, tls, schemas, cluster, role, node=None, limits=Limits(),
                 limit=60.0, hello=True, record_bytes=16 << 10):
        self.session, self.limit = Session(schemas, limits), limit
        # The most bytes in one TLS record. Tests set it to 1.
        self.record_bytes = record_bytes
        self._socket, self._writes = socket.create_connection(address, timeout=limit), True
        try:
            self._begin(tls, cluster, role, node, hello)
        except BaseException:
            self.close()
            raise

    def _begin(self, tls, cluster, role, node, hello):
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket = tls.wrap_socket(self._socket)
        self.peer_identity = identity(self._socket.getpeercert())
        if self.peer_identity[:2] != (cluster, role) or (node and self.peer_identity[2] != node):
            message = f"{self.peer_identity} is not the expected server"
            self._refuse("UNAUTHENTICATED", message)
            raise RPCError("UNAUTHENTICATED", message)
        self._socket.setblocking(False)
        if hello:
            self.session.start()
            self.wait(lambda: self.session.peer)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.session.lost("closed by this side")
        self._socket.close()

    def _refuse(self, status, message):
        """Sends the remaining output and a go-away, then closes the connection."""
        go_away = self.session.schemas.message("GoAway")(
            status=STATUS_NAMES.index(status), message=message)
        self.session.write(GO_AWAY, 0, go_away.SerializeToString())
        try:
            self._socket.settimeout(1)
            self._socket.sendall(bytes(self.session.out))
        except OSError:
            pass
        self.close()

    def wait(self, condition, seconds=None):
        """Sends and receives until the condition is true. Raises if the connection ends first."""
        until = time.monotonic() + (self.limit if seconds is None else seconds)
        while not condition():
            if self.session.closed:
                raise self.session.closed
            if time.monotonic() >= until:
                raise TimeoutError("waited too long")
            self.step(until)

    def step(self, until):
        """Sends and receives what is possible, or waits for the socket until the next deadline."""
        session = self.session
        session.pump()
        until = min([until] + [call.deadline for call in session.calls.values()])
        moved = self._write()
        if not self._read() and not moved:
            writers = [self._socket] if session.out and self._writes else []
            select.select([self._socket], writers, [], max(0.0, until - time.monotonic()))
        now = time.monotonic()
        for call in [call for call in session.calls.values() if call.deadline <= now]:
            call.abandon(RPCError("DEADLINE_EXCEEDED", "the deadline has passed"))

    def _write(self):
        out = self.session.out
        if not out or not self._writes:
            return False
        try:
            count = self._socket.send(bytes(out[: self.record_bytes]))
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
            return False
        except OSError:
            # Data that the peer sent before it closed can still be read.
            self._writes = False
            return False
        del out[:count]
        return True

    def _read(self):
        try:
            data = self._socket.recv(64 << 10)
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
            return False
        except OSError as error:
            data = b""
            self.session.lost(f"the connection broke: {error}")
        if not data:
            self.session.lost("the server closed the connection")
            return True
        try:
            self.session.receive(data)
        except ProtocolViolation as violation:
            message = f"protocol violation: {violation}"
            self.session.lost(message)
            self._refuse("INTERNAL", message)
            raise
        return True

    # Calls

    def open(self, method, timeout=60.0, **options):
        return self.session.open(method, timeout, **options)

    def receive(self, call):
        """Returns the call's next part, a message or bulk; None at the end of a successful call."""
        self.wait(lambda: call.parts or call.over)
        if call.parts:
            return call.take()
        if call.error:
            raise call.error
        return None

    def receive_message(self, call):
        part = self.receive(call)
        if not isinstance(part, call.method.reply):
            raise RPCError("INTERNAL", "expected a message")
        return part

    def receive_bulk(self, call, count):
        """Receives exactly `count` bytes of bulk."""
        data = bytearray()
        while len(data) < count:
            part = self.receive(call)
            if not isinstance(part, bytes) or len(data) + len(part) > count:
                raise RPCError("INTERNAL", f"{count} bytes of bulk were announced")
            data += part
        return bytes(data)

    def finish(self, call):
        """Expects the successful end of the call."""
        if self.receive(call) is not None:
            call.abandon()
            raise RPCError("INTERNAL", "more parts than the method has")

    def unary(self, method, request, timeout=60.0, **options):
        call = self.open(method, timeout, **options)
        call.send(request, end=True)
        return self._only_answer(call)

    def put(self, method, header, body, timeout=60.0):
        """Makes a client-streaming call with a message and bulk."""
        call = self.open(method, timeout)
        call.send(header)
        call.send_bulk(body)
        call.finish()
        return self._only_answer(call)

    def get(self, method, request, timeout=60.0):
        """Begins a server-streaming call."""
        call = self.open(method, timeout)
        call.send(request, end=True)
        return call

    def _only_answer(self, call):
        reply = self.receive_message(call)
        self.finish(call)
        return reply

    def ping(self, content=bytes(8), stream=0):
        """Makes a round trip. Everything that the server sent before its pong has then arrived."""
        seen = self.session.pongs
        self.session.write(PING, stream, content)
        self.wait(lambda: self.session.pongs > seen)
        if self.session.last_pong != content:
            raise ProtocolViolation("the content of the pong differs from the ping")
