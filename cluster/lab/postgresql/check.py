#!/usr/bin/env python3
"""Tests the user's index in real PostgreSQL servers: `make check WHAT=postgresql`."""

import contextlib
import os
import secrets
import shutil
import signal
import subprocess
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))

from checks import certificate, free_port, main, noise_png, require, wait_for  # noqa: E402
from devcluster import ROOT, DevCluster  # noqa: E402

# PostgreSQL refuses to run as root.
AS_USER = ["unshare", "--map-user=1000", "--map-group=1000"] if os.geteuid() == 0 else []
RECIPES = ROOT / "cluster/postgresql"


class Server:
    """With TLS and a password, prepared by the recipes of docs/postgresql.md."""

    def __init__(self, run, shards=0, memory="128MB"):
        self.folder, self.port, self.password = run.folder(), free_port(), secrets.token_hex(8)
        self.data, self.shards = self.folder / "data", [
            Server(run, memory=memory) for _ in range(shards)]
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
        run.cleanup.callback(self.stop, check=False)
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

    def _run(self, *words, check=True, environment=None, **options):
        done = subprocess.run(
            [*AS_USER, *words], capture_output=True, text=True, start_new_session=True, check=False,
            env=os.environ | {"PGSSLROOTCERT": f"{self.folder}/shards.crt"} | (environment or {}),
            **options)
        require(not check or not done.returncode, f"{words[0]}: {done.stderr}")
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


def add(run, cluster, count, *options):
    """Returns the paths by their ids."""
    paths = [noise_png(run.folder() / "noise.png") for _ in range(count)]
    lines = cluster.command("upload", *paths, *options)
    return {line["image_id"]: line["path"] for line in lines if "image_id" in line}


def listed(cluster, *options):
    lines = cluster.command("ls", "--files", *options, check=False)
    return {line["image_id"] for line in lines if "image_id" in line}


def require_index(cluster, stored, *options):
    wait_for("complete list", lambda: listed(cluster, *options) == set(stored))
    for image, path in list(stored.items())[-3:]:
        lines = cluster.command("query", path, "-k", 1, *options)
        require(lines[0].get("image_id") == image, f"a picture does not find itself: {lines}")
    cluster.command("status", "--wait", 120)


