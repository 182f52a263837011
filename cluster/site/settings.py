"""Describes each setting, from the comments in the examples of cluster/config."""

import collections
import dataclasses
import itertools
import re

from cluster.site.markup import ROOT, code_block, inline, table

# Other files follow these.
ORDER = ("cli", "mo", "mu", "web", "pacs", "kce", "mcs", "witness", "scs")
# Both may be commented out.
SETTING = re.compile(r"#?(\w+) = ")
TABLE = re.compile(r"#?(\[\[?[\w.]+\]\]?)$")


@dataclasses.dataclass
class Entry:
    """The line of a setting or of a table's header, with the comment above it."""

    # The table and the key, such as "[metrics]listen".
    name: str
    line: str
    comment: str


def reference():
    """Yields the blocks of the page."""
    paths = sorted((ROOT / "cluster/config").glob("*.toml"))
    paths.sort(key=lambda path: (*ORDER, path.stem).index(path.stem))
    examples = {path.name: _parse(path.read_text().splitlines()) for path in paths}
    comments = collections.defaultdict(list)
    for _, entries in examples.values():
        for entry in entries:
            if entry.line and entry.comment:
                comments[entry.name].append(entry.comment)
    for name, (introduction, entries) in examples.items():
        yield f"## {name}"
        for is_indented, lines in itertools.groupby(introduction, lambda line: line[:2] == "  "):
            text = "\n".join(line.strip() for line in lines)
            yield code_block(text, "text") if is_indented else inline(text)
        yield f"[The whole file](../../cluster/config/{name})"
        yield table(["setting", "meaning"], _rows(entries, comments))


def _parse(lines):
    """Returns the lines of the first comment, and the entries. Repeated tables appear once."""
    introduction = [line[2:] for line in itertools.takewhile(_is_comment, lines)]
    entries, comment, header = [], [], ""
    for line in [*lines[len(introduction):], ""]:
        if _is_comment(line):
            comment.append(line[2:])
            continue
        if match := TABLE.match(line):
            header = match[1]
            name = header
        else:
            name = header + (SETTING.match(line)[1] if SETTING.match(line) else line)
        if comment or line and all(entry.name != name for entry in entries):
            entries.append(Entry(name, line, " ".join(comment)))
        comment = []
    return introduction, entries


def _is_comment(line):
    return line == "#" or line.startswith("# ")


def _rows(entries, comments):
    """A line without a comment gets the shortest one of other files, or joins the row above."""
    rows = []
    for entry in entries:
        comment = entry.comment or min(comments[entry.name], key=len, default="")
        cell = f"`{entry.line}`" if entry.line else ""
        if comment or not rows or TABLE.match(entry.line):
            rows.append([cell, inline(comment)])
        else:
            rows[-1][0] += f"<br>{cell}"
    return rows
