"""What an archive must hold after pictures and messages.

It follows docs/use/patients.md and docs/formats/labels.md, and shares nothing with the programs.
"""

from dataclasses import dataclass, field

from cluster.lab.hl7.messages import Change, Event, Person, Result, Study

STATUSES = {"P": "preliminary", "F": "final", "C": "corrected"}
# The facts about an archive. A key is a kind and the names of its subject, such as
# ("diagnosis", "A000012").
Facts = dict[tuple[str, ...], object]


@dataclass(eq=False)
class Patient:
    present: Person
    changed_at: int = 0
    studies: set[str] = field(default_factory=set)


def conflict(one: Person, other: Person) -> bool:
    differ = (one.given, one.born, one.sex) != (other.given, other.born, other.sex)
    return differ and one.is_identified and other.is_identified


def is_another_person(old: Person, new: Person) -> bool:
    return old.is_identified and old.name != new.name and old.born != new.born


class Model:
    def __init__(self) -> None:
        # The people with pictures, by their present and former ids.
        self.patients: dict[str, Patient] = {}
        self.waiting_merges: set[Change] = set()
        self._results: dict[str, set[Result]] = {}
        self._doubts: set[tuple[str, ...]] = set()

    def store(self, studies: list[Study]) -> None:
        for study in studies:
            patient = self.patients.setdefault(study.person.id, Patient(study.person))
            patient.studies.add(study.accession)
        # A merge can give pictures to the ids of another one.
        for _ in range(len(self.waiting_merges)):
            waiting, self.waiting_merges = self.waiting_merges, set()
            for change in sorted(waiting, key=lambda change: change.time):
                self.receive(change)

    def receive(self, event: Event) -> None:
        if isinstance(event, Result):
            self._results.setdefault(event.accession, set()).add(event)
        elif isinstance(event, Change) and event.former:
            self._join(event, event.former.id)
        elif isinstance(event, Change) and event.person.id in self.patients:
            self._update(self.patients[event.person.id], event)

    def _update(self, patient: Patient, change: Change) -> None:
        if change.time <= patient.changed_at:
            return
        if is_another_person(patient.present, change.person):
            self._doubts.add(("announced_values", patient.present.id))
        else:
            patient.present, patient.changed_at = change.person, change.time

    def _join(self, change: Change, former_id: str) -> None:
        former, survivor = self.patients.get(former_id), self.patients.get(change.person.id)
        patient = survivor or former
        if not patient:
            self.waiting_merges.add(change)
            return
        if former and survivor and former is not survivor:
            pair = sorted([former.present.id, survivor.present.id])
            if change.trigger == "A47" or conflict(former.present, survivor.present):
                reason = "announced_id" if change.trigger == "A47" else "announced_conflict"
                self._doubts.add((reason, *pair))
                return
            survivor.studies |= former.studies
            self.patients |= {id: survivor for id, one in self.patients.items() if one is former}
        self.patients |= {former_id: patient, change.person.id: patient}
        self._update(patient, change)

    def _latest_versions(self, accession: str) -> list[Result]:
        versions = sorted(self._results.get(accession, ()), key=lambda result: result.time)
        latest = {result.order: result for result in versions}
        return [result for result in latest.values() if result.status != "W"]

    def facts(self) -> Facts:
        facts: Facts = {("doubt", *doubt): 1 for doubt in self._doubts}
        for patient in set(self.patients.values()):
            person = patient.present
            for accession in patient.studies:
                results = self._latest_versions(accession)
                facts["patient", accession] = (person.id, person.name, person.born)
                facts["studies of the patient", accession] = sorted(patient.studies)
                facts["reports", accession] = sorted(
                    (STATUSES[one.status], one.text) for one in results
                )
                facts["diagnosis", accession] = next(
                    (one.diagnosis for one in results if one.diagnosis and one.status != "P"), None
                )
        waiting = [accession for accession in self._results if ("patient", accession) not in facts]
        return facts | {("waiting result", accession): True for accession in waiting}
