"""MinIO with four servers, the erasure code 3 + 1, TLS and encryption at rest."""

import base64
import concurrent.futures
import os
import secrets
import shutil
import subprocess

import minio
import urllib3

from cluster.chaos import isolation
from cluster.lab.harness import Failure, kill

# MinIO refuses a cluster on 127.0.0.1. The benchmark has a network namespace of its own.
HOST = "192.0.2.1"
PORTS = range(9001, 9005)
BUCKET = "images"
CALLS_AT_ONCE = 4


def certificate(folder, address):
    """Writes public.crt and private.key."""
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
         "-nodes", "-subj", "/CN=peer", "-addext", f"subjectAltName=IP:{address}",
         "-out", "public.crt", "-keyout", "private.key"],
        cwd=folder, check=True, capture_output=True, timeout=60)


class ObjectStore:
    """Runs inside a `with` statement."""

    def __init__(self, folder):
        self._folder, self._servers, self._password = folder, [], secrets.token_hex(16)
        (folder / "CAs").mkdir(parents=True)
        certificate(folder, HOST)
        shutil.copy(folder / "public.crt", folder / "CAs")
        retries = urllib3.Retry(120, backoff_factor=0.5, backoff_max=0.5, status_forcelist=[503])
        pool = urllib3.PoolManager(
            maxsize=CALLS_AT_ONCE, ca_certs=folder / "public.crt", retries=retries, timeout=60)
        self._client = minio.Minio(
            f"{HOST}:{PORTS[0]}", access_key="bench", secret_key=self._password,
            region="us-east-1", http_client=pool)

    def __enter__(self):
        isolation.shell("ip", "address", "replace", HOST, "dev", "lo")
        drives = [f"https://{HOST}:{port}{self._folder}/{port}" for port in PORTS]
        environment = os.environ | {
            "HOME": str(self._folder), "MINIO_ROOT_USER": "bench",
            "MINIO_ROOT_PASSWORD": self._password, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off",
            # It permits drives on the system's disk.
            "MINIO_CI_CD": "on",
            "MINIO_STORAGE_CLASS_STANDARD": "EC:1", "MINIO_KMS_AUTO_ENCRYPTION": "on",
            "MINIO_KMS_SECRET_KEY": f"bench:{base64.b64encode(os.urandom(32)).decode()}",
        }
        for port in PORTS:
            options = ["--certs-dir", self._folder, "--address", f"{HOST}:{port}"]
            self._servers.append(subprocess.Popen(
                ["minio", "server", *options, *drives], env=environment, stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL))
        self._client.make_bucket(BUCKET)
        return self

    def __exit__(self, *_):
        for server in self._servers:
            kill(server)

    @property
    def pids(self):
        return {f"minio-{server.pid}": server.pid for server in self._servers}

    def store(self, paths):
        self._each(paths, lambda name, path: self._client.fput_object(BUCKET, name, str(path)))

    def fetch(self, paths):
        def compare(name, path):
            with self._client.get_object(BUCKET, name) as reply:
                if "x-amz-server-side-encryption" not in reply.headers:
                    raise Failure("MinIO does not encrypt")
                if reply.read() != path.read_bytes():
                    raise Failure(f"MinIO has changed {name}")

        self._each(paths, compare)

    @staticmethod
    def _each(paths, call):
        with concurrent.futures.ThreadPoolExecutor(CALLS_AT_ONCE) as pool:
            list(pool.map(lambda path: call(f"{path.parent.name}/{path.name}", path), paths))
