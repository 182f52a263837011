"""Series of the first release get their searchable attributes, and no answer hides a gap."""

import pytest

from cluster.lab.dicom.objects import scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http
from cluster.lab.harness import PROGRAMS, DevCluster, run, wait_for


class OldSites(Sites):
    def __init__(self, lab, cluster):
        self._lab = lab
        self.cluster = cluster
        self.run = cluster.attempt


@pytest.mark.timeout(3600)
def test_stored_series_become_searchable_by_their_institution(lab, first_release):
    options = ("--slaves", 3, "--masters", 1)
    with DevCluster(first_release, lab.folder() / "cluster", *options) as cluster:
        sites = OldSites(lab, cluster)
        wanted = scan(InstitutionName="North", ReferringPhysicianName="Weber^Ute")
        sites.upload([wanted, scan(InstitutionName="South")])
        by_name = ("ls", "--referring-physician", "weber")
        by_place = ("ls", "--institution", "north")

        cluster.dev("down")
        cluster.programs = PROGRAMS
        cluster.up()
        cluster.wait_until_working()
        assert cluster.command(*by_name)[-1]["series"] == 1
        assert cluster.command(*by_place)[-1]["uncompared_series"] == 2
        plain = run(PROGRAMS / "sfmedir", *by_place, "--config", cluster.config)
        assert "2 series could not be compared" in plain.stderr
        assert max(line.get("series_to_derive", 0) for line in cluster.command("status")) == 2
        cluster.command("export", lab.folder() / "out", *by_place[1:], refusal="not be compared")
        with pytest.warns(UserWarning, match="2 cases could not be compared"):
            sites.python.cases(institution="north")
        refusal = cluster.session().post("downloads", params={"institution": "north"})
        assert refusal.status_code == 400 and "not be compared" in refusal.text
        with http(*sites.home) as client:
            [study] = client.get("studies", params={"InstitutionName": "North"}).json()
        assert study["0020000D"]["Value"] == [wanted.StudyInstanceUID]

        cluster.command("admin", "upgrade")
        wait_for("the job", lambda: "uncompared_series" not in cluster.command(*by_place)[-1])
        [series] = sites.lines("series", *by_place)
        assert (series["series_uid"], series["institution"]) == (wanted.SeriesInstanceUID, "North")
        assert not any(line.get("series_to_derive") for line in cluster.command("status"))