def suite(run):
    """Runs the tests of the user's daemon, which `make test` runs with the embedded engine."""
    server = Server(run, shards=run.options.shards)
    done = subprocess.run(
        ["swift", "test", "--skip-build", "--filter", "ImageUserTests"], cwd=ROOT, text=True,
        env=os.environ | {"SFMEDIR_TEST_DATABASE": server.url}, check=False,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    lines = [line for line in done.stdout.splitlines() if "✘" in line or "Test run with" in line]
    print("\n".join(f"  {line}" for line in lines))
    require(not done.returncode, "a test has failed")
    require(int(server.sql("SELECT count(*) FROM pg_tables WHERE tablename = 'state'")) > 20,
            "the tests have not used the database")


def erasure(run):
    for shards in [0] if run.options.is_short else [0, 2]:
        server = Server(run, shards)
        cluster, word = run.cluster("--masters", 1, mu=server.settings), secrets.token_hex(8)
        stored = add(run, cluster, 3)
        [(image, path)] = add(run, cluster, 1, "--label", f"report={word}").items()
        require_index(cluster, stored | {image: path})
        table = f"SCHEMA.pictures_{int(image[:2], 16) % 16} WHERE image = '\\x{image}'"
        holder = server.shards[int(image[:2], 16) % shards] if shards else server
        columns = "encode(descriptor, 'hex'), encode(halfvec_send(appearance), 'hex')"
        descriptor, vector = holder.sql(f"SELECT {columns} FROM {table}").split("|")
        swapped = bytes.fromhex(vector)[4:]
        swapped = bytes(swapped[at ^ 1] for at in range(len(swapped)))
        pieces = [word.encode(), bytes.fromhex(descriptor), swapped]
        for one in [server, *server.shards]:
            one.sql("ANALYZE")
            one.sql("CHECKPOINT")
        require(all(server.files_with([piece]) for piece in pieces), "the search is blind")
        others = "SELECT string_agg(xmin::text, ' ' ORDER BY id) FROM SCHEMA.images WHERE id <> "
        before = server.sql(f"{others}'\\x{image}'")
        receipt = cluster.command("rm", "--erase", "--wait", image)
        require(not (left := server.files_with(pieces)), f"{left} has erased bytes after {receipt}")
        require(server.sql(f"{others}'\\x{image}'") == before, "the index was fetched again")
        require_index(cluster, stored)
        cluster.dev("down")


def _require_outage(run, cluster, stored, text):
    """Searches go on by code, and the status and --check say why."""
    image, path = min(stored.items())
    require(cluster.command("query", path, "-k", 1)[0].get("image_id") == image, "no result")
    wait_for(f"'{text}' in the status", lambda: text in str(cluster.command("status", check=False)))
    require(text in run.check_configuration(cluster, "mu-1"), f"--check does not say '{text}'")


def outages(run):
    server = Server(run, shards=0 if run.options.is_short else 2)
    cluster = run.cluster("--masters", 1, mu=server.settings)
    stored = add(run, cluster, 8)
    require_index(cluster, stored)
    for victim, text in zip([server, *server.shards], ["PostgreSQL", "shard sfmedir_1"]):
        victim.stop()
        stored |= add(run, cluster, 3)
        _require_outage(run, cluster, stored, text)
        victim.start()
        require_index(cluster, stored)
    if run.options.is_short:
        return
    server.shards[1].sql("DROP schema SCHEMA CASCADE")
    wait_for("new schema", lambda: server.shards[1].sql("SELECT 'SCHEMA'"))
    require_index(cluster, stored)
    server.signal(signal.SIGSTOP)
    run.cleanup.callback(server.signal, signal.SIGCONT)
    stored |= add(run, cluster, 3)
    _require_outage(run, cluster, stored, "PostgreSQL")
    server.signal(signal.SIGCONT)
    require_index(cluster, stored)


def kills(run):
    """Kills the daemon, and then the server, in the middle of a transaction."""
    server = Server(run, shards=2)
    cluster, stored = run.cluster("--masters", 1, mu=server.settings), {}
    require_index(cluster, stored)
    schema = server.sql("SELECT 'SCHEMA'")
    for kill in (lambda: cluster.dev("kill", "mu-1"), lambda: (server.stop(), server.start())):
        with subprocess.Popen([*server.psql, "-d", "sfmedir"], stdin=subprocess.PIPE, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as blocker:
            print(f"BEGIN; LOCK {schema}.parts IN SHARE MODE; SELECT 1;", file=blocker.stdin,
                  flush=True)
            blocker.stdout.readline()
            new = add(run, cluster, 5)
            wait_for("update", lambda: server.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
            kill()
            require(server.sql("SELECT count(*) FROM SCHEMA.files") == str(len(stored)),
                    "a part of a batch is visible")
        stored |= new
        cluster.up(check=False)
        require_index(cluster, stored)


def restores(run):
    server = Server(run)
    cluster = run.cluster("--masters", 1, mu=server.settings)
    stored = add(run, cluster, 6)
    require_index(cluster, stored)
    cluster.dev("down")
    server.stop("fast")
    master, copies = cluster.folder / "state/mcs-1", run.folder()
    for folder in (server.data, master):
        shutil.copytree(folder, copies / folder.name)
    server.start()
    cluster.up()
    later = stored | add(run, cluster, 3)
    cluster.command("rm", min(stored))
    del later[min(stored)]
    require_index(cluster, later)
    server.stop("fast")
    shutil.rmtree(server.data)
    shutil.move(copies / "data", server.data)
    server.start()
    require_index(cluster, later)
    server.sql("DROP schema SCHEMA CASCADE")
    require_index(cluster, later)
    cluster.dev("down")
    shutil.rmtree(master)
    shutil.move(copies / "mcs-1", master)
    cluster.up(check=False)
    cluster.command("admin", "node", "accept-state", "--yes")
    wait_for("list of the restored masters", lambda: listed(cluster) == set(stored))


def sharing(run):
    """Two daemons fill one index."""
    server = Server(run)
    cluster, stored = run.cluster("--masters", 1, "--users", 2, mu=server.settings), {}
    for number in range(6):
        stored |= add(run, cluster, 4)
        config = cluster.folder / ("cli-2.toml" if number % 2 else "cli.toml")
        lines = cluster.sfmedir("ls", "--files", "--config", config)
        require({line.get("image_id") for line in lines} - {None} == set(stored), "a list is old")
    require(server.sql("SELECT sum(pictures) FROM SCHEMA.parts") == "24", "pictures are repeated")


def settings(run):
    server = Server(run)
    cluster = run.cluster("--masters", 1)
    file = cluster.folder / "config/mu-1.toml"
    start = file.read_text()

    def require_answer(table, text):
        file.write_text(start + table)
        found = run.check_configuration(cluster, "mu-1")
        require(text in found, f"--check says '{found}' instead of '{text}'")

    for old, new, text in [
        ("", "", "PostgreSQL answers"), ("/sfmedir?", "/postgres?", "pgvector"),
        ("/sfmedir?", "/other?", "does not exist"), ("passfile=", "passfile=/none", "passfile"),
        ("sfmedir@", "sfmedir:word@", "passfile"), (f":{server.port}", ":1", "refused"),
        ("sslrootcert=", "sslrootcert=/none", "sslrootcert"),
        (str(server.authority), str(certificate(run.folder())[1]), "sslrootcert"),
    ]:
        require_answer(server.settings.replace(old, new), text)
    server.sql("ALTER SYSTEM SET ssl = off")
    server.stop("fast")
    server.start()
    require_answer(server.settings, "sslmode=disable")
    require_answer(server.settings.replace("?", "?sslmode=disable&"), "PostgreSQL answers")


def recall(run):
    servers = {"one server": Server(run, memory="4GB"), "two shards": Server(run, 2, "2GB")}
    names = {server.url: name for name, server in servers.items()}
    lines = DevCluster(run.programs, "").sfmedir(
        "bench", "vectors", "--pictures", run.options.pictures, program="sfmedir-lab",
        *(f"--database={url}" for url in names), seconds=4 * 3600)
    for (name, server), line in zip(servers.items(), lines):
        size = sum(int(one.sql("SELECT pg_database_size('sfmedir')"))
                   for one in [server, *server.shards])
        print(f"  {name}: filled in {line['fill_seconds']:.0f} s, indexed in "
              f"{line['index_seconds']:.0f} s, {size / run.options.pictures:.0f} bytes a picture; "
              "the client has {:.0f} MiB after a tenth, {:.0f} MiB after all".format(
                  *line["memory_mib"]))
    for line in lines[len(servers):]:
        print(f"  {names.get(line['engine'], 'exact scan'):11} {line['filter']:6} "
              f"recall {line['recall']:.3f} {line['ms']:6.0f} ms")
    require(all(line.get("recall", 1) >= 0.97 for line in lines), "the goal is 0.97")


def add_options(parser):
    parser.add_argument("--pictures", type=int, default=1_000_000, help="for the step recall")
    parser.add_argument("--shards", type=int, default=0, help="for the step suite")


if __name__ == "__main__":
    main("postgresql", [suite, erasure, outages, kills, restores, sharing, settings, recall],
         short=["erasure", "outages"], add_options=add_options)
