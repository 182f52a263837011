"""Asks Git which files a run of CI must answer for."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

# One push often has the commits of several hours.
RECENT_HOURS = 6


@dataclass(frozen=True)
class Changes:
    # None if any file may have changed.
    paths: list[str] | None
    reason: str


def _git(root: Path, *words: str) -> str | None:
    """Returns None if Git is missing or fails."""
    try:
        done = subprocess.run(["git", *words], cwd=root, capture_output=True, text=True, timeout=60)
    except FileNotFoundError:
        return None
    return None if done.returncode else done.stdout.strip("\n")


def _since(root: Path, base: str | None) -> list[str] | None:
    """The files that differ from the common ancestor with `base`, committed or not."""
    ancestor = base and _git(root, "merge-base", "HEAD", base)
    if not ancestor:
        return None
    # A moved file changes both of its modules.
    tracked = _git(root, "diff", "--name-only", "--no-renames", "-z", ancestor)
    untracked = _git(root, "ls-files", "--others", "--exclude-standard", "-z")
    if tracked is None or untracked is None:
        return None
    return sorted({*tracked.split("\0"), *untracked.split("\0")} - {""})


def find(root: Path, base: str) -> Changes:
    """Compares with `base`. If it is empty, with the upstream, or else with an earlier commit."""
    if base:
        paths = _since(root, base)
        return Changes(paths, f"the base {base} is unknown" if paths is None else f"since {base}")
    # A fresh clone equals its upstream, which therefore says nothing.
    if paths := _since(root, "@{upstream}"):
        return Changes(paths, "since the upstream branch")
    if time := _git(root, "log", "-1", "--format=%ct"):
        before = f"--min-age={int(time) - RECENT_HOURS * 3600}"
        earlier = _git(root, "rev-list", "-1", "--first-parent", "--abbrev-commit", before, "HEAD")
        if (paths := _since(root, earlier)) is not None:
            return Changes(paths, f"since {earlier}, {RECENT_HOURS} hours before the last commit")
    return Changes(None, "there is no history to compare with")


def commit_count(root: Path) -> int:
    return int(_git(root, "rev-list", "--count", "HEAD") or 0)
