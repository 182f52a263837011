#!/usr/bin/env python3
"""Installs and runs a cluster on booted Debian machines as docs/operations.md says.

The commands come from the guide itself. Pictures are stored while every node is restarted, and
while a slave and the leading master are replaced. Then the power of all machines fails. Officers
share, erase, split the seal key and restore the key control entity. A gateway and a web server
join, and all pictures are compared.
At last one fresh machine follows "Install it" of the README.
Needs root, systemd-container, mmdebstrap, iproute2, and the packages of `make deb`.

JSON: one line {"type":"machines"} with
  machines, boot_seconds
  readme_seconds, readme_commands    from `apt install` until the first picture is stored
  readme_debian_packages, readme_debian_bytes
                                     what apt installed besides; it was downloaded beforehand
  install_seconds, commands          the guide's first day; Debian's libraries were installed
  exposure                           `systemd-analyze security` for each unit
  STEP_seconds, STEP_calls, STEP_failed_calls, STEP_longest_call_seconds
                                     for restart, replace_slave and replace_master
  power_cut_seconds                  from power-on of all nodes until the first answer
  people_seconds, officers_seconds, restore_kce_seconds, gateway_seconds, web_seconds
  pictures, identical, seconds, problem

Exit status: 0 ok, 1 a step failed, 2 this machine cannot boot others (0 with --ci).
"""

import argparse
import json
import pathlib
import re
import sys
import time

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
sys.path.insert(0, str(HERE.parent / "chaos"))

from isolation import IMPOSSIBLE, Impossible  # noqa: E402
from machines import MachineFailed, check_namespaces, run_machines, say  # noqa: E402
from officers import Officers  # noqa: E402
from pictures import QUERY, Load, Pictures  # noqa: E402
from steps import GuideChanged, count_commands, script  # noqa: E402
from system import debian, dependencies  # noqa: E402

GUIDE = ROOT / "docs/operations.md"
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


