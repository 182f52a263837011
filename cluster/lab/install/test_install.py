"""Follows docs/start/install.md and "Grow one server" of docs/operate/operations.md.

Needs root, and the packages of `make deb`. Debian's own libraries are installed beforehand.
"""

import hashlib
import re
import shutil
import time

import pytest

from cluster.lab.harness import ROOT, kill, noise_png, timed
from cluster.lab.install.clinic import (
    INSTALL,
    SHEET,
    Load,
    lines,
    link_in,
    open_clinic,
    open_page,
    store_by_page,
)
from cluster.lab.machines.guide import script

pytestmark = [pytest.mark.usefixtures("namespaces"), pytest.mark.timeout(3600)]
LONGEST_WAIT_SECONDS = 5


@pytest.fixture(autouse=True)
def without_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")


def refused(machine, command, code, words):
    done = machine.run(f"sfmedir {command}", check=False)
    assert (done.returncode, words in done.stderr) == (code, True), done.stderr


def contents(machine):
    """The digests of all files and tables of an export, by their paths."""
    machine.run("rm -rf all; sfmedir export --all all")
    folder = machine.home / "all"
    return {str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).digest()
            for path in folder.rglob("*") if path.is_file()}


def test_init_with_folders_refuses_bad_input_and_outlasts_interruptions(lab, packages):
    with open_clinic(lab, packages, ["server"]) as clinic:
        server = clinic.boot("server")
        server.run(f"{INSTALL}; mkdir /mnt/{{a,b,c,new}}; ln -s a /mnt/same")
        refused(server, "init /mnt/a /mnt/b", 64, "3 to 16")
        refused(server, "init /mnt/a /mnt/b /mnt/c", 64, "--trial")
        refused(server, "init /mnt/a /mnt/b /mnt/same --trial", 64, "the same store")
        refused(server, "init /mnt/a /mnt/b /mnt/none", 66, "no folder")
        assert server.run("find /mnt/?/ /etc/sfmedir -mindepth 1").stdout == ""
        guide = script(ROOT / "docs/start/install.md", "# Install it on one server")
        _, init, _, restore = guide.splitlines()
        init += " --trial"
        for sign in "/mnt/b/sfmedir/label.json", SHEET, "/var/lib/sfmedir/scs-2/identity", \
                "/etc/sfmedir/mcs.toml", "/var/lib/sfmedir/web/web-key.pem":
            server.run(f"{init} & until [ -e {sign} ]; do kill -0 $!; done; kill -9 $!")
        refused(server, "init /mnt/a /mnt/b /mnt/new --trial", 64, "was interrupted")
        assert "NOT survive the loss of the one disk" in server.run(init).stdout
        refused(server, "init /mnt/a /mnt/b /mnt/c --trial", 64, "already")
        assert "confirm-sheet" in server.run("! sfmedir status").stdout
        server.run("test -z \"$(find /var/lib/sfmedir -name 'seal.key*')\"\n"
                   "ls /etc/credstore.encrypted/sfmedir-{mcs,mo,mu}.seal-key")
        server.put(noise_png(lab.root / "one.png"))
        server.run(f"sfmedir upload one.png; mv {SHEET} sheet; sfmedir check /mnt/? --key sheet")
        before = contents(server)

        server.run("systemctl stop 'sfmedir-*'; rm -r /etc/sfmedir/* /etc/credstore/* .config"
                   " /mnt/c /var/lib/sfmedir/*\n"
                   "systemd-tmpfiles --create --prefix /var/lib/sfmedir")
        refused(server, "init /mnt/new /mnt/a /mnt/b --trial", 65, "sfmedir restore")
        server.run(f"{restore} --rekey new-sheet <sheet")
        assert contents(server) == before
        # The restore does not wait until the lost folder's shadows are rebuilt.
        server.retry("the repair", "sfmedir check /mnt/{a,b,new} --key new-sheet", seconds=300,
                     pause=2)


