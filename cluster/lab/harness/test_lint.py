"""Plants faults in a folder without history, and sees which tools of 'make lint' report them."""

import re
import subprocess

import pytest

from cluster.lab.harness import ROOT

OLD_PYTHON = "cluster/lab/erasures.py"
OLD_JAVASCRIPT = "Sources/Roles/WebServer/Page/ruler.js"
UNUSED_IMPORT = "import os\n"
WRONG_PYTHON_TYPE = 'count: int = "one"\n'
UNUSED_CONSTANT = "const count = 1;\n"
WRONG_JAVASCRIPT_TYPE = '/** @type {number} */\nexport const count = "one";\n'


def failed_tools(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    command = [ROOT / ".build-lab/lint/bin/python", ROOT / "cluster/lab/lint/check.py"]
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=600)
    verdicts = dict(re.findall(r"^(\w+): (passed|FAILED) ", result.stdout, re.M))
    assert len(verdicts) == 4, result.stdout + result.stderr
    failed = [tool for tool, verdict in verdicts.items() if verdict == "FAILED"]
    assert result.returncode == (1 if failed else 0)
    return failed


@pytest.mark.parametrize(
    ("name", "text", "tool"),
    [
        ("cluster/new.py", UNUSED_IMPORT, "Ruff"),
        ("cluster/new.py", "count  =  1\n", "Ruff"),
        ("cluster/test_new.py", UNUSED_IMPORT, "Ruff"),
        (".ci/new", "#!/usr/bin/env python3\n" + UNUSED_IMPORT, "Ruff"),
        ("Clients/python/sfmedir/new.py", WRONG_PYTHON_TYPE, "mypy"),
        ("cluster/new.py", "def double(count):\n    return 2 * count\n", "mypy"),
        ("Sources/new.js", UNUSED_CONSTANT, "ESLint"),
        ("Tests/new.mjs", "misspelled();\n", "ESLint"),
        ("Sources/new.js", WRONG_JAVASCRIPT_TYPE, "TypeScript"),
    ],
)
def test_a_fault_in_a_new_file_is_found(tmp_path, name, text, tool):
    assert failed_tools(tmp_path, {name: text}) == [tool]


def test_the_types_of_tests_are_not_checked(tmp_path):
    files = {
        "cluster/test_new.py": WRONG_PYTHON_TYPE,
        "Tests/new.py": WRONG_PYTHON_TYPE,
        "Sources/new.test.js": WRONG_JAVASCRIPT_TYPE,
    }
    assert failed_tools(tmp_path, files) == []


def test_old_files_are_not_checked_even_if_new_ones_import_them(tmp_path):
    files = {
        OLD_PYTHON: UNUSED_IMPORT + WRONG_PYTHON_TYPE + "def untyped(value): return value\n",
        "cluster/new.py": "from cluster.lab.erasures import untyped\n\nuntyped(1)\n",
        OLD_JAVASCRIPT: "var unused;\n" + WRONG_JAVASCRIPT_TYPE,
        "Sources/Roles/WebServer/Page/new.js": (
            'import { count } from "./ruler.js";\ndocument.title = count.toFixed();\n'
        ),
    }
    assert failed_tools(tmp_path, files) == []


def test_builds_and_installed_libraries_are_not_checked(tmp_path):
    files = {".build/new.py": UNUSED_IMPORT, "env/pyvenv.cfg": "", "env/new.py": UNUSED_IMPORT}
    assert failed_tools(tmp_path, files) == []
