"""The jobs of the gateway, with the clients of DCMTK."""

from collections.abc import Sequence

from cluster.lab.bench.doors.sides import STATION
from cluster.lab.bench.sweep.inputs import COPIED, ENDS, SERIES, Input
from cluster.lab.bench.sweep.site import Job, Site
from cluster.lab.dicom.sites import Archive
from cluster.lab.harness import HOST, Failure, kill, run, wait_for
from cluster.lab.harness.orthanc import NO_DELAY


def _ask(site: Site, program: str, level: str, keys: Sequence[str], *options: object) -> None:
    """DCMTK's clients exit with 0 after some failures, so this reads the last status."""
    words = [word for key in (f"QueryRetrieveLevel={level}", *keys) for word in ("--key", key)]
    address = ["-aet", STATION, "-aec", site.doors.title, HOST, site.doors.dicom_port]
    model = "--patient" if level == "PATIENT" else "--study"
    done = run(f"/usr/bin/{program}", "-v", model, *address, *words, *options, environment=NO_DELAY)
    responses = [line for line in done.stderr.splitlines() if "Response (" in line]
    if not responses or "Success" not in responses[-1]:
        raise Failure(f"{program} has ended with {responses[-1:]}")


def _study(one: Input) -> str:
    return f"StudyInstanceUID={one.head.StudyInstanceUID}"


def _find(level: str, *keys: str) -> Job:
    return Job(f"C-FIND {level}, all", lambda site, _: _ask(site, "findscu", level, keys))


def _find_images(site: Site, one: Input) -> None:
    series = f"SeriesInstanceUID={one.head.SeriesInstanceUID}"
    _ask(site, "findscu", "IMAGE", [_study(one), series, "SOPInstanceUID", "InstanceNumber"])


def _send(site: Site, one: Input, title: str) -> None:
    """Lasts until the gateway has passed on the series, and has answered its query."""
    files = site.copy(one).files
    address = ["-aet", STATION, "-aec", title, HOST, site.doors.dicom_port]
    run("/usr/bin/storescu", *address, *files, environment=NO_DELAY)

    def waiting() -> int:
        status = site.gateway.status()
        return int(status["waiting"] + status["waiting_queries"])

    wait_for("an empty spool", waiting, until=lambda count: count == 0)


def _commit(site: Site, one: Input) -> None:
    # The report needs a PACS of pynetdicom in place of the station.
    kill(site.station)
    pacs = Archive(site.lab, site.gateway)
    site.start_watch()
    if reason := pacs.commitment(one.head):
        raise Failure(f"the commitment has failed with {reason:#x}")


JOBS = [
    Job("C-ECHO", lambda site, _: site.doors.dcmtk("echoscu")),
    _find("PATIENT", "PatientID", "PatientName", "NumberOfPatientRelatedStudies"),
    _find("STUDY", "StudyInstanceUID", "PatientName", "ModalitiesInStudy", "StudyDescription"),
    Job("C-FIND IMAGE", _find_images, ENDS, reads=True),
    Job(
        "C-GET",
        lambda site, one: _ask(site, "getscu", "STUDY", [_study(one)], "--ignore"),
        SERIES,
        reads=True,
    ),
    Job(
        "C-MOVE",
        lambda site, one: _ask(site, "movescu", "STUDY", [_study(one)], "--move", STATION),
        SERIES,
        reads=True,
    ),
    Job("C-STORE", lambda site, one: _send(site, one, site.doors.title), COPIED, stores=True),
    Job("C-STORE to SIMILAR", lambda site, one: _send(site, one, "SIMILAR"), COPIED, stores=True),
]
LAST = [Job("storage commitment", _commit, ["ct"])]
