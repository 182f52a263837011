"""Wrong dates and long downtimes (docs/design/archive.md#11-time)."""

import shutil

from cluster.lab.dicom.objects import encoded, tiny_series
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import kill


def test_the_authority_is_renewed_although_the_kce_once_ran_in_2069(lab, set_date):
    sites = Sites(lab, "--no-web")
    cluster = sites.cluster
    slices = tiny_series(1)
    ids = sites.upload(slices)
    cluster.dev("down")
    set_date(43)
    kill(lab.daemon("sfmedir-kce", cluster.folder / "config/kce-1.toml"))
    for years in (0, 8.5, 9.5, 10.1):
        set_date(years)
        cluster.up()
        cluster.command("status", "--wait", 60)
        assert sites.get(ids[0]) == encoded(slices[0])
        cluster.dev("down")


def test_a_removal_can_be_undone_thirty_years_later_and_after_the_date_returns(lab, set_date):
    sites = Sites(lab, "--no-web")
    cluster = sites.cluster
    slices = tiny_series(2)
    ids = sites.upload(slices)
    for years in (30, 0):
        command = cluster.command("rm", ids[0])[-1]["command_id"]
        cluster.dev("down")
        set_date(years)
        # This slave needs a new token.
        shutil.rmtree(cluster.folder / "state/scs-1/identity")
        cluster.up()
        cluster.command("status", "--wait", 60)
        assert sites.get(ids[0]) is None
        cluster.command("undo", command, "--yes")
        assert sites.get(ids[0]) == encoded(slices[0])
        sites.upload(tiny_series(1))
