"""Real S3 servers with TLS, and a proxy that delays and breaks their answers."""

import base64
import contextlib
import hashlib
import http.client
import http.server
import json
import re
import secrets
import socket
import ssl
import threading
import time
import urllib.parse
from xml.etree import ElementTree

from cluster.lab.harness import certificate, free_port, run

VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
LOCK = """<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>
<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>
</ObjectLockConfiguration>"""


class Server:
    """SeaweedFS or MinIO, with the bucket `shadows`. It keeps versions."""

    def __init__(self, lab, kind, is_locked=False, host="127.0.0.1"):
        """Only MinIO takes another host."""
        self.host = host
        self.kind, self.folder, self.port = kind, lab.folder(), free_port()
        self.key_id, self.secret = secrets.token_hex(10), secrets.token_hex(20)
        self.key, self.authority = certificate(self.folder, host)
        self.credentials = self.folder / "credentials"
        self.credentials.touch(0o600)
        self.write_credentials(self.secret)
        words, environment = getattr(self, f"_{kind}")()
        lock = ["-H", "x-amz-bucket-object-lock-enabled: true"] if is_locked else []
        self.process = lab.start(
            *words, cwd=self.folder, environment=environment,
            ready=lambda: self._call("", "-X", "PUT", "-d", "", *lock) is not None)
        self._configure(*(("object-lock", LOCK) if is_locked else ("versioning", VERSIONING)))

    def _configure(self, query, body):
        digest = base64.b64encode(hashlib.md5(body.encode()).digest()).decode()
        reply = self._call(f"?{query}=", "-X", "PUT", "--data-binary", body,
                           "-H", f"Content-MD5: {digest}", "-H", "Content-Type: text/xml")
        assert reply is not None, f"{self.kind} refuses {query}"

    def set_default_retention(self, is_set):
        self._configure("object-lock", LOCK if is_set else re.sub("(?s)<Rule>.*</Rule>", "", LOCK))

    @property
    def url(self):
        return f"https://{self.host}:{self.port}/shadows"

    def _seaweedfs(self):
        keys = [{"accessKey": self.key_id, "secretKey": self.secret}]
        (self.folder / "s3.json").write_text(json.dumps(
            {"identities": [{"name": "slave", "actions": ["Admin"], "credentials": keys}]}))
        ports = [f"-{part}.port{kind}={free_port()}"
                 for part in ("master", "volume", "filer") for kind in ("", ".grpc")]
        return [
            "weed", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-volume.max=100",
            "-master.volumeSizeLimitMB=1024", "-master.telemetry=false", *ports, "-s3",
            "-s3.config=s3.json", f"-s3.port={self.port}", f"-s3.port.grpc={free_port()}",
            f"-s3.port.iceberg={free_port()}",
            f"-s3.key.file={self.key}", f"-s3.cert.file={self.authority}"], {}

    def _minio(self):
        return (
            ["minio", "server", "--certs-dir", ".", f"--address={self.host}:{self.port}", "data"],
            {"MINIO_ROOT_USER": self.key_id, "MINIO_ROOT_PASSWORD": self.secret,
             "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"})

    def _call(self, path, *options):
        """Returns the body, or None after an error."""
        done = run(
            "curl", "--silent", "--fail", "--max-time", "60", "--noproxy", "*", "--config", "-",
            "--cacert", self.authority, "--aws-sigv4", "aws:amz:us-east-1:s3",
            "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *options,
            f"{self.url}{path}",
            input=f"user = {self.key_id}:{self.secret}".encode(), text=False, check=False)
        return None if done.returncode else done.stdout

    def write_credentials(self, secret):
        self.credentials.write_text(
            f"[default]\naws_access_key_id = {self.key_id}\naws_secret_access_key = {secret}\n")

    def settings(self, port=None, bucket="shadows", has_file=True, **numbers):
        """The table [bucket]."""
        lines = ["[bucket]", f'url = "https://127.0.0.1:{port or self.port}/{bucket}"',
                 f'authority_file = "{self.authority}"']
        lines += [f'credentials_file = "{self.credentials}"'] * has_file
        return "\n".join(lines + [f"{key} = {value!r}" for key, value in numbers.items()]) + "\n"

    def overwrite(self, key, body):
        (self.folder / "object").write_bytes(body)
        assert self._call(f"/{key}", "-T", self.folder / "object") is not None

    def delete(self, key, version=None):
        """Without a version, it only adds a delete marker."""
        query = f"?versionId={urllib.parse.quote(version)}" if version else ""
        assert self._call(f"/{key}{query}", "-X", "DELETE") is not None

    def end_of_lock(self, key, version=None):
        """The day, as YYYY-MM-DD; empty without a lock."""
        query = f"&versionId={urllib.parse.quote(version)}" if version else ""
        retention = ElementTree.fromstring(self._call(f"/{key}?retention={query}") or "<none/>")
        return retention.findtext("{*}RetainUntilDate", "")[:10]

    def contents(self):
        """The bytes of all versions of all objects, by key and version."""
        listing = ElementTree.fromstring(self._call("?versions="))
        assert listing.findtext("{*}IsTruncated") != "true", "the listing has several pages"
        names = [(version.findtext("{*}Key"), version.findtext("{*}VersionId"))
                 for version in listing.iterfind("{*}Version")]
        return {(key, version): self._call(f"/{key}?versionId={urllib.parse.quote(version)}") or b""
                for key, version in names}


