"""Reads from the sources what a program links, and what a test in Python uses."""

import ast
import collections
import functools
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import TypeVar

Node = TypeVar("Node")

SWIFT_IMPORT = re.compile(
    r"^(?:@\w+(?:\(\w+\))? |public |package |internal |private )*import "
    r"(?:(?:class|enum|func|let|protocol|struct|typealias|var) )?(\w+)",
    re.MULTILINE,
)
C_INCLUDE = re.compile(r'^# *include [<"](?:[^">]*/)?([^">]+)', re.MULTILINE)
# The same folders as in pytest.ini.
PYTHON_PATH = ("", "Clients/python/", "Tests/Interop/")


def closure(start: Iterable[Node], following: Callable[[Node], Iterable[Node]]) -> set[Node]:
    found: set[Node] = set()
    pending = list(start)
    while pending:
        if (node := pending.pop()) not in found:
            found.add(node)
            pending += following(node)
    return found


class Modules:
    """The modules in Sources/LAYER/NAME."""

    def __init__(self, root: Path) -> None:
        self.folders = {path.name: path for path in root.glob("Sources/*/*") if path.is_dir()}
        self._owners = collections.defaultdict(set)
        for header in root.glob("Sources/*/*/include/**/*.h"):
            self._owners[header.name].add(header.relative_to(root).parts[2])
        self._imports = {name: set(self._read(folder)) for name, folder in self.folders.items()}

    def _read(self, folder: Path) -> Iterator[str]:
        for file in folder.rglob("*"):
            if file.suffix == ".swift":
                yield from self.folders.keys() & SWIFT_IMPORT.findall(file.read_text("utf-8"))
            elif file.suffix in (".c", ".cpp", ".h", ".hpp"):
                for header in C_INCLUDE.findall(file.read_text("utf-8")):
                    yield from self._owners[header]

    def programs(self, layer: str = "*") -> set[str]:
        return {name for name, path in self.folders.items() if path.match(f"{layer}/sfmedir*")}

    def linked(self, programs: Iterable[str]) -> set[str]:
        return closure(programs, self._imports.__getitem__)


class Script:
    """The imports and the words of one Python file. A deleted file has none."""

    def __init__(self, root: Path, path: str) -> None:
        # Each file that an import could mean, relative to the root.
        self.imports: set[str] = set()
        # The texts, and the names of parameters, which are the fixtures of a test.
        self.words: set[str] = set()
        self.exists = (root / path).is_file()
        source = (root / path).read_text("utf-8") if self.exists else ""
        for node in ast.walk(ast.parse(source, path)):
            match node:
                case ast.Constant(value=str(word)) | ast.arg(arg=word):
                    self.words.add(word)
                case ast.Import():
                    for alias in node.names:
                        self._add(alias.name, PYTHON_PATH)
                case ast.ImportFrom():
                    package = path.rsplit("/", node.level)[0]
                    folders = (f"{package}/",) if node.level else PYTHON_PATH
                    for alias in node.names:
                        self._add(f"{node.module or ''}.{alias.name}", folders)

    def _add(self, name: str, folders: Iterable[str]) -> None:
        for folder in folders:
            for part in filter(None, name.split(".")):
                self.imports |= {f"{folder}{part}.py", f"{folder}{part}/__init__.py"}
                folder += f"{part}/"


script = functools.cache(Script)
