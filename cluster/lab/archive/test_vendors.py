"""Whole exports of scanners are the same through every interface, and at both sites.

--vendors names a folder with exports of MR or CT scanners, for example the folders `In` of the
public repositories dcm_qa_decubitus, dcm_qa_fmap, dcm_qa_nih and dcm_qa_philips_dwi of neurolabusc.
The last one has two versions of a presentation state. The later arrival replaces the other, and
the tests accept either. A DICOM association carries no file header, so the tests of the gateway
compare data sets.
"""

import hashlib

import pytest

from cluster.lab.archive import interfaces
from cluster.lab.dicom.objects import decoded, depth_of, encoded, exported_files, patient
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import timed

pytestmark = pytest.mark.timeout(2 * 3600)
RULES = "".join(
    f'[[rules]]\nmodality = "{modality}"\ncollection = "research"\nallow_faces = true\n'
    for modality in ("CT", "MR"))


class Export:
    def __init__(self, folder):
        self.folder = folder
        self.files = exported_files(folder)
        self.instances = {one.SOPInstanceUID: one for one in map(decoded, self.files)}

    def assert_originals(self, files, compared=bytes):
        """Each instance must occur once, and equal a version that the export has."""
        assert sorted(decoded(file).SOPInstanceUID for file in files) == sorted(self.instances)
        assert not set(_digests(map(compared, files))) - set(_digests(map(compared, self.files)))


class Filled:
    """A cluster that has got the export through one interface, and shares it with a second site."""

    def __init__(self, lab, export, way_in):
        self.sites = Sites(lab, mo=RULES)
        north = self.sites.north
        seconds, _ = timed(way_in, lab, self.sites, export)
        self.home = interfaces.Reader(lab, self.sites, None, self.sites.home)
        self.away = interfaces.Reader(lab, self.sites, north, self.sites.away)
        self.files = self.sites.lines("file", "ls", "--files")
        self.uids = {file["file_id"]: file["dicom"]["instance_uid"] for file in self.files}
        self._export = export
        print(f"  {way_in.__name__}: {len(self.files)} files in {len(self.home.series)} series"
              f" stored in {seconds:.0f} s; {len(self.away.series)} series are shared")
        assert sorted(self.uids.values()) == sorted(export.instances)

    def answers(self, reader):
        """For each series its pictures in order, its middle, and the series that this finds."""
        found = {}
        for series in reader.series:
            about = self.sites.api("GET", f"cases/{series['series_id']}", reader.login)
            order = [one for file in about["files"] if "PixelData" in (one := self.at(file["id"]))]
            if not order:
                continue
            middle = self.at(series["file_id"])
            # The query loses its UIDs, so that only its pixels count.
            query = decoded(encoded(middle))
            query.update(patient())
            search = self.sites.api("POST", "search?k=1", reader.login, content=encoded(query))
            first = self.at(search["searches"][0]["results"][0]["file_id"])
            found[middle.SeriesInstanceUID] = {
                "order": [one.SOPInstanceUID for one in order], "middle": middle.SOPInstanceUID,
                "finds": first.SeriesInstanceUID}
        return found

    def at(self, file):
        return self._export.instances[self.uids[file]]


@pytest.fixture(scope="module")
def export(options):
    return Export(
        options.vendors or pytest.skip("needs real series: set ARGUMENTS=--vendors=FOLDER"))


@pytest.fixture(scope="module")
def first(export, shared_lab):
    """The cluster with which the others are compared."""
    return Filled(shared_lab, export, interfaces.by_command)


@pytest.fixture(scope="module")
def answers(first):
    return first.answers(first.home)


def _digests(files):
    return sorted(hashlib.sha256(file).hexdigest() for file in files)


def _data_set(file):
    """The bytes after the file's header, whose length follows the preamble."""
    return file[144 + int.from_bytes(file[140:144], "little"):]


def test_the_middle_slice_of_a_vendor_is_in_the_middle_third(export, answers):
    places = []
    for series, answer in answers.items():
        assert answer["finds"] == series
        slices = [export.instances[instance] for instance in answer["order"]]
        depths = sorted({depth_of(one) for one in slices if "ImagePositionPatient" in one})
        if len(depths) > 2:
            middle = depth_of(export.instances[answer["middle"]])
            places.append((depths.index(middle) + 0.5) / len(depths))
    print(f"  {len(answers)} series find themselves; {len(places)} have files at over two places,"
          f" with the middle at {min(places):.2f} to {max(places):.2f}")
    assert 1 / 3 <= min(places) and max(places) <= 2 / 3


def test_the_other_site_gives_the_same_answers_about_vendors(first, answers):
    staying = {file["dicom"]["series_uid"] for file in first.files
               if "stays_at_site" in file and "no_case" not in file}
    shared = {series: answer for series, answer in answers.items() if series not in staying}
    print(f"  {len(shared)} of {len(answers)} series can be pseudonymised")
    assert shared and first.answers(first.away) == shared


@pytest.mark.parametrize("way", interfaces.Reader.WAYS)
def test_vendors_leave_unchanged_at_home_and_with_their_pixels_elsewhere(export, first, way):
    export.assert_originals(getattr(first.home, way)())
    files = getattr(first.away, way)()
    listed = first.sites.lines("file", "ls", "--files", "--all", config=first.away.config)
    assert files and _digests(files) == sorted(file["file_sha256"] for file in listed)
    originals = {file["file_sha256"]: first.at(file["file_id"]) for file in listed}
    for file in files:
        there, original = decoded(file), originals[hashlib.sha256(file).hexdigest()]
        assert there.PixelData == original.PixelData and there.PatientID != original.PatientID
    print(f"  {len(export.instances)} instances in {len(export.files)} files are identical at home;"
          f" the other site gets {len(files)} with equal pixels")


def _values(data):
    """All attributes except group lengths, which Orthanc changes also inside sequences."""
    return [(one.tag, len(one.value) if one.VR == "SQ" else one.value)
            for one in data.iterall() if one.tag.element]


def test_vendors_reach_a_pacs(lab, export, first):
    summary, files = interfaces.send_to_pacs(lab, first.sites)
    received = {one.SOPInstanceUID: one for one in map(decoded, files)}
    assert received.keys() == export.instances.keys()
    for original in map(decoded, first.home.get()):
        instance = original.SOPInstanceUID
        assert _values(received[instance]) == _values(original), instance
    print(f"  Orthanc has {len(files)} files with equal values; the gateway has read back"
          f" {summary['same_bytes']} with equal bytes, {summary['same_values']} with equal values")


@pytest.mark.parametrize(
    "way_in", [interfaces.by_zip, interfaces.by_python, interfaces.by_stow, interfaces.by_gateway])
def test_vendors_are_the_same_through_each_way_in(lab, export, first, answers, way_in):
    other = Filled(lab, export, way_in)
    compared = _data_set if way_in is interfaces.by_gateway else bytes
    export.assert_originals(other.home.get(), compared)
    assert other.answers(other.home) == answers
    assert other.answers(other.away) == first.answers(first.away)
