"""Follows docs/operate/officers.md and the runbook for a sealed KCE."""

import re

from cluster.lab.harness import ROOT, Failure
from cluster.lab.machines.guide import script

GUIDE = ROOT / "docs/operate/officers.md"
RUNBOOK = ROOT / "docs/runbooks/kce-sealed.md"
PASSPHRASE = "--passphrase-file passphrase"


class Officers:
    """Eva and Omar. Each person has a home folder on the administrator's machine."""

    def __init__(self, admin, key_control):
        self._admin = admin
        self._key_control = key_control

    def run(self, name, commands, check=True):
        return self._admin.run(f"export HOME=/srv/{name}\n{commands}", check)

    def decide(self, command):
        """Runs a command that one officer alone must not be able to finish."""
        alone = self.run("eva", command, check=False)
        signing = re.search(r"sfmedir admin decision --sign \w+", alone.stderr)
        if alone.returncode != 75 or not signing:
            raise Failure(f"'{command}' asked for no second signature: {alone.stderr}")
        self.run("omar", signing[0])
        self.run("eva", command)

    def join(self):
        """Logs both officers in, and adds the clinician Anna."""
        self._admin.run("echo 'only for this test' >passphrase")
        first, ending = script(GUIDE, "## The first officers").split("\n", 1)
        for name in ("eva", "omar"):
            self.run(name, first.replace("eva.join", f"{name}.join {PASSPHRASE}"))
        self._key_control.run(ending)
        add, login, use = script(GUIDE, "## Add a clinician").splitlines()
        self.run("eva", add)
        self.run("anna", f"{login} --no-passphrase\n{use}")

    def share_and_erase(self, image):
        for name in ("eva", "omar"):
            self.run(name, f"sfmedir login {PASSPHRASE}")
        self.decide(script(GUIDE, "## Add a second site"))
        self.run("ida", f"sfmedir login ida.join {PASSPHRASE}")
        self.decide(script(GUIDE, "## Erase files").replace("ID", image))
        self.run("eva", script(GUIDE, "## Share files", "## Read the audit"))

    def split_and_restore(self):
        """Splits the seal key, deletes the KCE's state, and restores it from the slaves."""
        machine = self._key_control
        machine.run(script(RUNBOOK, "## Split the seal key"))
        for number, name in enumerate(("eva", "omar", "ida"), 1):
            machine.run(f"install -D -t /media/{name} /run/shares/share-{number}"
                        f" /run/shares/recovery-sheet-{number}.txt")
        self._unseal()
        self._admin.run(script(ROOT / "docs/operate/operations.md", "#### Copy the slaves"))
        self._admin.run("scp -q -r slaves kce-1:")
        machine.run("systemctl stop sfmedir-kce; rm -r /var/lib/sfmedir/kce/*")
        machine.run(script(RUNBOOK, "## Restore on a new machine"))
        self._wait_until_healthy()

    def _unseal(self):
        is_sealed = "[[ $(systemctl show -P StatusText sfmedir-kce) = 'sealed: 0'* ]]"
        self._key_control.retry("a sealed KCE", is_sealed)
        self._key_control.run(script(RUNBOOK, "## Unseal"))
        self._key_control.run("systemctl start sfmedir-kce", seconds=120)
        # The leader raises this alarm at its next comparison, so `status` may be healthy before.
        has_alarm = "[[ $(sfmedir status 2>&1) = *'root replaced'* ]]"
        self._admin.retry("the alarm for the new sheets", has_alarm)
        self._wait_until_healthy()

    def _wait_until_healthy(self):
        self._admin.retry("a healthy cluster", "sfmedir admin acknowledge; sfmedir status")
