"""The user's index in real PostgreSQL servers: `make check WHAT=postgresql`."""

import secrets
import shutil
import signal
import subprocess
import time

import pytest

from cluster.lab.dicom.objects import scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.test_research import check_erasure
from cluster.lab.harness import PROGRAMS, ROOT, DevCluster, certificate, noise_png, run, wait_for
from cluster.lab.postgresql.server import Server

SMALL = ("--no-web", "--masters", 1)
SHARDS = [pytest.param(0, marks=pytest.mark.short, id="alone"), pytest.param(2, id="with shards")]


def add(lab, cluster, count, *options):
    """Returns the paths by their ids."""
    paths = [noise_png(lab.folder() / "noise.png") for _ in range(count)]
    lines = cluster.command("upload", *paths, *options)
    return {line["file_id"]: line["path"] for line in lines if "file_id" in line}


def listed(cluster, *options):
    lines = cluster.command("ls", "--files", *options, check=False)
    return {line["file_id"] for line in lines if "file_id" in line}


def assert_index(cluster, stored, *options):
    wait_for("a complete list", lambda: listed(cluster, *options) == set(stored))
    for file, path in list(stored.items())[-3:]:
        lines = cluster.command("query", path, "-k", 1, *options)
        assert lines[0].get("file_id") == file, f"a picture does not find itself: {lines}"
    cluster.wait_until_working("erased")


@pytest.mark.timeout(3600)
def test_the_swift_suite_of_the_user_passes_with_this_engine(lab, options):
    """Runs the tests of the user's daemon, which `make test` runs with the embedded engine."""
    server = Server(lab, shards=options.shards)
    done = run("swift", "test", "--skip-build", "--filter", r"^(ImageUser|User\w+)Tests\.",
               cwd=ROOT, check=False,
               environment={"SFMEDIR_TEST_DATABASE": server.url}, stderr=subprocess.STDOUT,
               seconds=3000)
    lines = [line for line in done.stdout.splitlines() if "✘" in line or "Test run with" in line]
    print("\n".join(f"  {line}" for line in lines))
    assert not done.returncode, "a test has failed"
    assert int(server.sql("SELECT count(*) FROM pg_tables WHERE tablename = 'state'")) > 20, (
        "the tests have not used the database")


@pytest.mark.parametrize("shards", SHARDS)
def test_an_erasure_leaves_no_byte_in_the_files_of_a_server(lab, shards):
    server = Server(lab, shards)
    cluster, word = lab.cluster(*SMALL, mu=server.settings), secrets.token_hex(8)
    # A picture without any patient or study gets some rows later, which changes its record.
    stored = add(lab, cluster, 3, "--label", "study=others")
    [(file, path)] = add(lab, cluster, 1, "--label", f"report={word}").items()
    assert_index(cluster, stored | {file: path})
    object_id = server.sql("SELECT encode(objects.id, 'hex') FROM SCHEMA.objects JOIN SCHEMA.named "
                           f"ON object = rowid WHERE named.id = '\\x{file}'")
    part = int(object_id[-1], 16)
    table = f"SCHEMA.pictures_{part} WHERE object = '\\x{object_id}'"
    holder = server.shards[part % shards] if shards else server
    columns = "encode(descriptor, 'hex'), encode(halfvec_send(appearance), 'hex')"
    descriptor, vector = holder.sql(f"SELECT {columns} FROM {table}").split("|")
    swapped = bytes.fromhex(vector)[4:]
    swapped = bytes(swapped[at ^ 1] for at in range(len(swapped)))
    pieces = [word.encode(), bytes.fromhex(descriptor), swapped]
    for one in [server, *server.shards]:
        one.sql("ANALYZE")
        one.sql("CHECKPOINT")
    assert all(server.files_with([piece]) for piece in pieces), "the search is blind"
    others = "SELECT string_agg(xmin::text, ' ' ORDER BY id) FROM SCHEMA.records WHERE id <> "
    before = server.sql(f"{others}'\\x{object_id}'")
    receipt = cluster.command("rm", "--erase", "--wait", file)
    cluster.command("admin", "acknowledge")
    assert not (left := server.files_with(pieces)), f"{left} has erased bytes after {receipt}"
    assert server.sql(f"{others}'\\x{object_id}'") == before, "the index was fetched again"
    assert_index(cluster, stored)


def test_an_erasure_reaches_the_schema_of_researchers(lab):
    check_erasure(lab, Server(lab))


