"""Installs and runs a cluster on booted Debian machines as docs/operate/operations.md says.

The commands come from the guide itself. Pictures are stored while every node is restarted, and
while a slave and the leading master are replaced. Then the power of all machines fails. Officers
share, erase, split the seal key and restore the key control entity. A gateway and a web server
join, and all pictures are compared.
Needs root, systemd-container, mmdebstrap, iproute2, and the packages of `make deb`.

The figures are also in OUT/machines.json:
  machines, boot_seconds
  install_seconds, commands          the guide's first day; Debian's libraries were installed
  exposure                           `systemd-analyze security` for each unit
  STEP_seconds, STEP_calls, STEP_failed_calls, STEP_longest_call_seconds
                                     for restart, replace_slave and replace_master
  power_cut_seconds                  from power-on of all nodes until the first answer
  people_seconds, officers_seconds, restore_kce_seconds, gateway_seconds, web_seconds
  pictures, identical
"""

import json
import re

import pytest

from cluster.lab.harness import ROOT, timed
from cluster.lab.machines.guide import count_commands, script
from cluster.lab.machines.machines import network_of_machines
from cluster.lab.machines.officers import Officers
from cluster.lab.machines.pictures import QUERY, Load, Pictures
from cluster.lab.machines.system import debian, dependencies

GUIDE = ROOT / "docs/operate/operations.md"
ROLES = ["kce", "mcs", "witness", "scs", "mo", "mu"]
SLAVES = [f"scs-{number}" for number in range(1, 6)]
# The names of each machine.
FULL = [[name] for name in ("admin", *SLAVES, "scs-6", "mcs-1", "mcs-2", "mcs-3", "witness-1")]
FULL += [["kce-1"], ["mo-1"], ["mu-1"]]
# A machine can run one slave and one voter.
SMALL = [
    ["admin", "scs-6", "mcs-3"],
    ["scs-1", "mcs-1"],
    ["scs-2", "mcs-2"],
    ["scs-3", "witness-1"],
    ["scs-4"],
    ["scs-5", "kce-1", "mo-1", "mu-1"],
]
MAXIMUM_EXPOSURE = 1.5