class Test:
    """The steps, and what they measured."""

    def __init__(self, machines, packages, is_small):
        self._machines = machines
        self._admin = machines["admin"]
        self._packages = packages
        self._is_small = is_small
        self._pictures = Pictures(self._admin)
        self._officers = Officers(self._admin, machines["kce-1"])
        self._failures = []
        self.figures = {"type": "machines", "machines": len(machines.all)}

    def run(self):
        self._timed("boot", f"{len(self._machines.all)} machines booted", self._machines.boot)
        self._timed("install", "the cluster is installed and healthy", self._install)
        self._check_units()
        self._timed("people", "two officers and a clinician joined", self._officers.join)
        self._pictures.store(4 if self._is_small else 12)
        self._under_load("restart", "all nodes were restarted in turn", self._restart)
        self._under_load("replace_slave", "a slave was replaced", self._replace_slave)
        self._under_load("replace_master", "the leader was replaced", self._replace_master)
        self._cut_power()
        self._admin.run("sfmedir status --wait 120")
        self._admin.run(script(GUIDE, "### Check a backup"))
        self._timed("officers", "officers shared, erased and audited", self._share_and_erase)
        self._timed("restore_kce", "the KCE was restored with three shares", self._restore_kce)
        self._timed("gateway", "a gateway joined and listens", self._add_gateway)
        self._timed("web", "a web server joined, and a link listed the cases", self._add_web_server)
        self._compare()
        if not self._is_small:
            self._follow_readme()
        if self._failures:
            raise MachineFailed("calls failed:\n" + "\n".join(self._failures))

    def _timed(self, key, text, step):
        began = time.monotonic()
        step()
        seconds = time.monotonic() - began
        self.figures[f"{key}_seconds"] = round(seconds, 1)
        say(f"{seconds:6.1f} s  {text}")

    def _under_load(self, key, text, step):
        with Load(self._pictures) as load:
            self._timed(key, text, step)
        self.figures |= {f"{key}_calls": load.calls, f"{key}_failed_calls": len(load.failures)}
        longest = self.figures[f"{key}_longest_call_seconds"] = round(load.longest_seconds, 1)
        self._failures += load.failures
        say(f"{len(load.failures)} of {load.calls} calls failed; the longest took {longest} s")

    def _follow_readme(self):
        fresh = self._machines["fresh"]
        fresh.put(*self._packages, min(self._admin.home.glob("pictures/1/*.png")))
        fresh.run("mkdir pictures; mv ./*.png pictures")
        for machine in set(self._machines.all) - {fresh}:
            self._machines.remove(machine)
        fresh.run("echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/yes")
        sizes = fresh.run("stat --format=%s /var/cache/apt/archives/*.deb").stdout.split()
        steps = script(ROOT / "README.md", "## Install it")
        count = count_commands(steps)
        self.figures |= {
            "readme_commands": count,
            "readme_debian_packages": len(sizes),
            "readme_debian_bytes": sum(map(int, sizes)),
        }
        text = f"README: first picture after {count} commands, with {len(sizes)} Debian packages"
        self._timed("readme", text, lambda: fresh.run(steps))
        fresh.run("sfmedir query pictures/* -k 1 --out found; cmp found/* pictures/*")

    def _install(self):
        self._admin.put(*self._packages)
        steps = script(GUIDE, "## The first day")
        self.figures["commands"] = count_commands(steps)
        if self._is_small:
            if "machines=$nodes" not in steps:
                raise GuideChanged("the first day has no line 'machines=$nodes'")
            steps = steps.replace("machines=$nodes", f"machines='{' '.join(SLAVES)}'")
        self._admin.run(steps)

    def _check_units(self):
        for role in ROLES:
            self._check_unit(self._machines[f"{role}-1"], role)
        say(f"the exposure of each unit is at most {max(self.figures['exposure'].values())}")

    def _check_unit(self, machine, role):
        unit = f"sfmedir-{role}"
        report = machine.run(f"systemd-analyze security {unit}").stdout
        level = float(re.search(r"Overall exposure level for \S+ ([\d.]+)", report)[1])
        self.figures.setdefault("exposure", {})[unit] = level
        if level > MAXIMUM_EXPOSURE:
            raise MachineFailed(f"the exposure of {unit} is {level}, above {MAXIMUM_EXPOSURE}")

    def _add_gateway(self):
        self._officers.decide(
            "sfmedir admin member add gateway-1 --role gateway --out sfmedir-pacs.join"
        )
        machine = self._machines["mo-1"]
        machine.put(self._admin.home / "sfmedir-pacs.join")
        machine.run(
            "install -D -m 600 -t /etc/credstore sfmedir-pacs.join\n"
            "cp /usr/share/doc/sfmedir*/examples/pacs.toml /etc/sfmedir/\n"
            "systemctl restart sfmedir-pacs\n"
            ": </dev/tcp/127.0.0.1/11112"
        )

    def _add_web_server(self):
        self._officers.decide("sfmedir admin member add web-1 --role web --out sfmedir-web.join")
        machine = self._machines["mu-1"]
        machine.put(self._admin.home / "sfmedir-web.join")
        machine.run(
            "install -D -m 600 -t /etc/credstore sfmedir-web.join\n"
            "cp /usr/share/doc/sfmedir*/examples/web.toml /etc/sfmedir/\n"
            "systemctl start sfmedir-web\n"
            "systemctl reload sfmedir-web"
        )
        self._check_unit(machine, "web")
        settings = r'web = "mu-1.example:7406"\nweb_node = "web-1"'
        self._officers.run("anna", f"sed -i '1i {settings}' ~/.config/sfmedir/cli.toml")
        link = self._officers.run("anna", "sfmedir login --browser").stdout.strip()
        curl = "curl -sSf -b cookies -c cookies --oauth2-bearer"
        api = "http://127.0.0.1:7480/api"
        token = json.loads(machine.run(f"{curl} {link[-64:]} -d '' {api}/session").stdout)["token"]
        if not json.loads(machine.run(f"{curl} {token} {api}/cases").stdout)["cases"]:
            raise MachineFailed("the web server lists no case")

    def _restart(self):
        self._admin.run(script(GUIDE, "### Upgrade or restart"))

    def _replace_slave(self):
        self._machines.remove(self._machines["scs-4"])
        self._admin.run(script(GUIDE, "### Prepare a machine", "### Replace a slave"))
        self._officers.decide("sfmedir admin member revoke scs-4")

    def _replace_master(self):
        self._admin.run("until sfmedir admin node transfer mcs-2; do sleep 1; done", seconds=60)
        machine = self._machines["mcs-2"]
        if self._is_small:
            # The machine also has a slave. Without its file the master does not start again.
            machine.run("rm /etc/sfmedir/mcs.toml; systemctl kill --signal=KILL sfmedir-mcs")
        else:
            self._machines.remove(machine)
        self._officers.decide("sfmedir admin member revoke mcs-2")
        self._admin.run(script(GUIDE, "### Prepare a machine", "### Replace a master"))

    def _cut_power(self):
        def start():
            self._machines.boot()
            self._admin.run(f"until {QUERY}; do sleep 0.2; done", seconds=300)

        self._machines.cut_power()
        self._timed("power_cut", "after a power failure: first answer", start)

    def _share_and_erase(self):
        image, _ = self._pictures.paths.popitem()
        self._officers.share_and_erase(image)

    def _restore_kce(self):
        self._officers.split_and_restore()
        # The comparison must use keys from the restored key store.
        self._machines["mu-1"].run("systemctl restart sfmedir-mu")
        self._admin.run("sfmedir status --wait 120")

    def _compare(self):
        paths = self._pictures.paths
        lost = [path for image, path in paths.items() if not self._pictures.is_intact(image)]
        self.figures |= {"pictures": len(paths), "identical": len(paths) - len(lost)}
        if lost:
            raise MachineFailed(f"pictures are missing or changed: {' '.join(lost)}")
        self._pictures.check_comparison()
        say(f"all {len(paths)} pictures are identical to their files")


