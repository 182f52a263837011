"""A cluster of the chaos tests with metrics, images and a Prometheus."""

import contextlib
import itertools
import shutil

from cluster.chaos.cluster import Cluster, forget
from cluster.lab.alerts.prometheus import METRICS_PORT, Prometheus
from cluster.lab.harness import is_empty, run, wait_for

WAIT_SECONDS = 90
# Each node has its own disk in memory, so that other programs do not change its free space. The
# forecast extends a window of seconds to a week, so a disk with regular writes must be huge.
DISK_MEBIBYTES = 1 << 24
IDLE_DISK_MEBIBYTES = 4096
# A busy machine must not cause elections.
ELECTIONS = "election_milliseconds = 1000\n"
SETTINGS = {
    "mcs": ELECTIONS
    + "fixed_threshold = 2\nfixed_shadows = 4\nspare_slaves = 1\nrepair_after_seconds = 2\n",
    "witness": ELECTIONS + "witness_log_mib = 1\n",
}


class MonitoredCluster(Cluster):
    def __init__(self, template, folder, slow_fsync):
        self.prometheus = None
        super().__init__(template, folder, slow_fsync=slow_fsync)
        self.template = template
        self._seeds = itertools.count(1)

    def prepare(self, lab):
        """Starts everything, with mcs-1 as the leader."""
        for node, role in self.roles.items():
            self.disks[node].make_small(IDLE_DISK_MEBIBYTES if role == "kce" else DISK_MEBIBYTES)
            file = self.folder / "cluster" / "config" / f"{node}.toml"
            metrics = f'\n[metrics]\nlisten = "{self.network.addresses[node]}:{METRICS_PORT}"\n'
            file.write_text(SETTINGS.get(role, "") + file.read_text() + metrics)
        self.network.connect_caller()
        self.prometheus = Prometheus(lab, self)
        self.start(WAIT_SECONDS)
        self.let_lead("mcs-1", WAIT_SECONDS)
        self.upload(4)
        # Coordinator and participant have metrics of calls only after their first call.
        self.call("campaign", "status", program="sfmedir-learn")
        run(*self.client("federation", "status", program="sfmedir-learn"), check=False)
        wait_for("a scrape of each node", lambda: set(self.roles) - self.nodes_with("up == 1"),
                 until=is_empty)

    def nodes_with(self, expression):
        return {labels["node"] for labels in self.prometheus.series(expression)}

    def call(self, *words, **options):
        return run(*self.client(*words, **options), environment=self.programs.environment).stdout

    def upload(self, count, *options):
        """Stores new images."""
        seed = next(self._seeds)
        folder = self.folder / f"images-{seed}"
        words = ["--out", folder, "--count", count, "--seed", 1000 * seed, "--side", 64]
        self.programs.run("sfmedir", "dev", "phantom", *words)
        self.call("upload", folder, *options)

    def kill(self, *nodes):
        for node in nodes:
            self.daemons[node].kill()

    @contextlib.contextmanager
    def stopped(self, *nodes):
        self.kill(*nodes)
        yield
        for node in nodes:
            self.daemons[node].start()

    def copy_disks(self, *nodes):
        """Copies the state folders at one moment, as snapshots of virtual machines do."""
        with self.stopped(*nodes):
            for node in nodes:
                shutil.copytree(self.disks[node].folder, self.folder / "copies" / node)
        self.wait_until_well(WAIT_SECONDS)

    def restore_disks(self, *nodes):
        with self.stopped(*nodes):
            for node in nodes:
                disk = self.disks[node].folder
                forget(disk)
                shutil.copytree(self.folder / "copies" / node, disk, dirs_exist_ok=True)
