"""Says which short checks .ci/run runs, and why.

The base of the changes is SFMEDIR_CI_BASE. Without it, it is the upstream branch if the files
differ from that, and otherwise an earlier commit. Standard output has a line for each check that
runs: its name, and its test files."""

import argparse
import os
import sys

from cluster.lab.ci import changes
from cluster.lab.ci.selection import choose
from cluster.lab.harness import ROOT


def main() -> None:
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__)
    parser.add_argument("--all", action="store_true", help="run all short checks")
    if parser.parse_args().all:
        found = changes.Changes(None, "--all is given")
    else:
        found = changes.find(ROOT, os.environ.get("SFMEDIR_CI_BASE", ""))
    count = "all checks run:" if found.paths is None else f"{len(found.paths)} files have changed"
    print(f"ci: {count} {found.reason}", file=sys.stderr)
    choices = choose(ROOT, found.paths, changes.commit_count(ROOT))
    # A long check must not start last.
    for choice in sorted(choices, key=lambda choice: -len(choice.files)):
        print(f"ci: {choice.check:11}{len(choice.files):3} files: {choice.reason}", file=sys.stderr)
        if choice.files:
            print(choice.check, *choice.files)


if __name__ == "__main__":
    main()
