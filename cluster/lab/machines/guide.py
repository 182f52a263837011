"""Reads the commands of a guide: its blocks of the language sh."""

import itertools

from cluster.lab.harness import Failure


def script(guide, *headings):
    """Returns the commands below these headings of a file, as one script."""
    text = guide.read_text()
    return "\n".join(line for heading in headings for line in _lines(text, heading))


def count_commands(text):
    """Counts the lines of a script. A continued line counts once."""
    return len(text.replace("\\\n", "").splitlines())


def _lines(text, heading):
    """Returns the commands below a heading, up to the next one of the same or a higher level."""
    lines = iter(text.splitlines())
    level = heading.split(" ")[0]
    if heading not in lines:
        raise Failure(f"there is no heading '{heading}'")
    found = []
    for line in lines:
        if line.startswith("#") and len(line.split(" ")[0]) <= len(level):
            break
        if line.strip() == "```sh":
            found += itertools.takewhile(lambda inner: inner.strip() != "```", lines)
    if not found:
        raise Failure(f"there are no commands below '{heading}'")
    return found
