"""A label of a series is stored once (docs/formats/rows.md)."""

import collections
import contextlib
import re
import sqlite3

import httpx
import pytest

from cluster.lab.dicom.objects import tiny_series
from cluster.lab.harness import timed, wait_for


def _added_rows(sites, *words):
    """The number and the bytes of the rows of labels that a command gives the masters."""
    path = sites.cluster.folder / "state/mcs-1/state.sqlite"

    def labels():
        with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as state:
            return set(state.execute("SELECT body FROM rows WHERE kind = 5"))

    [leader] = [line for line in sites.run("status")[1] if line.get("leads")]
    wait_for("the master's earlier changes", lambda: _applied(path) >= leader["commit_index"])
    before = labels()
    sites.cluster.command(*words)
    added = wait_for("the new rows", lambda: labels() - before)
    return len(added), sum(len(body) for body, in added)


def _applied(path):
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as state:
        return state.execute("SELECT value FROM meta WHERE key = 'applied_index'").fetchone()[0]


@pytest.mark.parametrize("uploads", [1, 12], ids=["together", "one by one"])
def test_a_series_is_the_same_however_it_arrives(sites, uploads):
    north = sites.north
    *slices, late = tiny_series(13)
    ids = [file for first in range(uploads) for file in sites.upload(slices[first::uploads])]
    [row] = sites.lines("series", "ls", "--patient", late.PatientID)
    series = row["series_id"]

    rows, size = _added_rows(sites, "label", series, "diagnosis=glioma")
    print(f"  the label of {row['files']} files adds {rows} row with {size} bytes")
    assert rows == 1 and 0 < size <= 1024

    code, lines, _ = sites.run("admin", "collection", "move", "research", ids[0])
    assert code == 65 and "11 other files" in lines[0]["error"]
    sites.cluster.command("admin", "collection", "move", "research", series)
    [last] = sites.upload([late])
    sites.cluster.command("rm", *ids)
    for config in (None, north):
        [row] = sites.lines("series", "ls", series, config=config)
        assert (row["files"], row["file_id"], row["labels"]["diagnosis"]) == (1, last, "glioma")
    sites.cluster.command("rm", "--undo", series)
    assert sites.cluster.command("rm", series)[-1]["removed"] == 13


def test_the_length_of_a_row_does_not_reveal_the_diagnosis(sites):
    def growth(label):
        [scan] = tiny_series(1)
        sites.share([scan])
        return _added_rows(sites, "label", scan.SeriesInstanceUID, label)[1]

    words = ["C71", "meningioma", "no sign of a tumour or of a bleeding"]
    sizes = [growth(f"diagnosis={word}") for word in words]
    print(f"  diagnoses of {[len(word) for word in words]} letters add {sizes} bytes to the state")
    assert len(set(sizes)) == 1
    assert growth("report=" + "long " * 400) > sizes[0], "the measurement sees no lengths"


def _calls(address):
    """The calls that the master has answered, by method."""
    page = httpx.get(f"http://{address}/metrics", trust_env=False, timeout=60).text
    calls = collections.Counter()
    for method, count in re.findall(r'rpc_calls_total\{.*MasterCloud/(\w+).*\} (\d+)', page):
        calls[method] += int(count)
    return calls


@pytest.mark.timeout(3600)
def test_10000_rows_of_a_table_take_at_most_100_calls(sites, master_metrics):
    ids = sites.upload([one for _ in range(100) for one in tiny_series(100)], "--label", "set=rows")
    findings = {file: f"finding-{number}" for number, file in enumerate(ids)}
    rows = "".join(f"{file},{finding}\n" for file, finding in findings.items())
    [table] = sites.write({"findings.csv": f"id,finding\n{rows}".encode()})

    before = _calls(master_metrics)
    seconds, _ = timed(sites.cluster.command, "label", "--import", table)
    calls = _calls(master_metrics) - before
    print(f"  {len(findings)} rows in {seconds:.1f} s; all daemons together made {calls.total()}"
          f" calls to the master meanwhile: {dict(calls)}")
    assert calls["Commit"] and calls.total() <= 100
    files = sites.lines("file", "ls", "--files", "--label", "set=rows")
    assert {file["file_id"]: file["labels"]["finding"] for file in files} == findings
    # Later tests export and list the whole site.
    sites.cluster.command("rm", *{file["series_id"] for file in files})
