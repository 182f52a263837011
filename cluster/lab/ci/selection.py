"""Chooses the short tests that a change can reach, and some of the others in turn."""

import functools
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from cluster.lab.ci.imports import Modules, closure, script

LAB = Path("cluster/lab")
CHAOS = "chaos"
# These read all guides or all sources, start no cluster, and take seconds.
ALWAYS = ("harness", "simulation")
# Of the checks that no change reaches, each commit runs one in so many.
TURNS = 4
# These files say how everything is built or run. A pattern starts at the repository's root.
RECIPES = (
    *("/Package.swift", "/Makefile", "/.ci/run", "/cluster/*.sh", "/cluster/precompiled/*"),
    *("/cluster/lab/*.mk", "/cluster/lab/*.sh", "/cluster/lab/conftest.py"),
    *("/cluster/lab/pytest.ini", "/cluster/lab/requirements.txt"),
)
# Only a browser runs these files, although the web server contains them.
PAGE = ("Sources/*/*/Page/*.js", "Sources/*/*/Page/*.css")


@dataclass(frozen=True)
class Choice:
    check: str
    # The names of its test files that run. The check is left out if there are none.
    files: list[str]
    reason: str


class Test:
    """A file with short tests, or the runner of the chaos scenarios."""

    def __init__(self, root: Path, path: Path, modules: Modules) -> None:
        self.name = path.name
        self.check = path.parent.name
        self._known_modules = modules.folders.keys()
        start = [str(path), str(path.with_name("conftest.py"))]
        self._scripts = closure(start, lambda one: script(root, one).imports)
        self._words = {word for one in self._scripts for word in script(root, one).words}
        self._folders = {Path(one).parent for one in self._scripts if script(root, one).exists}
        self._modules = modules.linked(self._programs(modules))

    def _programs(self, modules: Modules) -> set[str]:
        """Those that `sfmedir dev up` starts, and those that the test names."""
        programs = modules.programs("Programs")
        if "--pacs" not in self._words:
            programs.discard("sfmedir-pacs")
        if self.check == CHAOS:
            programs.discard("sfmedir-web")
        if "--training" in self._words:
            programs |= modules.programs("Learning")
        return programs | (modules.programs() & self._words)

    def is_reached_by(self, path: Path) -> bool:
        if path.parts[0] == "Sources":
            return self._is_reached_by_source(path)
        if str(path) in self._scripts or self._names(path):
            return True
        if any(map(("/" / path).match, RECIPES)):
            return True
        # Scripts read the data files beside them.
        folders = set(path.parents) - {LAB}
        return path.suffix not in (".md", ".py") and not folders.isdisjoint(self._folders)

    def _is_reached_by_source(self, path: Path) -> bool:
        if any(map(path.match, PAGE)):
            return "chromium" in self._words
        module = "".join(path.parts[2:3])
        # Any program may have linked a module that is gone.
        return module in self._modules or module not in self._known_modules

    def _names(self, path: Path) -> bool:
        """Whether a text names the file, or a folder with it other than a top folder."""
        if path.parts[0] == "Clients" and path.suffix != ".md":
            # The files of a client use each other in ways that no import shows.
            client = Path(*path.parts[:2])
            return client / "sfmedir" in self._folders or any(
                word.startswith(f"{client}/") for word in self._words
            )
        return any(str(one) in self._words for one in (path, *path.parents[:-2]))


@functools.cache
def _tests(root: Path) -> list[Test]:
    modules = Modules(root)
    files = sorted((root / LAB).glob("[!.]*/test_*.py"))
    short = [file.relative_to(root) for file in files if "mark.short" in file.read_text("utf-8")]
    return [Test(root, path, modules) for path in (Path("cluster/chaos/run.py"), *short)]


def choose(root: Path, changed: list[str] | None, turn: int) -> Iterator[Choice]:
    """Yields a choice for each check. `changed` is None if any file may have changed."""
    tests = _tests(root)
    for number, check in enumerate(sorted({test.check for test in tests})):
        own = [test for test in tests if test.check == check]
        everything = [test.name for test in own]
        if changed is None or check in ALWAYS:
            yield Choice(check, everything, "all run" if changed is None else "it always runs")
            continue
        causes = {
            test.name: cause
            for test in own
            if (cause := next((path for path in changed if test.is_reached_by(Path(path))), None))
        }
        if len(causes) < len(own) and (number + turn) % TURNS == 0:
            yield Choice(check, everything, "it is its turn")
        elif causes:
            yield Choice(check, list(causes), f"{min(causes.values())} reaches it")
        else:
            yield Choice(check, [], "no change reaches it")