def parse_arguments():
    first, _, rest = __doc__.partition("\n\n")
    parser = argparse.ArgumentParser(
        description=first, epilog=rest, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--ci", action="store_true", help="use six machines, and omit the README")
    parser.add_argument(
        "--packages", type=pathlib.Path, default=ROOT / ".build-deb", help="default: .build-deb"
    )
    parser.add_argument("--json", action="store_true", help="print one line of JSON at the end")
    parser.add_argument("--keep", action="store_true", help="keep the machines' disks")
    return parser.parse_args()


def run(arguments):
    check_namespaces()
    packages = sorted(arguments.packages.glob("*.deb"))
    if not packages:
        sys.exit(f"machines: {arguments.packages} has no packages; run: make deb")
    say("preparing Debian for the machines")
    libraries = dependencies(packages)
    system = debian(installed=libraries)
    plan = [(names, system) for names in (SMALL if arguments.ci else FULL)]
    if not arguments.ci:
        plan.append((["fresh"], debian(downloaded=libraries)))

    def body(machines):
        began = time.monotonic()
        test = Test(machines, packages, arguments.ci)
        problem = None
        try:
            test.run()
        except (MachineFailed, GuideChanged) as failure:
            problem = str(failure)
            machines.print_logs()
            say(problem)
        test.figures |= {"seconds": round(time.monotonic() - began, 1), "problem": problem}
        if arguments.json:
            print(json.dumps(test.figures), flush=True)
        return 1 if problem else 0

    return run_machines(plan, body, arguments.keep)


def main():
    arguments = parse_arguments()
    try:
        status = run(arguments)
    except Impossible as problem:
        say(problem)
        status = IMPOSSIBLE
    if status == IMPOSSIBLE:
        say("SKIPPED: this machine cannot boot others with systemd-nspawn")
        return 0 if arguments.ci else status
    return status


if __name__ == "__main__":
    sys.exit(main())