def assert_outage(cluster, stored, text):
    """Searches go on by code, and the status and --check say why."""
    file, path = min(stored.items())
    assert cluster.command("query", path, "-k", 1)[0].get("file_id") == file, "no result"
    wait_for(f"'{text}' in the status", lambda: text in str(cluster.command("status", check=False)))
    assert text in cluster.check_configuration("mu-1"), f"--check does not say '{text}'"


@pytest.mark.parametrize("shards", SHARDS)
def test_searches_go_on_during_outages_and_the_index_catches_up(lab, shards):
    server = Server(lab, shards)
    cluster = lab.cluster(*SMALL, mu=server.settings)
    stored = add(lab, cluster, 8)
    assert_index(cluster, stored)
    for victim, text in zip([server, *server.shards], ["PostgreSQL", "shard sfmedir_1"]):
        victim.stop()
        stored |= add(lab, cluster, 3)
        assert_outage(cluster, stored, text)
        victim.start()
        assert_index(cluster, stored)


def test_the_index_outlasts_an_emptied_shard_and_a_frozen_server(lab):
    server = Server(lab, shards=2)
    cluster = lab.cluster(*SMALL, mu=server.settings)
    stored = add(lab, cluster, 14)
    assert_index(cluster, stored)
    server.shards[1].sql("DROP schema SCHEMA CASCADE")
    wait_for("a new schema", lambda: server.shards[1].sql("SELECT 'SCHEMA'"))
    assert_index(cluster, stored)
    server.signal(signal.SIGSTOP)
    lab.callback(server.signal, signal.SIGCONT)
    stored |= add(lab, cluster, 3)
    assert_outage(cluster, stored, "PostgreSQL")
    server.signal(signal.SIGCONT)
    assert_index(cluster, stored)


