"""A cluster whose gateway takes HL7, and its comparison with the model."""

import collections
from typing import Any

from cluster.lab.dicom.objects import picture, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import HOST, Failure, Lab, free_port, is_empty, wait_for
from cluster.lab.hl7.day import Day
from cluster.lab.hl7.messages import MIDNIGHT, Study
from cluster.lab.hl7.model import Facts, Model

SHOWN_DIFFERENCES = 5


def text_of(report: dict[str, Any]) -> str:
    return "\n".join(section["text"] for section in report["sections"])


class Clinic:
    """`options` are those of `sfmedir dev up`."""

    def __init__(self, lab: Lab, *options: object) -> None:
        self.lab = lab
        self.sites = Sites(lab, *options)
        self.cluster = self.sites.cluster
        self.gateway = self.sites.gateway
        self.port = free_port()
        self.start_gateway()

    def start_gateway(self) -> None:
        sender = f'hl7_senders = [{{name = "ris", from = ["{HOST}"]}}]'
        self.gateway.start(self.lab, f'hl7_listen = "{HOST}:{self.port}"\n{sender}')

    def store(self, studies: list[Study]) -> None:
        scans = [
            scan(
                picture(16),
                SpecificCharacterSet="ISO_IR 192",
                StudyDate=f"{MIDNIGHT:%Y%m%d}",
                AccessionNumber=study.accession,
                PatientID=study.person.id,
                IssuerOfPatientID="CLINIC",
                PatientName=study.person.name,
                PatientBirthDate=study.person.born,
                PatientSex=study.person.sex.replace("U", "O"),
            )
            for study in studies
        ]
        if scans:
            self.sites.upload(scans)

    def drain(self, pause: float | None = None) -> None:
        """Waits until the spool has no message. None may be refused."""
        status = wait_for(
            "the application of all messages",
            self.gateway.status,
            until=lambda status: not status["waiting_messages"],
            seconds=600,
            pause=pause,
        )
        if status["refused_messages"]:
            lines = self.sites.run("admin", "pacs", "status")[1]
            raise Failure("the gateway has refused messages:\n" + "\n".join(map(str, lines)))

    def cases(self, **filters: str) -> list[dict[str, Any]]:
        query: dict[str, object] = {"limit": 500, "counts": False, **filters}
        cases: list[dict[str, Any]] = []
        while True:
            page = self.sites.api("GET", "cases", params=query)
            cases += page["cases"]
            if not page["next"]:
                return cases
            query["after"] = page["next"]

    def waiting(self) -> list[str]:
        """The accession number of each waiting result, and an empty text for each merge."""
        return [line["accession"] for line in self.sites.lines("waiting", "label", "--waiting")]

    def facts(self) -> Facts:
        """What the archive holds, in the form of the model."""
        facts: Facts = {("waiting result", name): True for name in self.waiting() if name}
        cases = self.cases()
        studies = collections.defaultdict(list)
        for case in cases:
            studies[case["patient_id"]].append(case["accession"])
        for case in cases:
            accession = case["accession"]
            facts["patient", accession] = case["patient"], case["patient_name"], case["birth_date"]
            facts["studies of the patient", accession] = sorted(studies[case["patient_id"]])
        for series in self.sites.lines("series", "ls"):
            facts["diagnosis", series["accession"]] = series["labels"].get("diagnosis")
            reports = [(one["status"], text_of(one)) for one in series.get("reports", [])]
            facts["reports", series["accession"]] = sorted(reports)
        doubts = collections.Counter(
            ("doubt", line["reason"], *sorted(one["patient"] for one in line["patients"]))
            for line in self.cluster.command("patient", "show")
            if line["type"] in ("doubt", "study_doubt")
        )
        return facts | dict(doubts.items())

    def expect(self, model: Model, day: Day) -> None:
        """Waits until the archive equals the model. A failure shows the stories that differ."""
        expected = model.facts()
        found: Facts = {}

        def differences() -> list[tuple[str, ...]]:
            nonlocal found
            found = self.facts()
            return sorted(key for key in expected | found if expected.get(key) != found.get(key))

        try:
            wait_for("the state of the model", differences, until=is_empty, seconds=90)
        except Failure:
            if not (keys := differences()):
                return
            for key in keys:
                print(f"{key}: expected {expected.get(key)!r}, found {found.get(key)!r}")
            stories = dict.fromkeys(day.describe(key[-1]) for key in keys)
            print("", *list(stories)[:SHOWN_DIFFERENCES], sep="\n\n")
            raise
