"""The migration of whole archives: completeness, proof, cost and speed. --studies is its size."""

import concurrent.futures
import json
import shutil
import time

import pytest

from cluster.lab.harness import PROGRAMS, Lab, kill, run, timed, wait_for
from cluster.lab.mirror.archives import Dcmqrscp, Orthanc, Site, real_studies, studies

pytestmark = pytest.mark.timeout(3 * 3600)


@pytest.fixture(scope="module")
def orthanc(shared_lab, options):
    return Orthanc.kept(shared_lab, list(studies(options.studies, seed=1)))


def make_unreadable(lab, archive):
    """Hides the files of three objects until the test ends, and returns their UIDs."""
    files = [archive.files[len(archive.files) * part // 4] for part in (1, 2, 3)]
    for path in map(archive.path, files):
        lab.callback(path.rename(path.with_suffix(".away")).rename, path)
    return {file.instance for file in files}


def verify(proof, *words):
    """Verifies a proof without a configuration, and returns the exit code."""
    command = (PROGRAMS / "sfmedir", "admin", "pacs", "proof", "--verify", proof, *words)
    return run(*command, check=False, environment={"SFMEDIR_CONFIG": "/nonexistent"}).returncode


def check_verification(lab, site, proof):
    authority = site.gateway.folder / "identity/authority.pem"
    assert verify(proof, "--authority", authority) == 1
    assert verify(proof, "--authority", json.loads(proof.read_text())["authority_sha256"]) == 1
    assert verify(proof, "--authority", "0" * 64) == 65
    assert verify(proof) == 64
    assert site.pacs("proof", "--verify", proof)[1][0]["type"] == "verified"
    run(
        *"openssl pkeyutl -verify -rawin -digest sha256 -certin".split(),
        *("-inkey", f"{proof}.pem", "-sigfile", f"{proof}.sig", "-in", proof),
    )
    for suffix, old, new in [
        (".json", '"complete":false', '"complete":true'),
        (".json", "not_sent", "not_sant"),
        (".html", "Not complete", "Complete"),
    ]:
        copy = shutil.copytree(proof.parent, lab.folder() / "copy") / proof.name
        changed = copy.with_suffix(suffix)
        assert old in changed.read_text()
        changed.write_text(changed.read_text().replace(old, new, 1))
        assert verify(copy, "--authority", authority) == 65


def test_all_studies_arrive_across_two_kills_and_the_proof_names_the_rest(lab, orthanc, options):
    site = Site(lab, "--no-web")
    few = min(500, options.studies // 10)
    archives = [orthanc, Dcmqrscp(lab, "DCMTK", list(studies(few, seed=2)), site.gateway)]
    unreadable = [make_unreadable(lab, archive) for archive in archives]
    objects = sum(len(archive.files) for archive in archives)
    site.start(*archives)
    for _ in range(2):
        wait_for(
            "a quarter of the objects",
            lambda: site.gateway.status()["received"] >= objects // 4,
            seconds=3600,
            pause=0.5 + options.studies / 2000,
        )
        assert site.mirrors()[0]["state"] == "copying"
        site.start(*archives)
    mirrors = site.wait_for_round(1, pause=3)
    assert [one["studies"] for one in mirrors] == [options.studies, few]
    assert [(one["state"], one["missing_objects"]) for one in mirrors] == [("incomplete", 3)] * 2
    assert site.files() == objects - 6
    # The conclusions of the killed gateways come back with the next attempt.
    for archive, uids, count in zip(archives, unreadable, (options.studies, few), strict=True):
        proof = lab.folder() / "proof.json"
        seconds, (code, [statement]) = timed(
            site.pacs, "proof", "--from", archive.title, "--out", proof
        )
        assert code == 1 and not statement["gaps"] and not statement["interruption"]
        differences = statement["differences"]
        assert sorted(uid for one in differences for uid in one["instance_uids"]) == sorted(uids)
        assert {one["cause"] for one in differences} == {"not_sent"}
        assert statement["listed"]["studies"] == count
        assert statement["listed"]["objects"] == len(archive.files)
        assert statement["readable"]["objects"] == len(archive.files) - 3
        assert statement["compared_objects"] == len(archive.files) - 3
        print(f"{archive.title}: {statement['listed']}; the proof took {seconds:.0f} s")
    shutil.copy(proof.with_suffix(".html"), options.out / "proof.html")
    assert not site.gateway.files_with(b"2.25.", b"^Kim")
    kill(site.gateway.process)
    site.cluster.dev("down")
    check_verification(lab, site, proof)


def rounds(lab, archive_for):
    """Returns the seconds of the first round, and the PACS's processor seconds for two rounds."""
    with Lab(lab.root) as own:
        site = Site(own, "--no-web")
        archive = archive_for(own, site)
        before = archive.processor_seconds()
        site.start(archive, seconds=3)
        began = time.monotonic()
        # Each question starts a command, which takes processor time from the copy.
        [mirror] = site.wait_for_round(1, pause=1 + len(archive.files) / 2500)
        seconds = time.monotonic() - began
        first = archive.processor_seconds()
        used = site.processor_seconds()
        parts = ", ".join(f"{name} {spent:.1f}" for name, spent in sorted(used.items()))
        print(f"the mirror copies {mirror['studies']} studies in {seconds:.1f} s")
        print(f"  processor seconds: PACS {first - before:.1f}, {sum(used.values()):.1f} ({parts})")
        assert mirror["state"] == "complete" and site.files() == len(archive.files)
        assert site.gateway.status()["received"] == len(archive.files)
        # A start begins a round that searches the whole PACS, as each seventh round does.
        site.start(archive, seconds=3)
        site.wait_for_round(2)
        searched = archive.processor_seconds()
        site.wait_for_round(3, pause=2)
        assert site.gateway.status()["received"] == 0
        usual = archive.processor_seconds() - searched
        print(f"  unchanged rounds: PACS {usual:.2f}, and {searched - first:.2f} with a search")
        return seconds, first - before, usual


def fetch_with_orthanc(lab, source):
    """Returns the seconds in which Orthanc fetches all studies, if it is told their UIDs."""
    target = Orthanc(lab, "NEW")
    target.know(source.title, source.port)
    source.know(target.title, target.port)
    uids = sorted({file.study for file in source.files})

    def fetch(some):
        body = {"Level": "Study", "Resources": [{"StudyInstanceUID": uid} for uid in some]}
        target.http.post(f"/modalities/{source.title}/move", json=body).raise_for_status()

    before = source.processor_seconds()
    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(fetch, [uids[lane::4] for lane in range(4)]))
    seconds = time.monotonic() - began
    spent = source.processor_seconds() - before
    print(f"Orthanc copies {len(uids)} studies in {seconds:.1f} s")
    print(f"  processor seconds: PACS {spent:.1f}, {target.processor_seconds():.1f}")
    assert target.http.get("/statistics").json()["CountInstances"] == len(source.files)
    return seconds


def check_figures(*figures):
    """Prints each (text, ratio, goal), and fails if a ratio is above its goal."""
    for text, ratio, goal in figures:
        print(f"{text}: {ratio:.3f}; the goal is at most {goal}")
    assert [text for text, ratio, goal in figures if ratio > goal] == []


def beside_orthanc(lab, source):
    """Returns the seconds of the first copy, and the figures of its cost and its speed."""
    seconds, first, second = rounds(lab, lambda *_: source)
    rival = fetch_with_orthanc(lab, source)
    return seconds, [
        (f"unchanged round {second:.2f} s, first round {first:.2f} s", second / first, 1 / 20),
        (f"the mirror {seconds:.1f} s, Orthanc {rival:.1f} s", seconds / rival, 1),
    ]


def test_the_cost_of_a_round_and_the_speed_of_the_first_copy(lab, orthanc, options):
    tenth = list(studies(options.studies // 10, seed=3))
    small = Orthanc.kept(lab, tenth)
    short, _, _ = rounds(lab, lambda *_: small)
    fetch_with_orthanc(lab, small)
    seconds, figures = beside_orthanc(lab, orthanc)
    growth = (f"all studies {seconds:.1f} s, a tenth {short:.1f} s", seconds / short, 12)
    check_figures(*figures, growth)


def test_the_same_with_real_slices(lab, options):
    series = options.series or pytest.skip("needs a real CT: set SERIES")
    source = Orthanc.limited(lab, list(real_studies(series, count=120, size=20)))
    check_figures(*beside_orthanc(lab, source)[1])


def test_the_cost_of_a_round_without_counts(lab, options):
    files = list(studies(min(500, options.studies // 10), seed=4))
    _, first, second = rounds(lab, lambda own, site: Dcmqrscp(own, "PACS", files, site.gateway))
    assert second < first