def test_kills_leave_no_part_of_a_batch(lab):
    """Kills the daemon, and then the server, in the middle of a transaction."""
    server = Server(lab, shards=2)
    cluster, stored = lab.cluster(*SMALL, mu=server.settings), {}
    assert_index(cluster, stored)
    schema = server.sql("SELECT 'SCHEMA'")
    for kill in (lambda: cluster.dev("down", "--kill", "mu-1"),
                 lambda: (server.stop(), server.start())):
        blocker = lab.start(*server.psql, "-d", "sfmedir", stdin=subprocess.PIPE, text=True)
        print(f"BEGIN; LOCK {schema}.parts IN SHARE MODE;", file=blocker.stdin, flush=True)
        wait_for("the lock", lambda: server.sql(
            "SELECT 1 FROM pg_locks WHERE granted AND mode = 'ShareLock' "
            f"AND relation = '{schema}.parts'::regclass"))
        new = add(lab, cluster, 5)
        wait_for("a blocked update", lambda: server.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
        kill()
        assert server.sql("SELECT count(*) FROM SCHEMA.objects") == str(len(stored))
        blocker.communicate(timeout=60)
        stored |= new
        cluster.up(check=False)
        assert_index(cluster, stored)


def test_the_index_follows_restores_of_the_database_and_of_the_masters(lab):
    server = Server(lab)
    cluster = lab.cluster(*SMALL, mu=server.settings)
    stored = add(lab, cluster, 6)
    assert_index(cluster, stored)
    cluster.dev("down")
    server.stop("fast")
    copies = lab.folder()
    shutil.copytree(server.data, copies / "data")
    before = int(1000 * time.time())
    server.start()
    cluster.up()
    later = stored | add(lab, cluster, 3)
    cluster.command("rm", min(stored))
    del later[min(stored)]
    assert_index(cluster, later)
    server.stop("fast")
    shutil.rmtree(server.data)
    shutil.move(copies / "data", server.data)
    server.start()
    assert_index(cluster, later)
    server.sql("DROP schema SCHEMA CASCADE")
    assert_index(cluster, later)
    cluster.dev("down")
    cluster.sfmedir("restore", *cluster.folder.glob("state/scs-*"), "--key", cluster.sheet,
                    "--master", cluster.folder / "config/mcs-1.toml", "--force", "--before", before)
    cluster.up()
    wait_for("the list of the restored masters", lambda: listed(cluster) == set(stored))


def test_an_index_of_another_version_is_filled_again_and_then_dropped(lab):
    server = Server(lab)
    cluster = lab.cluster(*SMALL, mu=server.settings)
    stored = add(lab, cluster, 6)
    assert_index(cluster, stored)
    cluster.dev("down")
    # The name of a schema ends with a digest of its version. Another version has other tables.
    schema = server.sql("SELECT 'SCHEMA'")
    other = schema[:-12] + "0" * 12
    server.sql(f"ALTER schema {schema} RENAME TO {other}")
    server.sql(f"ALTER TABLE {other}.state RENAME progress TO former_progress")
    cluster.up()
    assert_index(cluster, stored)
    assert server.sql(f"SELECT count(*) FROM {schema}.objects") == str(len(stored))
    erased = min(stored)
    cluster.command("rm", "--erase", "--wait", erased)
    cluster.command("admin", "acknowledge")
    del stored[erased]
    assert server.sql("SELECT nspname FROM pg_namespace WHERE nspname LIKE 'sfmedir%'") == schema
    assert_index(cluster, stored)


def test_two_daemons_fill_one_index(lab):
    server = Server(lab)
    cluster, stored = lab.cluster(*SMALL, "--users", 2, mu=server.settings), {}
    for number in range(6):
        stored |= add(lab, cluster, 4)
        config = cluster.folder / ("cli-2.toml" if number % 2 else "cli.toml")
        lines = cluster.sfmedir("ls", "--files", "--config", config)
        assert {line.get("file_id") for line in lines} - {None} == set(stored), "a list is old"
    assert server.sql("SELECT sum(pictures) FROM SCHEMA.parts") == "24", "pictures are repeated"


def test_wrong_settings_are_explained(lab):
    server = Server(lab)
    cluster = lab.cluster(*SMALL)
    file = cluster.folder / "config/mu-1.toml"
    start = file.read_text()

    def assert_answer(table, text):
        file.write_text(start + table)
        found = cluster.check_configuration("mu-1")
        assert text in found, f"--check says '{found}' instead of '{text}'"

    for old, new, text in [
        ("", "", "PostgreSQL answers"), ("/sfmedir?", "/postgres?", "pgvector"),
        ("/sfmedir?", "/other?", "does not exist"), ("passfile=", "passfile=/none", "passfile"),
        ("sfmedir@", "sfmedir:word@", "passfile"), (f":{server.port}", ":1", "refused"),
        ("sslrootcert=", "sslrootcert=/none", "sslrootcert"),
        (str(server.authority), str(certificate(lab.folder())[1]), "sslrootcert"),
    ]:
        assert_answer(server.settings.replace(old, new), text)
    server.sql("ALTER SYSTEM SET ssl = off")
    server.stop("fast")
    server.start()
    assert_answer(server.settings, "sslmode=disable")
    assert_answer(server.settings.replace("?", "?sslmode=disable&"), "PostgreSQL answers")


@pytest.mark.timeout(5 * 3600)
def test_the_recall_stays_high_with_many_pictures(lab, options):
    servers = {"one server": Server(lab, memory="4GB"), "two shards": Server(lab, 2, "2GB")}
    names = {server.url: name for name, server in servers.items()}
    lines = DevCluster(PROGRAMS, "").sfmedir(
        "bench", "vectors", "--pictures", options.pictures, program="sfmedir-lab",
        *(f"--database={url}" for url in names), seconds=4 * 3600)
    for (name, server), line in zip(servers.items(), lines):
        size = sum(int(one.sql("SELECT pg_database_size('sfmedir')"))
                   for one in [server, *server.shards])
        print(f"  {name}: filled in {line['fill_seconds']:.0f} s, indexed in "
              f"{line['index_seconds']:.0f} s, {size / options.pictures:.0f} bytes a picture; "
              "the client has {:.0f} MiB after a tenth, {:.0f} MiB after all".format(
                  *line["memory_mib"]))
    for line in lines[len(servers):]:
        print(f"  {names.get(line['engine'], 'exact scan'):11} {line['filter']:6} "
              f"recall {line['recall']:.3f} {line['ms']:6.0f} ms")
    assert all(line.get("recall", 1) >= 0.97 for line in lines), "the goal is 0.97"
    alone, sharded = ([line["ms"] for line in lines if line.get("engine") == url] for url in names)
    assert all(two <= 1.5 * one for one, two in zip(alone, sharded)), "the goal is 1.5"


def test_attributes_are_filtered_and_counted(lab):
    sites = Sites(lab, mu=Server(lab, 0).settings)
    wanted = scan(InstitutionName="North", ReferringPhysicianName="Weber^Ute")
    sites.upload([wanted, scan(InstitutionName="South", ReferringPhysicianName="WEBER^UTE")])
    filters = ["--institution", "north", "--referring-physician", "ute weber"]
    [series] = sites.lines("series", "ls", *filters)
    assert series["series_uid"] == wanted.SeriesInstanceUID
    counts = {one["value"].lower(): one["cases"] for one in sites.api("GET", "cases")["counts"]}
    assert (counts["north"], counts["weber^ute"]) == (1, 2)