def test_one_server_with_three_buckets_is_installed_rebooted_and_restored(lab, packages, options):
    with open_clinic(lab, packages, ["server", "new"]) as clinic:
        buckets = [clinic.bucket() for _ in range(4)]
        server = clinic.boot("server")
        stores = clinic.options(server, buckets[:3])
        installing, _ = timed(lambda: server.run(INSTALL))
        wrong = stores.replace(f"{buckets[2].host}.key", f"{buckets[0].host}.key")
        refused(server, f"init {wrong}", 69, "--credentials")
        refused(server, f"init {wrong.replace(buckets[2].url, buckets[0].url + '/')}", 64, "same")
        assert not any(bucket.contents() for bucket in buckets)

        began = time.monotonic()
        text = server.run(f"sfmedir init {stores}").stdout
        starting = time.monotonic() - began
        assert text.count("has NO Object Lock") == 3
        server.run(f"rm {SHEET}; sync")
        with open_page(link_in(text)) as page:
            store_by_page(page, noise_png(lab.root / "first.png"))
            print(f"  packages {installing:.0f} s, init {starting:.0f} s, the first picture after "
                  f"{installing + time.monotonic() - began:.0f} s")
        (options.out / "init.txt").write_text(text)
        server.pull_plug()
        booting, _ = timed(lambda: (server.plug_in(), server.run("sfmedir status --wait 120")))
        assert len(lines(server, "ls", "series")) == 1
        memory = server.run("for one in $(pgrep sfmedir-); do cat /proc/$one/smaps_rollup; done")
        kibibytes = sum(map(int, re.findall(r"Pss: +(\d+)", memory.stdout)))
        users = set(server.run("ps -o user:30= -p $(pgrep -d, sfmedir-)").stdout.split())
        print(f"  healthy {booting:.0f} s after a boot; {len(users)} users; {kibibytes >> 10} MiB")
        assert len(users) == 9 and "root" not in users

        if options.data:
            shutil.copytree(options.data, server.home / "real")
            server.run("sfmedir upload real --label source=real")
        server.run("sfmedir dev phantom --archive --out more --count 6; sfmedir upload more\n"
                   "sfmedir label --import more/labels.csv")
        end = time.monotonic() + 90
        before = contents(server)
        # This time is the promise.
        time.sleep(end - time.monotonic())
        server.pull_plug()
        kill(buckets[0].process)

        new = clinic.boot("new")
        (new.home / "sheet").write_text("\n".join(re.findall(r"(?m)^ *\d: .*", text)) + "\n")
        stores = clinic.options(new, buckets[1:])
        seconds, done = timed(
            lambda: new.run(f"{INSTALL}; sfmedir restore --install {stores} --key - <sheet"))
        (options.out / "restore.txt").write_text(done.stderr + done.stdout)
        assert contents(new) == before
        print(f"  restored in {seconds:.0f} s: all {len(before)} files of the export are identical")

        server.plug_in()
        for machine in server, new:
            machine.put(noise_png(lab.root / "later.png"))
        assert server.run("sfmedir upload later.png --timeout 10", check=False).returncode
        assert "taken it over" in server.run("sfmedir status", check=False).stdout
        new.run("sfmedir upload later.png; sfmedir admin acknowledge; sfmedir status --wait 120")
        new.retry("the repair", "sfmedir admin node remove scs-1", seconds=300, pause=2)


def grow(server, others, stores):
    server.run(script(ROOT / "docs/operate/operations.md", "## Grow one server"))
    for machine, store, drained in zip(others, stores, [None, None, 2, 3]):
        machine.put(server.home / f"{machine.name}.join")
        machine.run(f"sfmedir join {machine.name}.join --store {store}")
        if drained:
            slave = f"scs-{drained}"
            server.run(f"sfmedir admin node drain {slave} --wait; sfmedir node remove {slave}\n"
                       f"sfmedir admin member revoke {slave}\n"
                       f"systemctl disable --now sfmedir-scs@{drained}")


def replace_slave(desk, machine, store):
    """Gives the slave a new key, and then a new machine with its former bucket."""
    def admit():
        desk.run("sfmedir admin member revoke scs-e; rm -f e.join\n"
                 "sfmedir admin member add scs-e --role scs --out e.join")
        machine.put(desk.home / "e.join")

    admit()
    machine.run(f"sfmedir join e.join --store {store}")
    machine.run("systemctl stop sfmedir-scs; rm -r /etc/sfmedir/* /var/lib/sfmedir/scs/*")
    admit()
    refused(machine, f"join e.join --store {store}", 65, "--take-over")
    machine.run(f"sfmedir join e.join --store {store} --take-over")
    desk.retry("the slave", "grep -E 'scs-e .* ok' <(sfmedir status)", seconds=120, pause=2)


def test_one_server_grows_under_load_and_then_survives_the_loss_of_each_machine(
        lab, packages, options):
    names = ["server", "desk", "b", "c", "d", "e"]
    with open_clinic(lab, packages, names) as clinic:
        server, desk, *others = machines = [clinic.boot(name) for name in names]
        for machine in machines:
            machine.run(INSTALL)
        server.run(f"sfmedir init {clinic.options(server, [clinic.bucket() for _ in range(3)])}\n"
                   f"rm {SHEET}\n"
                   "sfmedir admin member add anna --role reader,uploader,admin,operator,officer"
                   " --out anna")
        desk.put(server.home / "anna")
        desk.run("sfmedir login anna --no-passphrase")
        stores = [clinic.options(machine, [clinic.bucket()]) for machine in others]
        with Load(lab, desk, [server]) as load:
            grow(server, others, stores)
        print(f"  growing: {load}")
        loads = [load]
        daemons = lines(desk, "status --wait 120", "daemon")
        assert len([one for one in daemons if one["state"] == "ok"]) == 13
        assert len(lines(desk, "status", "slave")) == 5
        (options.out / "status.txt").write_text(desk.run("sfmedir status").stdout)
        desk.put(server.home / "e.join")
        refused(desk, "join e.join", 77, "used or expired")

        for machine in server, *others:
            with Load(lab, desk, [server, others[0]]) as load:
                machine.pull_plug()
                seconds, status = timed(lambda: desk.run("sfmedir status", check=False))
                load.wait_for_calls(15)
            assert status.returncode == 1, status.stdout
            load.seconds["status"] = [seconds]
            print(f"  without {machine.name}: {load}")
            loads.append(load)
            machine.plug_in()
            desk.run("sfmedir status --wait 180")

        clinic.machines.remove(server)
        refused(desk, "admin member revoke mo-1", 69, "promote")
        others[0].run(script(ROOT / "docs/runbooks/kce-sealed.md", "## Promote the standby"))
        desk.run("sfmedir admin member add ben --role reader --out ben")
        replace_slave(desk, others[-1], stores[-1])
        stored = {hashlib.sha256(path.read_bytes()).digest()
                  for one in loads for path in one.stored}
        assert not [one.failures for one in loads if one.failures]
        assert stored <= set(contents(desk).values())
        print(f"  all {len(stored)} pictures are identical without the first server")
        assert max(one.longest for one in loads[1:]) <= LONGEST_WAIT_SECONDS
