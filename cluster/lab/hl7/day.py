"""A hospital's day from a seed: the stories of its patients, among messages about other people."""

import datetime
import itertools
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

from cluster.lab.hl7.messages import (
    UNKNOWN_NAME,
    Change,
    Event,
    Message,
    Person,
    Result,
    Study,
    Unused,
)

HOUR = 3600
# The times at which pictures arrive. No message is sent after EVENING.
DAWN, NOON, EVENING, NEVER = 0, 12 * HOUR, 24 * HOUR, 48 * HOUR
FULL_SIZE = 5000
# The family names and the given names in each character set.
NAMES = {
    "": ("Albers Brandt Conrad O'Neill Meyer-Lang Fischer", "Anna Bernd Clara David"),
    "UNICODE UTF-8": ("Nguyễn Yılmaz Þórsson Παππάς Çelik Bălan", "Zoë Şule Hương Émile"),
    "8859/1": ("Müller Weiß Núñez Åberg Sørensen Lefèvre", "Jürgen Inés Renée Björn"),
    "8859/2": ("Dvořák Wałęsa Kovács Żurek Šimek Erdős", "Jiří Łucja Győző Božena"),
    "8859/5": ("Иванов Петрова Шевченко Соколов Юдина Жуков", "Ольга Борис Нина Яков"),
    "WINDOWS-1252": ("Lecœur Žagar Šuster Bœuf Kühn Møller", "Œdipe Aïda Loïc Åsa"),
}
FINDINGS = {
    "J93.9": "There is a small pneumothorax on the left",
    "J18.1": "There is a consolidation in the right lower lobe",
    "C34.1": "There is a mass in the upper lobe",
    "S22.3": "There is a fracture of the fifth rib",
    "": "There is no acute finding in the chest",
}
# The versions of a report in the order of sending, and how common that order is.
HISTORIES = {"F": 55, "PF": 30, "P": 5, "FP": 4, "": 3, "FC": 2, "CF": 1, "PFW": 1, "WF": 1}
UNUSED_TYPES = ("ADT^A01", "ADT^A02", "ADT^A03", "ADT^A04", "ORM^O01", "SIU^S12", "DFT^P03")


@dataclass
class Shift:
    """Messages, and the pictures that arrive after them."""

    messages: list[Message]
    pictures: list[Study]


@dataclass
class Story:
    """All that happens to one person, or to people whom a message connects."""

    day: "Day"
    character_set: str
    clock: int
    person: Person = field(init=False)
    # The Patient IDs and the accession numbers.
    names: set[str] = field(default_factory=set)
    messages: list[Message] = field(default_factory=list)
    _unsent: list[Result] = field(default_factory=list)

    def __post_init__(self) -> None:
        chance = self.day.chance
        families, given = (names.split() for names in NAMES[self.character_set])
        self._families = chance.sample(families, len(families))
        self._given = chance.sample(given, len(given))
        self._born = datetime.date(1925, 1, 1) + datetime.timedelta(5 * len(self.day.stories))
        self.person = Person(
            self.new_id(), self.family(), self.given(), self.born(), chance.choice("FM")
        )

    def new_id(self, prefix: str = "P") -> str:
        self.names.add(name := f"{prefix}{next(self.day.numbers):06}")
        return name

    def family(self) -> str:
        return self._families.pop()

    def given(self) -> str:
        return self._given.pop()

    def born(self) -> str:
        self._born += datetime.timedelta(1)
        return f"{self._born:%Y%m%d}"

    def unidentified(self) -> Person:
        return Person(self.new_id("ER-"), UNKNOWN_NAME, "Patient", "19000101", "U")

    def tick(self) -> int:
        self.clock += self.day.chance.randint(60, 1200)
        return self.clock

    def send(self, event: Event) -> None:
        chance = self.day.chance
        message = Message(f"M{next(self.day.numbers)}", self.tick(), event, self.character_set)
        self.messages.append(message)
        self.day.outbox.append((self.clock, message))
        if chance.random() < 0.05:
            self.day.outbox.append((self.clock + chance.randint(1, 2 * HOUR), message))

    def examine(self, arrival: int) -> None:
        """Takes a picture of the present person, and sends some of its results."""
        chance, accession = self.day.chance, self.new_id("A")
        self.day.pictures[arrival].append(Study(accession, self.person))
        began = self.tick()
        for status in next(self.day.histories):
            code = "" if status == "W" else chance.choice(list(FINDINGS))
            time = began + 10 * "PFCW".index(status)
            text = f"{FINDINGS[code]}. It was read by {self.person.family} at minute {time // 60}."
            self._unsent.append(
                Result(time, self.person, accession, f"O{accession}", status, text, code)
            )
        if next(self.day.has_letter):
            text = f"The board has discussed the case of {self.person.given}."
            self._unsent.append(
                Result(began, self.person, accession, f"D{accession}", "F", text, type="MDM")
            )
        self.report(chance.randint(0, len(self._unsent)))

    def report(self, count: int | None = None) -> None:
        """Sends so many of the open results, or all, under the person's present values."""
        for result in self._unsent[:count]:
            self._unsent.remove(result)
            self.send(replace(result, person=self.person))

    def announce(self, trigger: str, person: Person, former: Person | None = None) -> None:
        self.send(Change(self.tick(), person, trigger, former))

    def become(self, trigger: str, person: Person) -> None:
        self.announce(trigger, person, self.person if person.id != self.person.id else None)
        self.person = person

    def late(self) -> int:
        """Returns a time for pictures that is not before the messages so far."""
        return self.day.chance.choice([NOON, EVENING]) if self.clock < NOON else EVENING


