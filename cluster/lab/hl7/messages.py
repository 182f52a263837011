"""What a hospital's systems say, and its form in HL7 v2. Times are seconds since midnight."""

import datetime
from dataclasses import dataclass

MIDNIGHT = datetime.datetime(2026, 3, 2)
# The values of MSH-18, and their names in Python.
CHARACTER_SETS = {
    "": "ascii",
    "UNICODE UTF-8": "utf-8",
    "8859/1": "latin-1",
    "8859/2": "iso8859-2",
    "8859/5": "iso8859-5",
    "WINDOWS-1252": "cp1252",
}
UNKNOWN_NAME = "Unknown"


@dataclass(frozen=True)
class Person:
    id: str
    family: str
    given: str
    born: str
    sex: str

    @property
    def name(self) -> str:
        return f"{self.family}^{self.given}"

    @property
    def is_identified(self) -> bool:
        return self.family != UNKNOWN_NAME


@dataclass(frozen=True)
class Study:
    """A picture, and the person whom its file names."""

    accession: str
    person: Person


@dataclass(frozen=True)
class Result:
    """One version of a report. `status` is P, F, C or W, and `type` is ORU or MDM."""

    time: int
    person: Person
    accession: str
    order: str
    status: str
    text: str
    diagnosis: str = ""
    type: str = "ORU"


@dataclass(frozen=True)
class Change:
    """An update (A08, A31), or with `former` a merge (A40) or a new id (A47)."""

    time: int
    person: Person
    trigger: str
    former: Person | None = None


@dataclass(frozen=True)
class Unused:
    time: int
    person: Person
    type: str


Event = Result | Change | Unused


@dataclass(frozen=True)
class Message:
    control_id: str
    sent_at: int
    event: Event
    character_set: str = ""

    @property
    def segments(self) -> list[str]:
        type, body = _content(self.event)
        header = {3: "RIS", 4: "CLINIC", 5: "SFMEDIR", 7: _stamp(self.sent_at), 9: type}
        header |= {10: self.control_id, 11: "P", 12: "2.5", 18: self.character_set}
        # MSH-1 is the separator itself.
        fields = {number - 1: value for number, value in header.items()}
        return [_segment("MSH", fields | {1: "^~\\&"}), *body]

    @property
    def frame(self) -> bytes:
        text = "".join(f"{segment}\r" for segment in self.segments)
        return b"\x0b" + text.encode(CHARACTER_SETS.get(self.character_set, "utf-8")) + b"\x1c\r"


def _stamp(time: int) -> str:
    return f"{MIDNIGHT + datetime.timedelta(seconds=time):%Y%m%d%H%M%S}"


def _segment(name: str, fields: dict[int, str]) -> str:
    values = (fields.get(number, "") for number in range(1, max(fields) + 1))
    return "|".join([name, *values]).rstrip("|")


def _number(person: Person) -> str:
    return f"{person.id}^^^CLINIC^MR"


def _content(event: Event) -> tuple[str, list[str]]:
    """Returns MSH-9, and the segments after MSH."""
    person, time = event.person, _stamp(event.time)
    recorded = _segment("EVN", {2: time})
    patient = _segment(
        "PID", {1: "1", 3: _number(person), 5: person.name, 7: person.born, 8: person.sex}
    )
    visit = _segment("PV1", {1: "1", 2: "O"})
    if isinstance(event, Unused):
        return event.type, [recorded, patient, visit]
    if isinstance(event, Change):
        former = event.former
        last = _segment("MRG", {1: _number(former), 7: former.name}) if former else visit
        return f"ADT^{event.trigger}", [recorded, patient, last]
    status = "X" if event.status == "W" else event.status
    order = _segment(
        "OBR", {1: "1", 3: event.order, 4: "CT1^CT", 18: event.accession, 22: time, 25: status}
    )
    text = _segment("OBX", {1: "1", 2: "TX", 3: "IMP^Impression", 5: event.text, 11: event.status})
    if event.type == "MDM":
        document = _segment("TXA", {1: "1", 2: "DI", 4: time, 12: event.order, 17: "AU"})
        return "MDM^T02", [recorded, patient, visit, order, document, text]
    codes = [_segment("DG1", {1: "1", 3: f"{event.diagnosis}^^I10"})] if event.diagnosis else []
    return "ORU^R01", [patient, visit, order, text, *codes]