class _Forwarder(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    upstream = None

    def forward(self):
        proxy = self.server.proxy
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        proxy.requests.append((self.command, self.path))
        time.sleep(proxy.delay_seconds)
        if proxy.fault == "silence":
            self.close_connection = True
            return self.rfile.read(1)
        fault = proxy.refusals.pop() if proxy.refusals else proxy.fault
        if isinstance(fault, tuple):
            status, code = fault
            text = f"<Error><Code>{code}</Code></Error>".encode()
            return self.answer(status, {"Content-Length": len(text)} | proxy.fields, text)
        self.upstream = self.upstream or http.client.HTTPSConnection(
            "127.0.0.1", proxy.target.port, context=proxy.trust, timeout=120)
        self.upstream.request(self.command, self.path, body or None, dict(self.headers))
        reply = self.upstream.getresponse()
        status, body, fields = reply.status, reply.read(), dict(reply.getheaders())
        fields.pop("Transfer-Encoding", None)
        fields.setdefault("Content-Length", len(body))
        proxy.before_answer(self.path)
        if proxy.fault == "no ranges" and status == 206:
            status = 200
        if proxy.fault == "short bodies":
            body, self.close_connection = body[:-1], True
        return self.answer(status, fields, body)

    do_GET = do_PUT = do_DELETE = do_HEAD = forward

    def answer(self, status, fields, body):
        self.send_response_only(status)
        for name, value in fields.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def handle(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()


class Proxy:
    """`fault` is None, (status, code), "silence", "no ranges" or "short bodies"."""

    def __init__(self, lab, target):
        self.target, self.requests, self.fault, self.delay_seconds = target, [], None, 0
        # Each (status, code) answers one request.
        self.refusals = []
        self.fields = {}
        self.before_answer = lambda path: None
        self.trust = ssl.create_default_context(cafile=target.authority)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(target.authority, target.key)
        self.port = serve(lab, _Forwarder, context, proxy=self)


class _Metadata(http.server.BaseHTTPRequestHandler):
    def answer(self):
        target, roles = self.server.target, "/latest/meta-data/iam/security-credentials/"
        keys = json.dumps({"AccessKeyId": target.key_id, "SecretAccessKey": target.secret})
        bodies = {("PUT", "/latest/api/token", None): "session",
                  ("GET", roles, "session"): "slave", ("GET", roles + "slave", "session"): keys}
        body = bodies.get((self.command, self.path, self.headers["X-aws-ec2-metadata-token"]))
        self.send_response_only(200 if body else 401)
        self.end_headers()
        self.wfile.write((body or "").encode())

    do_GET = do_PUT = answer


def metadata_service(lab, target):
    """Gives the server's keys as EC2 gives those of a role. Returns its address."""
    return f"http://127.0.0.1:{serve(lab, _Metadata, target=target)}"


def serve(lab, handler, context=None, **attributes):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    server.socket.listen(socket.SOMAXCONN)
    if context:
        server.socket = context.wrap_socket(
            server.socket, server_side=True, do_handshake_on_connect=False)
    vars(server).update(attributes, block_on_close=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    lab.callback(lambda: (server.shutdown(), server.server_close()))
    return server.server_port