class Installation:
    """A cluster on machines, with its people and the figures of their work."""

    def __init__(self, machines, packages, is_small):
        self._machines = machines
        self._admin = machines["admin"]
        self._packages = packages
        self._is_small = is_small
        self.pictures = Pictures(self._admin)
        self.officers = Officers(self._admin, machines["kce-1"])
        self.failed_calls = []
        self.figures = {"machines": len(machines.all)}

    def timed(self, key, text, work):
        seconds, _ = timed(work)
        self.figures[f"{key}_seconds"] = round(seconds, 1)
        print(f"  {seconds:6.1f} s  {text}")

    def under_load(self, key, text, work):
        with Load(self.pictures) as load:
            self.timed(key, text, work)
        self.figures |= {f"{key}_calls": load.calls, f"{key}_failed_calls": len(load.failures)}
        longest = self.figures[f"{key}_longest_call_seconds"] = round(load.longest_seconds, 1)
        self.failed_calls += load.failures
        print(f"  {len(load.failures)} of {load.calls} calls failed; the longest took {longest} s")

    def install(self):
        self._admin.put(*self._packages)
        steps = script(GUIDE, "## The first day")
        self.figures["commands"] = count_commands(steps)
        if self._is_small:
            assert '"kce-1 $nodes"' in steps, "the guide has changed"
            steps = steps.replace('"kce-1 $nodes"', f"'{' '.join(SLAVES)}'")
        self._admin.run(steps)

    def check_units(self):
        for role in ROLES:
            self._check_unit(self._machines[f"{role}-1"], role)
        print(f"  the exposure of each unit is at most {max(self.figures['exposure'].values())}")

    def _check_unit(self, machine, role):
        unit = f"sfmedir-{role}"
        report = machine.run(f"systemd-analyze security {unit}").stdout
        level = float(re.search(r"Overall exposure level for \S+ ([\d.]+)", report)[1])
        self.figures.setdefault("exposure", {})[unit] = level
        assert level <= MAXIMUM_EXPOSURE, unit

    def _admit(self, node):
        self.officers.decide(
            f"sfmedir admin member add {node} --role {node[:-2]} --out {node}.join")

    def _join(self, node, machine):
        self._admit(node)
        machine.put(self._admin.home / f"{node}.join")
        machine.run(f"sfmedir join {node}.join")

    def add_gateway(self):
        self._join("gateway-1", self._machines["mo-1"])
        self._machines["mo-1"].run(": </dev/tcp/127.0.0.1/11112")

    def add_web_server(self):
        machine = self._machines["mu-1"]
        self._join("web-1", machine)
        machine.run("systemctl reload sfmedir-web")
        self._check_unit(machine, "web")
        self._admin.retry("the directory", "HOME=/srv/anna sfmedir login --browser")
        link = self.officers.run("anna", "sfmedir login --browser").stdout.strip()
        curl = "curl -sSfk -b cookies -c cookies --oauth2-bearer"
        api = "https://127.0.0.1:7480/api"
        token = json.loads(machine.run(f"{curl} {link[-64:]} -d '' {api}/session").stdout)["token"]
        assert json.loads(machine.run(f"{curl} {token} {api}/cases").stdout)["cases"]

    def restart(self):
        self._admin.run(script(GUIDE, "### Upgrade or restart"))

    def replace_slave(self):
        self._machines.remove(self._machines["scs-4"])
        self._admit("scs-6")
        self._admin.run(script(GUIDE, "### Prepare a machine", "### Replace a slave"))
        self.officers.decide("sfmedir admin member revoke scs-4")

    def replace_master(self):
        self._admin.retry("mcs-2 to lead", "sfmedir admin node transfer mcs-2", seconds=60)
        machine = self._machines["mcs-2"]
        if self._is_small:
            # The machine also has a slave. Without its file the master does not start again.
            machine.run("rm /etc/sfmedir/mcs.toml; systemctl kill --signal=KILL sfmedir-mcs")
        else:
            self._machines.remove(machine)
        self.officers.decide("sfmedir admin member revoke mcs-2")
        self._admit("mcs-3")
        self._admin.run(script(GUIDE, "### Prepare a machine", "### Replace a master"))

    def cut_power(self):
        def start():
            self._machines.boot()
            self._admin.retry("the first answer", QUERY, seconds=300)

        self._machines.cut_power()
        self.timed("power_cut", "after a power failure: first answer", start)

    def share_and_erase(self):
        image, _ = self.pictures.paths.popitem()
        self.officers.share_and_erase(image)

    def restore_kce(self):
        self.officers.split_and_restore()
        # The comparison must use keys from the restored key store.
        self._machines["mu-1"].run("systemctl restart sfmedir-mu")
        self._admin.run("sfmedir status --wait 120")

    def compare(self):
        paths = self.pictures.paths
        lost = [path for image, path in paths.items() if not self.pictures.is_intact(image)]
        self.figures |= {"pictures": len(paths), "identical": len(paths) - len(lost)}
        assert lost == [], "pictures are missing or changed"
        self.pictures.check_comparison()
        print(f"  all {len(paths)} pictures are identical to their files")


@pytest.fixture
def plan(namespaces, packages, options):
    libraries = dependencies(packages)
    system = debian(installed=libraries)
    if options.six_machines:
        return [(names, system) for names in SMALL]
    return [(names, system) for names in FULL]


@pytest.mark.timeout(2 * 3600)
def test_operators_who_follow_the_guides_lose_no_call_and_no_picture(lab, plan, packages, options):
    with network_of_machines(lab, plan) as machines:
        site = Installation(machines, packages, options.six_machines)
        lab.callback(lambda: (options.out / "machines.json").write_text(json.dumps(site.figures)))
        site.timed("boot", f"{len(machines.all)} machines booted", machines.boot)
        site.timed("install", "the cluster is installed and healthy", site.install)
        site.check_units()
        site.timed("people", "two officers and a clinician joined", site.officers.join)
        site.pictures.store(4 if options.six_machines else 12)

        site.under_load("restart", "all nodes were restarted in turn", site.restart)
        site.under_load("replace_slave", "a slave was replaced", site.replace_slave)
        site.under_load("replace_master", "the leader was replaced", site.replace_master)
        site.cut_power()
        machines["admin"].run("sfmedir status --wait 120")
        machines["admin"].run(script(GUIDE, "### Check the archive"))

        site.timed("officers", "officers shared, erased and audited", site.share_and_erase)
        site.timed("restore_kce", "the KCE was restored with three shares", site.restore_kce)
        site.timed("gateway", "a gateway joined and listens", site.add_gateway)
        site.timed("web", "a web server joined, and a link listed the cases", site.add_web_server)
        site.compare()
        assert site.failed_calls == []
