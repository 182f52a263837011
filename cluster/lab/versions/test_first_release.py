"""A cluster of format 1 only reads until its upgrade, and loses nothing by it."""

import pytest

from cluster.lab.dicom.objects import changed, decoded, encoded, picture, scan, tiny_series
from cluster.lab.dicom.sites import Archive
from cluster.lab.harness import PROGRAMS, DevCluster, free_port, kill, run, wait_for
from cluster.lab.pacs.gateway import Gateway
from cluster.lab.versions.test_rolling_upgrade import install, state, status


@pytest.mark.timeout(2 * 3600)
def test_the_first_release_can_return_only_until_the_switch(lab, first_release):
    options = ("--slaves", 3, "--masters", 1, "--no-web", "--wait", 300)
    cluster = lab.enter_context(DevCluster(first_release, lab.folder(), *options))
    (path := lab.folder() / "one.dcm").write_bytes(encoded(scan()))
    file = cluster.command("upload", path)[0]["file_id"]
    DevCluster(PROGRAMS, cluster.folder).command("admin", "upgrade", refusal="an older version")

    for programs in (PROGRAMS, first_release, PROGRAMS):
        cluster.dev("down")
        cluster.programs = programs
        cluster.up()
        cluster.command("get", file, "-o", copy := lab.folder() / "copy")
        assert copy.read_bytes() == path.read_bytes()
    cluster.command("label", file, "grade=2", refusal="admin upgrade")
    wait_for("the upgrade", lambda: cluster.attempt("admin", "upgrade")[0] == 0)
    cluster.command("label", file, "grade=2")

    install(cluster, first_release, ["mcs-1"], refusal="the cluster is at level 3")
    reading = ("check", *sorted(cluster.folder.glob("state/scs-*")), "--key", cluster.sheet)
    DevCluster(first_release, cluster.folder).sfmedir(*reading, refusal="the archive has format 3")


@pytest.mark.timeout(2 * 3600)
def test_corrections_and_removals_of_the_release_stay_in_force(lab, first_release):
    options = ("--slaves", 3, "--masters", 1, "--wait", 300)
    cluster = lab.enter_context(DevCluster(first_release, lab.folder(), *options))

    def upload(*objects):
        folder = lab.folder()
        for number, one in enumerate(objects):
            (folder / f"{number}.dcm").write_bytes(encoded(one))
        return cluster.attempt("upload", folder)[1][-1]

    def recoded(one):
        return changed(one, RetrieveAETitle="PACS")

    def expect_in_force(number):
        assert upload(recoded(right))["already_stored"] == 1
        assert upload(recoded(wrong))["dropped_by_reason"] == {"InstanceReplaced": 1}
        unseen = changed(series[0], SOPInstanceUID=f"2.25.{number}")
        assert Archive(lab, gateway).send([series[0], unseen]) == [0, 0]
        assert gateway.drain(received=2)["dropped_by_reason"] == {"InstanceRemoved": 2}
        gateway.pacs_port = free_port()

    series = tiny_series(2)
    upload(wrong := scan(Laterality="L"), plain := scan(PatientWeight=7), *series)
    upload(right := changed(wrong, Laterality="R"))
    cluster.command("rm", series[0].StudyInstanceUID)
    cluster.dev("down")
    cluster.programs = PROGRAMS
    cluster.up()
    gateway = Gateway(cluster)
    assert Archive(lab, gateway).send([changed(plain, PatientWeight=70)]) == [0]
    wait_for("the owner's refusal", lambda: "admin upgrade" in str(gateway.status()))
    assert (gateway.status()["waiting"], gateway.status()["refused"]) == (1, 0)

    wait_for("the upgrade", lambda: cluster.attempt("admin", "upgrade")[0] == 0)
    assert gateway.drain()["stored"] == 1
    gateway.pacs_port = free_port()
    expect_in_force(1)
    wait_for("the tombstones", lambda: tombstones(cluster) == 4)
    (cluster.folder / "config/mcs.add.toml").write_text("undo_days = 0\n")
    client = cluster.config.read_text()
    cluster.dev("down")
    cluster.up(check=False)
    cluster.config.write_text(client)
    wait_for("the expiry", lambda: cluster.attempt("ls", "--removed")[1][-1].get("files", 0) == 0)
    expect_in_force(2)
    assert upload(plain)["dropped_by_reason"] == {"InstanceReplaced": 1}


