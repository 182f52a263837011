"""Bugs inside Raft and the secure sum that their simulations must find, as patches of a copy."""

from pathlib import Path
from typing import NamedTuple

from cluster.lab.harness import source_copy


class Bug(NamedTuple):
    checks: set[str]
    """The checks of which at least one must find the bug."""
    patches: list[tuple[str, str, str]]


RAFT = {
    # Figure 8 of the Raft paper.
    "a leader commits entries of earlier terms": Bug(
        {"lost_commit"},
        [("Raft+Leading", "index) == hardState.term", "index) == hardState.term || PLANTED")],
    ),
    "a follower truncates its log at each append": Bug(
        {"lost_commit", "halt"},
        [
            ("Raft+Following", "next) == entry.term {", "next) == entry.term, !PLANTED {"),
            ("Raft+Following", "if !entries.isEmpty {", "if !entries.isEmpty || PLANTED {"),
            ("Raft+Following", "guard next > commit", "guard PLANTED || next > commit"),
            (
                "Raft+Following",
                "truncate(from: next)",
                """truncate(from: PLANTED ? max(next, commit + 1) : next)
                if PLANTED { entries = entries.dropFirst(Int(log.lastIndex + 1 - next)) }""",
            ),
        ],
    ),
}

# The checks are the invariants of docs/design/federation.md.
SUM = {
    "a participant opens all seeds": Bug(
        {"M3"},
        [("ParticipantTurn", "counted.needs($0.element)", "counted.needs($0.element) || PLANTED")],
    ),
    "the coordinator saves no sum": Bug(
        {"C1"},
        [("SumCoordinator", "saved.vector = sum", "saved.vector = sum.map { PLANTED ? 0 : $0 }")],
    ),
    "the coordinator adds a repeated upload": Bug(
        {"C2"},
        [
            (
                "SumCoordinator",
                'upload arrived before")\n      return []',
                'upload arrived before")\n      if !PLANTED { return [] }',
            )
        ],
    ),
    "the coordinator accepts a late upload": Bug(
        {"C3"},
        [("SumCoordinator", "(participant), .tooLate,", "(participant) || PLANTED, .tooLate,")],
    ),
    "the coordinator closes with too few uploads": Bug(
        {"C4"},
        [("SumCoordinator", "uploads >= needed,", "uploads >= needed - (PLANTED ? 1 : 0),")],
    ),
}

# The copy has a program with only the simulations of sfmedir-lab, which needs few modules.
PROGRAM = "simulate"
COMMANDS = ["CheckCommand", "SeedOptions", "SimulateCommand", "SumCommands"]
PARTS = b"let parts = ["
TARGET = f"""package.targets.append(.executableTarget(name: "{PROGRAM}",
  dependencies: ["Base", "Simulator", argumentParser]))
"""
# A debug build lets only a hosted task block.
ENTRY = """import Base
@main enum Entry {
  static func main() async {
    await BlockingQueue.forProgram().host { @Sendable in await SimulationCommands.main(nil) }
  }
}
"""


def sources() -> dict[Path, bytes]:
    """Returns the contents of the copy, by their paths in it."""
    files = source_copy.planted({name: bug.patches for name, bug in (RAFT | SUM).items()})
    manifest = Path("Package.swift")
    assert PARTS in files[manifest], "Package.swift has changed; adapt planted.py"
    files[manifest] = files[manifest].replace(PARTS, TARGET.encode() + PARTS)
    for name in COMMANDS:
        text = files[Path(f"Sources/Lab/sfmedir-lab/{name}.swift")]
        files[Path(f"Sources/{PROGRAM}/{name}.swift")] = text
    files[Path(f"Sources/{PROGRAM}/Entry.swift")] = ENTRY.encode()
    return files
