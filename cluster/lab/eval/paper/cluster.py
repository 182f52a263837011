"""A development cluster in a scratch folder, and connections to its user's daemon."""

import json
import os
import pathlib
import subprocess
import sys
import tomllib

from paper.running import ROOT, Failure

sys.path.append(str(ROOT / "Tests/Interop"))

from sfmedir_frames import RPCError, Schemas  # noqa: E402
from sfmedir_wire import Connection, tls_context  # noqa: E402

# The errors of a call on a connection. OSError includes timeouts.
CALL_ERRORS = (RPCError, OSError)
COMMAND_SECONDS = 600


class Cluster:
    """Runs inside a `with` statement. `options` are those of `sfmedir dev up`."""

    def __init__(self, run, *options):
        self.folder = run.scratch / "cluster"
        self.schemas = Schemas(ROOT / "Protos")
        self.programs, self._program = run.bin, run.bin / "sfmedir"
        self._options = options
        self._environment = {
            "SFMEDIR_MODEL": str(ROOT / "Models/default.safetensors"), "SFMEDIR_ENCODER": "none"}

    def __enter__(self):
        try:
            self.dev("up", *self._options)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.dev("down", "--wipe", check=False)

    def dev(self, *words, **options):
        """Runs `sfmedir dev WORDS`. Returns its lines of JSON."""
        return self.sfmedir("dev", *words, "--dir", self.folder, **options)

    def command(self, *words, **options):
        """Runs `sfmedir WORDS` as the cluster's person. Returns its lines of JSON."""
        return self.sfmedir(*words, "--config", self.folder / "cli.toml", **options)

    def pid(self, node):
        return json.loads((self.folder / f"run/{node}.json").read_text())["pid"]

    def connect(self):
        """Opens a connection to the user's daemon, for one thread. The caller closes it."""
        settings = tomllib.loads((self.folder / "cli.toml").read_text())
        identity = pathlib.Path(settings["state_directory"]) / "identity"
        files = [identity / f"{name}.pem" for name in ("authority", "certificate", "key")]
        host, port = settings["image_user"].split(":")
        return Connection(
            (host, int(port)), tls_context(*files), self.schemas, settings["cluster"], "mu")

    def sfmedir(self, *words, check=True, environment=None, program="sfmedir"):
        name = f"{program} {words[0]} {words[1]}"
        try:
            done = subprocess.run(
                [self._program.with_name(program), *map(str, words), "--json"],
                stdin=subprocess.DEVNULL,
                capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False,
                env=os.environ | self._environment | (environment or {}))
        except (OSError, subprocess.TimeoutExpired) as problem:
            raise Failure(f"{name}: {problem}") from problem
        if check and done.returncode:
            reason = (done.stderr or done.stdout)[-1000:].strip()
            raise Failure(f"{name} ended with status {done.returncode}: {reason}")
        return [json.loads(line) for line in done.stdout.splitlines()]
