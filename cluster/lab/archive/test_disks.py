"""The disk of each daemon fills up in turn."""

import contextlib
from pathlib import Path

import pytest

from cluster.lab.dicom.objects import decoded, tiny_series
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import HOST, PROGRAMS, noise_png, run, wait_for

NODES = ["kce-1", "mo-1", "mu-1", "web-1", "gateway-1", "scs-1", "witness-1", "mcs-1", "mcs-2"]


def move_to_own_disk(lab, folder):
    copy = folder.rename(lab.root / folder.name)
    folder.mkdir()
    if run("mount", "-t", "tmpfs", "-o", "size=8g", "none", folder, check=False).returncode:
        pytest.skip("needs root and mounts")
    lab.callback(run, "umount", "--lazy", folder)
    run("cp", "-a", f"{copy}/.", folder)


@contextlib.contextmanager
def full(folder):
    run("mount", "-o", "remount,size=100m", folder)
    run("dd", "if=/dev/zero", f"of={folder}/full", "bs=1M", "count=100", check=False)
    yield
    (folder / "full").unlink()
    run("mount", "-o", "remount,size=8g", folder)


class Work:
    """Uses each interface, and remembers what was acknowledged."""

    def __init__(self, lab, sites):
        self._lab, self._sites = lab, sites
        self.files, self.instances, self.lists = {}, set(), []

    def attempt(self, name):
        """Returns the interfaces that have failed."""
        sites, folder = self._sites, self._lab.folder()
        code, lines, _ = sites.run("upload", *[noise_png(folder / f"{n}.png") for n in range(8)])
        self.files |= {line["file_id"]: Path(line["path"]).read_bytes()
                       for line in lines if line.get("status") == "stored"}
        series = tiny_series(1)
        codes = {
            "upload": code, "ls": sites.run("ls")[0],
            "list": sites.run("lists", name, "--add", min(self.files))[0],
            "login": sites.run("login", "--browser")[0],
            "collection": sites.run("admin", "collection", "add", name)[0],
            "C-STORE": run("storescu", "-aec", "SFMEDIR", HOST, 11112, *sites.write(series),
                           check=False).returncode,
        }
        if not codes["C-STORE"]:
            self.instances.add(series[0].SOPInstanceUID)
        if not codes["list"]:
            self.lists.append(name)
        return [interface for interface, code in codes.items() if code]

    def is_stored(self):
        folder = self._lab.folder() / "export"
        self._sites.cluster.command("export", folder, "--all")
        files = {path.read_bytes() for path in folder.rglob("*") if path.is_file()}
        instances = {decoded(file).SOPInstanceUID for file in files if file[128:132] == b"DICM"}
        lists = (folder / "lists.csv").read_text()
        return (files >= set(self.files.values()) and instances >= self.instances
                and all(name in lists for name in self.lists))


@pytest.mark.timeout(3600)
def test_each_daemon_survives_a_full_disk_without_loss(lab):
    sites = Sites(lab, "--masters", 2, "--slaves", 5, "--pacs")
    cluster = sites.cluster
    cluster.dev("down")
    for node in NODES:
        move_to_own_disk(lab, cluster.folder / "state" / node)
    cluster.up()
    work = Work(lab, sites)
    assert work.attempt("first") == []
    for node in NODES:
        is_voter = node.startswith(("mcs", "witness"))
        with full(cluster.folder / "state" / node):
            failed = work.attempt(f"full-{node}")
            status = wait_for(
                f"the status of {node}", until=lambda done: done.returncode, pause=1,
                look=lambda: run(PROGRAMS / "sfmedir", "status", "--config", cluster.config,
                                 check=False))
            assert node in status.stdout + status.stderr
            if is_voter:
                assert failed == [], "the other voters must take over"
                # A voter exits, and its service manager starts it again and again.
                cluster.dev("up", "--restart", node, "--wait", 5, check=False)
        if is_voter:
            cluster.dev("up", "--restart", node)
        cluster.command("status", "--wait", 120)
        assert work.attempt(f"after-{node}") == []
        print(f"  {node} is full; failed: {', '.join(failed) or 'nothing'}")
    wait_for("all acknowledged files and lists", work.is_stored, pause=2)


@pytest.mark.parametrize("requires_audit", [False, True])
def test_the_status_says_what_works_with_full_disks_at_owner_and_user(lab, requires_audit):
    setting = f"audit_required = {str(requires_audit).lower()}\n"
    sites = Sites(lab, mo=setting, mu=setting)
    cluster = sites.cluster
    cluster.dev("down")
    folders = [cluster.folder / "state" / node for node in ("mo-1", "mu-1")]
    for folder in folders:
        move_to_own_disk(lab, folder)
    cluster.up()
    assert sites.api("GET", "/health")["store_doubt"] == ""

    def upload():
        return sites.run("upload", noise_png(lab.folder() / "scan.png"))[0]

    with full(folders[0]), full(folders[1]):
        # The last page of an audit journal still has room for some entries.
        wait_for("the answer of ls", lambda: bool(sites.run("ls")[0]) == requires_audit)
        wait_for("the answer of upload", lambda: bool(upload()) == requires_audit)
        code, lines, _ = sites.run("status")
        assert code == 1
        assert [lines[-1]["can_store"], lines[-1]["can_find"]] == [not requires_audit] * 2
        if not requires_audit:
            health = wait_for("the page's warnings", lambda: sites.api("GET", "/health"), pause=1,
                              until=lambda health: health["store_doubt"] and health["find_doubt"])
            assert "is full" in health["store_doubt"] and not health["store_problem"]
            assert "is full" in health["find_doubt"] and not health["find_problem"]


def test_the_restart_of_a_slave_with_an_empty_disk_fails_and_names_the_command(lab):
    cluster = lab.cluster("--masters", 1, "--slaves", 3, "--no-web")
    cluster.command("upload", noise_png(lab.folder() / "scan.png"))
    cluster.dev("down", "--kill", "scs-3")
    folder = cluster.folder / "state/scs-3/segments"
    folder.rename(lab.root / "old-disk")
    folder.mkdir()
    cluster.dev("up", "--restart", "scs-3", refusal="run 'sfmedir admin node add scs-3'")
    cluster.command("admin", "node", "add", "scs-3")
    cluster.dev("up", "--restart", "scs-3")
