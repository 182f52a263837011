#!/usr/bin/env python3
"""Copies all pages of docs into a folder, with the files that their links reach.

    documents.py FOLDER

Each file keeps its path from the repository's root. So relative links work in FOLDER, and so do
the paths that the programs name in their messages.
"""
import os
import pathlib
import re
import shutil
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The target of a Markdown link or of an HTML picture, without its anchor.
LINK = re.compile(r'(?:\]\(|src=")([^\s")#:]+)[")#]')


def linked_files(page):
    for link in LINK.findall(page.read_text(encoding="utf-8")):
        target = pathlib.Path(os.path.normpath(page.parent / link))
        if target.is_dir():
            target /= "README.md"
        if target.is_file() and target.is_relative_to(ROOT):
            yield target


def main(folder):
    pending = list(ROOT.glob("docs/**/*.md"))
    copied = set()
    while pending:
        file = pending.pop()
        if file in copied:
            continue
        copied.add(file)
        copy = folder / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
        if file.suffix == ".md":
            pending += linked_files(file)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]))
