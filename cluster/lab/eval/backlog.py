#!/usr/bin/env python3
"""Compares the rate of uploads while pictures wait for the encoder with the rate without one.

  backlog.py DIR

DIR has at least 1,100 PNG files, at any depth. SFMEDIR_BIN names the folder of the programs.
"""

import os
import pathlib
import statistics
import sys
import tempfile
import time

from archive import sfmedir

PAIRS, BEFORE, TIMED = 5, 100, 1000


def files_per_second(files, has_encoder):
    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        os.environ["SFMEDIR_CONFIG"] = f"{work}/sfmedir-dev/cli.toml"
        sfmedir("dev", "up", *([] if has_encoder else ["--encoder", "none"]))
        try:
            sfmedir("upload", *files[:BEFORE])
            began = time.monotonic()
            sfmedir("upload", *files[BEFORE:])
            seconds = time.monotonic() - began
            if has_encoder and not any(line.get("files_to_embed") for line in sfmedir("status")):
                sys.exit("there was no backlog; is the encoder missing?")
            return TIMED / seconds
        finally:
            sfmedir("dev", "down")


def main(folder):
    files = sorted(folder.rglob("*.png"))[: BEFORE + TIMED]
    if len(files) < BEFORE + TIMED:
        sys.exit(f"{folder} has only {len(files)} PNG files")
    ratios = []
    for pair in range(PAIRS):
        order = (True, False) if pair % 2 else (False, True)
        rates = {has_encoder: files_per_second(files, has_encoder) for has_encoder in order}
        ratios.append(rates[True] / rates[False])
        print(f"files/s: {rates[True]:.0f} with a backlog, {rates[False]:.0f} without", flush=True)
    print(f"ratio {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]).resolve())
