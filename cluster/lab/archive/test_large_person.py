"""A person with thousands of series, and an owner that is killed while it merges one."""

import os
import re
import signal
import urllib.request

import pytest
from pydicom import uid

from cluster.lab.dicom.objects import encoded, picture, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import HOST, free_port, in_background, timed, wait_for

SERIES = int(os.environ.get("SFMEDIR_PERSON_SERIES", "5000"))
# A merge of more than 500 studies takes several commits.
STUDIES = min(SERIES, 2500)
ANNA = {"PatientID": "1001", "PatientName": "Albers^Anna", "PatientBirthDate": "19580714"}


def commits(address):
    """The number of commits that the master has answered."""
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=60) as answer:
        text = answer.read().decode()
    return sum(map(float, re.findall(r'calls_total\{[^}]*Commit"[^}]*\} (\S+)', text)))


@pytest.mark.timeout(7200)
def test_each_act_takes_all_series_of_a_person_and_a_killed_merge_is_completed(lab):
    address = f"{HOST}:{free_port()}"
    sites = Sites(lab, "--no-web", mcs=f'[metrics]\nlisten = "{address}"\n')

    def act(*words):
        seconds, lines = timed(sites.cluster.command, *words, seconds=3600)
        print(f"  {' '.join(map(str, words))[:40]}: {seconds:.1f} s", flush=True)
        return lines

    def listed():
        """Waits, because the index refuses a listing while it takes over so many changes."""

        def attempt():
            return [line for line in sites.run("ls", "--all")[1] if line["type"] == "series"]

        return wait_for("all series", attempt, until=lambda found: len(found) > SERIES, seconds=900)

    def people():
        return {line["patient_id"] for line in listed()}

    folder, one = lab.folder(), scan(picture(16), **ANNA)
    for number in range(SERIES):
        one.StudyInstanceUID = f"2.25.{number % STUDIES + 1}"
        one.SeriesInstanceUID, one.SOPInstanceUID = uid.generate_uid(), uid.generate_uid()
        (folder / f"{number}.dcm").write_bytes(encoded(one))
    large = act("upload", folder)[0]["patient_id"]
    [path] = sites.write([scan(PatientID="2002", PatientName="Zander^Anna")])
    small = act("upload", path)[0]["patient_id"]
    [shown] = act("patient", "show", large)[:1]
    assert len(shown["studies"]) == STUDIES

    merge = act("patient", "merge", small, large)[-1]
    assert people() == {small}
    act("undo", merge["command_id"], "--yes")
    assert people() == {small, large}

    before = commits(address)
    merging = in_background(sites.run, "patient", "merge", small, large, "--timeout", 20)
    wait_for("the first commit", lambda: commits(address) > before, pause=0.01)
    os.kill(sites.cluster.pid("mo-1"), signal.SIGKILL)
    assert merging.result()[0] != 0
    assert people() == {small, large}, "the kill has come too late"
    sites.cluster.dev("up", "--restart", "mo-1")
    assert len(act("patient", "show", large)[0]["studies"]) == STUDIES + 1
    wait_for("the rest of the merge", lambda: people() == {small}, seconds=1200, pause=5)

    split = act("patient", "split", *(study["study_id"] for study in shown["studies"][:500]))[-1]
    assert len(people()) == 2
    act("undo", split["command_id"], "--yes")
    act("admin", "study", "withhold", "--patient", "1001")
    listed()
    files = sites.lines("file", "ls", small, "--files")
    assert sum(file["withheld"] for file in files) == SERIES + 1
    assert act("export", lab.root / "all", "--all")[-1]["exported"] == SERIES + 1
    assert act("rm", "--erase", "--patient", "2002")[-1]["erased"] == SERIES + 1
