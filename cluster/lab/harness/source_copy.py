"""Copies of the source with planted bugs, which the product itself must never have.

A patch names a Swift file without its ending, a text in it, and the replacement. In a replacement,
PLANTED is true if the environment variable SFMEDIR_PLANTED names the bug. So one build has all.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
SWITCH = """
import Glibc
private let plantedFault = getenv("SFMEDIR_PLANTED").map { String(cString: $0) }
"""


def planted(bugs: Mapping[str, Sequence[tuple[str, str, str]]]) -> dict[Path, bytes]:
    """Returns the patched contents of the package, by their paths in it."""
    paths = [ROOT / "Package.swift"]
    for folder in ("Sources", "Tests", "cluster/precompiled"):
        paths += (ROOT / folder).rglob("*")
    files = {path.relative_to(ROOT): path.read_bytes() for path in paths if path.is_file()}
    for bug, patches in bugs.items():
        for name, old, new in patches:
            found = [path for path in files if path.stem == name and old.encode() in files[path]]
            assert len(found) == 1, f"{bug}: {name} has changed; adapt planted.py"
            text = files[found[0]].decode().removesuffix(SWITCH)
            new = new.replace("PLANTED", f'(plantedFault == "{bug}")')
            files[found[0]] = (text.replace(old, new, 1) + SWITCH).encode()
    return files


def write(contents: Mapping[Path, bytes], folder: Path) -> None:
    """Makes the copy. Unchanged files keep their dates, so a second build is short."""
    files = {folder / path: content for path, content in contents.items()}
    for path in [*(folder / "Sources").rglob("*"), *(folder / "Tests").rglob("*")]:
        if path.is_file() and path not in files:
            path.unlink()
    for path, content in files.items():
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