def ordinary(story: Story, number: int) -> None:
    story.send(Unused(story.tick(), story.person, "ADT^A04"))
    story.examine(story.late() if number % 2 else DAWN)
    story.announce("A08", story.person)


def without_pictures(story: Story, number: int) -> None:
    story.examine(NEVER)


def renamed(story: Story, number: int) -> None:
    story.examine(DAWN)
    if number % 4 == 1:
        story.examine(story.late())
    overtaken = Change(story.tick(), replace(story.person, family=story.family()), "A08")
    for trigger in ["A08", "A31"][: 1 + (number % 3 == 0)]:
        story.become(trigger, replace(story.person, family=story.family()))
    if number % 4 == 2:
        story.send(overtaken)
    if number % 10 == 3:
        story.become("A08", replace(story.person, born=story.born()))


def renumbered(story: Story, number: int) -> None:
    story.examine(DAWN)
    story.examine(story.late())
    story.become("A47", replace(story.person, id=story.new_id()))
    story.examine(story.late())


def identified(story: Story, number: int) -> None:
    known, story.person = story.person, story.unidentified()
    story.examine(DAWN)
    story.become("A08", replace(known, id=story.person.id))


def merge(story: Story, number: int, people: list[Person]) -> None:
    """Merges each record into the next. The bits of `number` say whose pictures are late."""
    for place, person in enumerate(people):
        if place:
            story.become("A40", person)
        story.person = person
        story.examine(story.late() if number >> place & 1 else DAWN)


def emergency(story: Story, number: int) -> None:
    merge(story, number, [story.unidentified(), story.person])


def registered_twice(story: Story, number: int) -> None:
    maiden = replace(story.person, id=story.new_id(), family=story.family())
    merge(story, number, [maiden, story.person])


def chain(story: Story, number: int) -> None:
    maiden = replace(story.person, id=story.new_id(), family=story.family())
    merge(story, number, [story.unidentified(), maiden, story.person])


def doubtful(story: Story, number: int) -> None:
    first = story.person
    other = replace(first, id=story.new_id(), family=story.family())
    story.examine(DAWN)
    if number % 5 == 0:
        story.announce("A08", replace(other, id=first.id, born=story.born()))
        return
    story.report()
    trigger, story.person = [
        ("A40", replace(other, born=story.born())),
        ("A40", replace(other, given=story.given())),
        ("A40", replace(other, sex="F" if first.sex == "M" else "M")),
        ("A47", other),
    ][number % 5 - 1]
    story.examine(DAWN)
    story.announce(trigger, story.person, first)


def merged_without_pictures(story: Story, number: int) -> None:
    story.become("A40", replace(story.person, id=story.new_id()))


# How often each story happens on a full day, and at least.
STORIES: dict[Callable[[Story, int], None], tuple[int, int]] = {
    ordinary: (120, 2),
    without_pictures: (15, 2),
    renamed: (135, 4),
    renumbered: (20, 1),
    identified: (5, 1),
    emergency: (20, 4),
    registered_twice: (12, 2),
    chain: (8, 1),
    doubtful: (5, 5),
    merged_without_pictures: (4, 1),
}


class Day:
    """About `size` messages. The first shift has none, so its pictures precede all."""

    def __init__(self, size: int, seed: int) -> None:
        self.chance = random.Random(seed)
        self.numbers = itertools.count(1)
        self.histories = self._histories()
        self.has_letter = itertools.cycle([True] + [False] * 7)
        self.pictures: dict[int, list[Study]] = {DAWN: [], NOON: [], EVENING: [], NEVER: []}
        # The messages with the times of their sending. A repeated one is there twice.
        self.outbox: list[tuple[int, Message]] = []
        self.stories: list[Story] = []
        character_sets = itertools.cycle(NAMES)
        for tell, (usual, least) in STORIES.items():
            for number in range(max(least, usual * size // FULL_SIZE)):
                story = Story(self, next(character_sets), self.chance.randint(7 * HOUR, 13 * HOUR))
                self.stories.append(story)
                tell(story, number)
                story.report()
        self.outbox += [self._about_a_stranger() for _ in range(size - len(self.outbox))]
        self.outbox.sort(key=lambda entry: entry[0])
        self.shifts = [
            Shift([one for time, one in self.outbox if start <= time < end], self.pictures[end])
            for start, end in itertools.pairwise([DAWN, DAWN, NOON, EVENING])
        ]

    def _histories(self) -> Iterator[str]:
        """Begins with each history, so that a short day has all."""
        yield from HISTORIES
        while True:
            yield from self.chance.choices(list(HISTORIES), list(HISTORIES.values()))

    def _about_a_stranger(self) -> tuple[int, Message]:
        number, time = next(self.numbers), self.chance.randint(6 * HOUR, 18 * HOUR)
        person = Person(f"S{number:06}", "Stranger", "Sam", "19800101", "M")
        type = self.chance.choice(("A08", "A08", "A31", *UNUSED_TYPES))
        event = Unused(time, person, type) if type in UNUSED_TYPES else Change(time, person, type)
        return time, Message(f"M{number}", time, event)

    def describe(self, name: str) -> str:
        """Returns the pictures and the messages of the story with this id or accession number."""
        story = next((story for story in self.stories if name in story.names), None)
        if not story:
            return f"no story has {name}"
        entries = [
            (time, f"picture: {study}")
            for time in (DAWN, NOON, EVENING)
            for study in self.pictures[time]
            if study.accession in story.names
        ]
        entries += [
            (time, "\n      ".join(message.segments))
            for time, message in self.outbox
            if message in story.messages
        ]
        entries.sort(key=lambda entry: entry[0])
        return "\n".join(f"{time // HOUR:02}:{time // 60 % 60:02} {text}" for time, text in entries)
