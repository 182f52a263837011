"""Checks the Python and JavaScript files below the current folder, for 'make lint'.

Ruff and ESLint check each file that unchecked.txt does not list. mypy and TypeScript check those
that are no tests. The script needs no history, so it also works in an unpacked archive.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from pathspec import GitIgnoreSpec

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
# The Makefile installs these.
PYTHON_WITH_LIBRARIES = ROOT / ".build-lab/python/bin/python"
NODE = ROOT / ".build-servers/lint/bin/node"
NODE_MODULES = ROOT / ".build-servers/lint/lib/node_modules"

DEADLINE_SECONDS = 900
TEST = re.compile(r"(^|/)([Tt]ests/|test_[^/]*$|conftest\.py$)|[._]test\.\w+$")


def files_below(folder: Path, ignored: GitIgnoreSpec) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if path.is_symlink() or path.name in (".git", "node_modules"):
            continue
        if path.is_file() and not ignored.match_file(path):
            yield path
        elif path.is_dir() and not ignored.match_file(f"{path}/"):
            if not (path / "pyvenv.cfg").exists():
                yield from files_below(path, ignored)


def is_python(path: Path) -> bool:
    if path.suffix:
        return path.suffix in (".py", ".pyi")
    with path.open("rb") as file:
        return re.match(rb"#!.*\bpython", file.readline(100)) is not None


def run(*command: str | Path, capture: bool = False) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command,
        env=os.environ | {"NODE_PATH": str(NODE_MODULES)},
        stdout=subprocess.PIPE if capture else None,
        text=True,
        timeout=DEADLINE_SECONDS,
    )


def ruff(files: list[str]) -> bool:
    command = (sys.executable, "-m", "ruff", "--config", ROOT / "ruff.toml", "--quiet")
    results = [run(*command, "check", *files), run(*command, "format", "--diff", *files)]
    return all(result.returncode == 0 for result in results)


def mypy(files: list[str]) -> bool:
    options = (f"--config-file={HERE / 'mypy.ini'}", f"--python-executable={PYTHON_WITH_LIBRARIES}")
    return run(sys.executable, "-m", "mypy", "--no-error-summary", *options, *files).returncode == 0


def eslint(files: list[str]) -> bool:
    # ESLint does not know the global names of browsers. TypeScript's library declares them.
    library = (NODE_MODULES / "typescript/lib/lib.dom.d.ts").read_text(encoding="utf-8")
    names = sorted(set(re.findall(r"^declare (?:var|function|namespace) (\w+)", library, re.M)))
    options = (f"--config={HERE / 'eslint.config.cjs'}", f"--global={','.join(names)}")
    program = NODE_MODULES / "eslint/bin/eslint.js"
    return run(NODE, program, "--max-warnings=0", *options, *files).returncode == 0


def typescript(files: list[str]) -> bool:
    settings = {"extends": str(HERE / "tsconfig.json"), "files": list(map(os.path.abspath, files))}
    with tempfile.NamedTemporaryFile("w", suffix=".json") as project:
        json.dump(settings, project)
        project.flush()
        program = NODE_MODULES / "typescript/bin/tsc"
        result = run(NODE, program, "--pretty", "false", "--project", project.name, capture=True)
    # TypeScript also reports the faults of imported files. A report continues on indented lines.
    reports = re.findall(r"^\S.*\n(?: .*\n)*", result.stdout, re.M)
    faults = []
    for report in reports:
        place = re.match(r"(.+?\.[cm]?js)\(\d+,\d+\): ", report)
        if place is None or place[1] in files:
            faults.append(report)
    print("".join(faults), end="", flush=True)
    has_finished = result.returncode == 0 or (result.returncode in (1, 2) and bool(reports))
    return has_finished and not faults


def without_tests(files: list[str]) -> list[str]:
    return [file for file in files if not TEST.search(file)]


def main() -> int:
    unchecked = set((HERE / "unchecked.txt").read_text().splitlines())
    ignored = GitIgnoreSpec.from_lines((ROOT / ".gitignore").read_text().splitlines())
    paths = [path for path in files_below(Path(), ignored) if str(path) not in unchecked]
    python = [str(path) for path in paths if is_python(path)]
    javascript = [str(path) for path in paths if path.suffix in (".js", ".mjs", ".cjs")]
    status = 0
    for name, check, files in (
        ("Ruff", ruff, python),
        ("mypy", mypy, without_tests(python)),
        ("ESLint", eslint, javascript),
        ("TypeScript", typescript, without_tests(javascript)),
    ):
        has_passed = not files or check(files)
        print(f"{name}: {'passed' if has_passed else 'FAILED'} (files: {len(files)})", flush=True)
        status |= not has_passed
    return status


if __name__ == "__main__":
    sys.exit(main())
