"""The value of the cluster fixture."""

import contextlib
import os
import subprocess
import tempfile
from pathlib import Path

from .devcluster import PROGRAMS, DevCluster
from .nginx import start_nginx
from .ports import HOST, free_port
from .processes import kill
from .waiting import Failure, wait_for

# Debug builds start slowly beside a compiler.
START_SECONDS = 300
# With the default of 200 ms, the timers of an idle master cost more than all other daemons.
SLOW_ELECTIONS = "election_milliseconds = 800\n"


class Lab(contextlib.ExitStack):
    """Starts clusters and other servers below the folder `root`, and ends them when it closes."""

    def __init__(self, root, caches=True, proxy_tls=None, programs=PROGRAMS, slow_elections=False):
        """With a key and a certificate in `proxy_tls`, each web server is behind nginx."""
        super().__init__()
        self.root = root
        self.programs = programs
        self._caches = caches
        self._proxy_tls = proxy_tls
        self._slow_elections = slow_elections

    def folder(self):
        """Returns a new, empty folder."""
        return Path(tempfile.mkdtemp(dir=self.root))

    def cluster(self, *options, folder=None, checks_pixels=False, **tables):
        """Starts a `DevCluster` with these options of `sfmedir dev up`.

        `tables` has additions to the configuration of each role, such as scs="[bucket] ...".
        Its pictures count as synthetic, unless `checks_pixels` asks for the default of a real site.
        """
        options += ("--no-synthetic",) * checks_pixels
        folder = folder or self.folder()
        cluster = DevCluster(self.programs, folder, "--wait", START_SECONDS, *options)
        if self._slow_elections:
            tables |= {role: SLOW_ELECTIONS + tables.get(role, "") for role in ("mcs", "witness")}
        for role, text in tables.items():
            (cluster.folder / "config").mkdir(parents=True, exist_ok=True)
            (cluster.folder / f"config/{role}.add.toml").write_text(text)
        if not self._caches:
            cluster.without_cache()
        self.callback(cluster.dev, "down", check=False)
        cluster.up()
        if self._proxy_tls and "--no-web" not in options:
            start_nginx(self, cluster, *self._proxy_tls)
        return cluster

    def start(self, *command, ready=None, log=None, environment=None, **options):
        """Starts a program, waits until `ready()` is true, and returns its `Popen`."""
        name = Path(command[0]).name
        log = log or self.folder() / f"{name}.log"
        with log.open("a") as output:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            process = subprocess.Popen(
                [str(word) for word in command], env=os.environ | (environment or {}),
                **streams | options)
        self.callback(kill, process)

        def has_started():
            if process.poll() is not None:
                output = log.read_text(errors="replace")[-2000:]
                raise Failure(f"{name} ended with status {process.returncode}:\n{output}")
            return ready()

        if ready:
            wait_for(f"the start of {name}", has_started, seconds=START_SECONDS)
        return process

    def daemon(self, program, config):
        """Starts a daemon of SFMedIR, and waits until it serves. Its log is beside `config`."""
        log = config.with_suffix(".log")
        log.touch()
        earlier = log.stat().st_size
        return self.start(self.programs / program, "--config", config, log=log,
                          ready=lambda: b"serving" in log.read_bytes()[earlier:])

    def add_node(self, cluster, node, role, **settings):
        """Admits and starts a daemon like the first of its role. Returns address and process."""
        address = f"{HOST}:{free_port()}"
        config = cluster.admit(
            node, role, like=f"config/{role}-1.toml", node=node, listen=address, **settings)
        return address, self.daemon(f"sfmedir-{role}", config)
