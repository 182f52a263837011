"""A real PostgreSQL server."""

import contextlib
import os
import secrets
from pathlib import Path

from cluster.lab.harness import (
    ROOT,
    certificate,
    free_port,
    run,
)

# PostgreSQL refuses to run as root.
AS_USER = ["unshare", "--map-user=1000", "--map-group=1000"] if os.geteuid() == 0 else []
RECIPES = ROOT / "cluster/postgresql"


class Server:
    """With TLS and a password, prepared by the recipes of docs/operate/postgresql.md."""

    def __init__(self, lab, shards=0, memory="128MB"):
        self.folder, self.port, self.password = lab.folder(), free_port(), secrets.token_hex(8)
        self.data, self.shards = self.folder / "data", [
            Server(lab, memory=memory) for _ in range(shards)]
        key, self.authority = certificate(self.folder)
        # The main server trusts the certificates of its shards.
        (self.folder / "shards.crt").write_text(
            "".join(shard.authority.read_text() for shard in self.shards))
        self._run("initdb", "-U", "postgres", "--auth-local=trust", "--auth-host=scram-sha-256",
                  "--no-sync", "--no-locale", self.data)
        with (self.data / "postgresql.conf").open("a") as file:
            file.write(f"port = {self.port}\nunix_socket_directories = '{self.folder}'\nssl = on\n"
                       f"ssl_key_file = '{key}'\nssl_cert_file = '{self.authority}'\n"
                       f"shared_buffers = {memory}\nmax_connections = 400\nmax_wal_size = 4GB\n")
        self.start()
        lab.callback(self.stop, check=False)
        self._psql("--file", RECIPES / "database.sql", input=f"{self.password}\n" * 2)
        for number, shard in enumerate(self.shards, 1):
            self._psql(f"--set=name=sfmedir_{number}", "--set=host=127.0.0.1",
                       f"--set=port={shard.port}", "--file", RECIPES / "shard.sql",
                       environment={"SHARD_PASSWORD": shard.password})
        self.passwords = self.folder / "passwords"
        self.passwords.touch(0o600)
        self.passwords.write_text(f"*:*:*:sfmedir:{self.password}\n")
        self.url = (f"postgresql://sfmedir@127.0.0.1:{self.port}/sfmedir"
                    f"?sslrootcert={self.authority}&passfile={self.passwords}")
        self.settings = f'[index]\ndatabase = "{self.url}"\n'

    def _run(self, *words, environment=None, **options):
        environment = {"PGSSLROOTCERT": f"{self.folder}/shards.crt"} | (environment or {})
        done = run(*AS_USER, *words, start_new_session=True, environment=environment, **options)
        return done.stdout.strip()

    @property
    def psql(self):
        return ["psql", "-XqAt", "-h", self.folder, "-p", str(self.port), "-U", "postgres"]

    def _psql(self, *words, **options):
        return self._run(*self.psql, *words, **options)

    def sql(self, text):
        """SCHEMA stands for the schema of the index."""
        if "SCHEMA" in text:
            text = text.replace("SCHEMA", self.sql(
                "SELECT nspname FROM pg_namespace WHERE nspname LIKE 'sfmedir%'"))
        return self._psql("-d", "sfmedir", "-c", text)

    def start(self):
        self._run("pg_ctl", "start", "-D", self.data, "-l", self.folder / "log")

    def stop(self, mode="immediate", check=True):
        self._run("pg_ctl", "stop", "-D", self.data, "-m", mode, check=check)

    def signal(self, number):
        first = (self.data / "postmaster.pid").read_text().split()[0]
        for pid in [first, *Path(f"/proc/{first}/task/{first}/children").read_text().split()]:
            os.kill(int(pid), number)

    def files_with(self, pieces):
        found = []
        for path in (path for one in [self, *self.shards] for path in one.folder.rglob("*")):
            with contextlib.suppress(FileNotFoundError):
                if path.is_file() and any(map(path.read_bytes().__contains__, pieces)):
                    found.append(str(path))
        return found
