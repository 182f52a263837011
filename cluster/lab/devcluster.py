"""A cluster of `sfmedir dev up`, for the lab's scripts."""

import json
import os
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]
COMMAND_SECONDS = 600


class Failure(Exception):
    """A command or a measurement failed. The message says what happened and what to do."""


class DevCluster:
    """Runs inside a `with` statement, without an encoder. All commands return their JSON lines.

    `programs` is the folder with `sfmedir`, and `options` are those of `sfmedir dev up`.
    """

    def __init__(self, programs, folder, *options):
        self.programs, self.folder = pathlib.Path(programs), pathlib.Path(folder)
        self._options = options

    def __enter__(self):
        try:
            self.up()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.dev("down", "--wipe", check=False)

    def up(self, **options):
        return self.dev("up", *self._options, **options)

    def dev(self, *words, **options):
        """Runs `sfmedir dev WORDS`."""
        return self.sfmedir("dev", *words, "--dir", self.folder, **options)

    def command(self, *words, **options):
        """Runs `sfmedir WORDS` as the cluster's person."""
        return self.sfmedir(*words, "--config", self.folder / "cli.toml", **options)

    def pid(self, node):
        return json.loads((self.folder / f"run/{node}.json").read_text())["pid"]

    def sfmedir(self, *words, check=True, refusal=None, environment=None, program="sfmedir",
                seconds=COMMAND_SECONDS):
        """With `check`, the command must succeed, or fail with the text `refusal`."""
        name = f"{program} {words[0]} {words[1]}"
        defaults = {
            "SFMEDIR_MODEL": str(ROOT / "Models/default.safetensors"), "SFMEDIR_ENCODER": "none"}
        try:
            done = subprocess.run(
                [self.programs / program, *map(str, words), "--json"], stdin=subprocess.DEVNULL,
                capture_output=True, text=True, timeout=seconds, check=False,
                env=os.environ | defaults | (environment or {}))
        except (OSError, subprocess.TimeoutExpired) as problem:
            raise Failure(f"{name}: {problem}") from problem
        if check and (bool(done.returncode) != bool(refusal) or (refusal or "") not in done.stderr):
            reason = (done.stderr or done.stdout)[-1000:].strip()
            raise Failure(f"{name} ended with status {done.returncode}: {reason}")
        return [json.loads(line) for line in done.stdout.splitlines()]