@pytest.mark.timeout(2 * 3600)
def test_forms_of_the_release_wait_until_they_are_made_again(lab, first_release):
    options = ("--slaves", 3, "--masters", 1, "--wait", 300)
    cluster = lab.enter_context(DevCluster(first_release, lab.folder(), *options))

    def exported(*words):
        folder = lab.folder() / "export"
        cluster.attempt("export", folder, series, *words)
        return sorted(path.read_bytes() for path in folder.rglob("*.dcm"))

    def identities(files):
        names = "PatientID PatientName StudyDate StudyInstanceUID SOPInstanceUID".split()
        return sorted([str(one.get(name)) for name in names] for one in map(decoded, files))

    folder = lab.folder()
    slices = tiny_series(3, SeriesDescription="CHEST W/O CONTRAST", SeriesNumber=260301)
    for number, one in enumerate(slices):
        (folder / f"{number}.dcm").write_bytes(encoded(one))
    series = cluster.command("upload", folder)[0]["series_id"]
    before = exported("--pseudonymised")
    assert [decoded(file).SeriesDescription for file in before] == ["CHEST CONTRAST"] * 3
    cluster.dev("down")
    cluster.programs = PROGRAMS
    cluster.up()
    assert not exported("--pseudonymised")

    cluster.command("admin", "upgrade")
    after = wait_for("the new forms", lambda: exported("--pseudonymised"))
    assert identities(after) == identities(before)
    for one in map(decoded, after):
        assert (one.SeriesDescription, one.SeriesNumber) == ("CHEST W/O CONTRAST", None)
    assert exported() == sorted(map(encoded, slices))
    assert status(cluster)["healthy"]


def tombstones(cluster):
    """The number of rows of the type 3."""
    return sum("typed_keys" in line and "X'0300000003'" in line for line in state(cluster, "mcs-1"))


@pytest.mark.timeout(2 * 3600)
def test_the_spool_of_the_release_is_taken_over_and_stops_a_return(lab, first_release):
    options = ("--slaves", 3, "--masters", 1, "--wait", 300)
    cluster = lab.enter_context(DevCluster(first_release, lab.folder(), *options))
    gateway = Gateway(cluster)
    gateway.programs = first_release
    pacs = Archive(lab, gateway)
    her, other = scan(PatientName="Albers^Anna"), scan(PatientName="Albers^Bea")
    assert pacs.send([her, changed(her, PixelData=picture().tobytes()[::-1])]) == [0, 0]
    assert gateway.drain(received=2)["refused"] == 1
    cluster.dev("down", "--kill", "mo-1")
    assert pacs.send([other]) == [0]
    assert gateway.files_with(b"Albers")

    gateway.programs = PROGRAMS
    gateway.start(lab)
    assert not gateway.files_with(b"Albers")
    kill(gateway.process)
    refusal = run(first_release / "sfmedir-pacs", "--config", gateway.config, check=False)
    assert refusal.returncode == 74 and "the-spool-is-encrypted" in refusal.stderr

    gateway.start(lab)
    cluster.programs = PROGRAMS
    # The refused object keeps the cluster from being healthy.
    for node in ["kce-1", "mcs-1", "mu-1", "web-1"]:
        cluster.dev("down", "--kill", node)
        cluster.dev("up", "--restart", node)
    cluster.dev("up", "--restart", "mo-1")
    wait_for("the upgrade", lambda: cluster.attempt("admin", "upgrade")[0] == 0)
    assert gateway.drain()["stored"] == 1
    wait_for("sealed keys", lambda: not list(gateway.folder.rglob("*.bare")))
    cluster.command("rm", "--erase", "--patient", her.PatientID, "--receipt", lab.folder() / "r")
    assert gateway.status()["refused"] == 0
