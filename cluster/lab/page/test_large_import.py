"""Measures imports of 10,000 and 100,000 rows, each of which names a stored study or file."""

import pytest
from playwright.sync_api import expect

from cluster.lab.dicom.objects import encoded, picture, scan
from cluster.lab.harness import timed
from cluster.lab.page.hospital import drop, press

SMALL, LARGE = 10_000, 100_000
GOAL = 12
SECONDS = 3600
STUDY, FILE = "987654321", "876543219"
# The title of the key column, the key of a row, and the number of files in a study.
KEYS = {"studies": ("Accession", "A1{:08d}", 1), "files": ("Instance UID", "2.25.31{:08d}", 200)}


def store(hospital, slices):
    made = scan(
        picture(16),
        PatientID=STUDY,
        AccessionNumber=f"A{STUDY}",
        StudyInstanceUID=f"2.25.1{STUDY}",
        SeriesInstanceUID=f"2.25.2{STUDY}",
        SOPInstanceUID=f"2.25.3{FILE}",
    )
    template = encoded(made)
    for number in range(LARGE):
        path = hospital.folder / f"all/{number // 1000}/{number}.dcm"
        path.parent.mkdir(parents=True, exist_ok=True)
        of_study = template.replace(STUDY.encode(), b"1%08d" % (number // slices))
        path.write_bytes(of_study.replace(FILE.encode(), b"1%08d" % number))
    hospital.cluster.command("upload", hospital.folder / "all", seconds=SECONDS)


def by_command(hospital, path, count):
    summary = hospital.cluster.command("label", "--import", path, seconds=SECONDS)[-1]
    assert summary["changed"] == count


def on_the_page(hospital, path, count):
    page = hospital.page()
    page.set_default_timeout(1000 * SECONDS)
    drop(page, path)
    press(page, f"Import {count:,} rows")
    expect(page.locator("#notice")).to_contain_text(f"Imported {count:,}", timeout=1000 * SECONDS)
    page.close()


@pytest.mark.timeout(3 * SECONDS)
@pytest.mark.parametrize("level", KEYS)
def test_100000_rows_are_imported(new_hospital, level):
    title, key, slices = KEYS[level]
    hospital = new_hospital("--masters", 1, "--slaves", 3)
    store(hospital, slices)
    ratios = []
    for door in (by_command, on_the_page):
        seconds = []
        for count in (SMALL, LARGE):
            cohort = f"{door.__name__} {count}"
            rows = (f"{key.format(n)};{cohort};{n % 4};14.03.2026\n" for n in range(count))
            path = hospital.folder / "labels.csv"
            path.write_text(f"{title};Cohort;Grade;Diagnosis Date\n" + "".join(rows))
            seconds.append(timed(door, hospital, path, count)[0])
        ratios.append(seconds[1] / seconds[0])
        print(
            f"  {door.__name__}: {seconds[0]:.1f} s and {seconds[1]:.1f} s, {ratios[-1]:.1f} times"
        )
    assert max(ratios) <= GOAL
