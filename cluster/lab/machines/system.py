"""Installs the Debian systems that machines boot, and keeps them in .build-machines."""

import hashlib
import re
import shutil

from cluster.lab.harness import ROOT, run

FOLDER = ROOT / ".build-machines"
BOOTABLE = ["systemd-sysv", "dbus", "openssh-server", "curl"]
# Each machine accepts the key that all have, and knows all others. The default key exchange is
# slow.
PREPARE = """
rm -f /etc/machine-id && touch /etc/machine-id
mkdir -m 700 -p ~root/.ssh && cd ~root/.ssh
ssh-keygen -q -t ed25519 -N '' -f id_ed25519
cp id_ed25519.pub authorized_keys
echo "* $(cut -d' ' -f1,2 /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts
echo 'KexAlgorithms curve25519-sha256' >/etc/ssh/ssh_config.d/fast.conf
systemctl mask -q console-getty.service apt-daily.timer apt-daily-upgrade.timer \\
  e2scrub_all.timer fstrim.timer
rm /etc/dpkg/dpkg.cfg.d/99mmdebstrap
"""


def dependencies(packages):
    """Returns the Debian packages that these packages need, without each other."""
    names = set()
    for package in packages:
        text = run("dpkg-deb", "-f", package, "Depends").stdout
        names |= {re.split(r"[ (|]", part.strip())[0] for part in text.split(",") if part.strip()}
    return sorted(name for name in names if not name.startswith("sfmedir"))


def debian(installed=(), downloaded=()):
    """Returns the folder of a minimal system, and installs it if it does not exist yet.

    Machines cannot reach Debian's archive. They can install the `downloaded` packages, because
    these are in apt's cache with all that they need or recommend.
    """
    options = ["--variant=apt", f"--include={','.join([*BOOTABLE, *installed])}"]
    options += ["--dpkgopt=force-unsafe-io", '--aptopt=Acquire::Retries "5"']
    options += ['--customize-hook=chroot "$1" sh -ec "$PREPARE"']
    if downloaded:
        apt = "APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq"
        download = f"{apt} install --download-only --install-recommends {' '.join(downloaded)}"
        options += ["--skip=cleanup/apt", f"--customize-hook={apt} clean && {download}"]
    system = FOLDER / hashlib.sha256(repr([options, PREPARE]).encode()).hexdigest()[:12]
    if not system.exists():
        FOLDER.mkdir(exist_ok=True)
        unfinished = system.with_suffix(".new")
        shutil.rmtree(unfinished, ignore_errors=True)
        # In a namespace of its own, an interrupted installation leaves no mounts behind.
        command = ["unshare", "--mount", "env", f"PREPARE={PREPARE}", "mmdebstrap", "--quiet"]
        run(*command, *options, "bookworm", str(unfinished), seconds=1800)
        unfinished.rename(system)
    return system
