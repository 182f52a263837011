#!/usr/bin/env python3
"""Tests the gateway with DCMTK, Orthanc and pynetdicom: `make check WHAT=pacs DATA=DIR`.

  check.py DIR [store forward refill outage similar sync tls load pseudonyms]

DIR/dicom has the folders native and compressed with any DICOM files, and mr_t1_series with 41
slices of one series. SFMEDIR_BIN names the folder of the programs. Orthanc's DICOM port listens on
all interfaces while the check runs. After a failure the logs are kept.
"""

import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from peers import Failure, Hospital

ROOT = pathlib.Path(__file__).resolve().parents[3]
ENVIRONMENT = ROOT / ".build-pacs"
PACKAGES = ["pynetdicom==3.0.4", "pydicom==3.0.2", "dicom-anonymizer==2.1.0", "numpy", "pillow",
            "pyjpegls==1.5.1", "pylibjpeg[libjpeg,openjpeg]==2.1.0"]


def skip(reason):
    print(f"check-pacs: SKIPPED, nothing was tested: {reason}", file=sys.stderr)
    sys.exit(0)


def install_peers():
    """Continues in a Python environment that has the packages."""
    python = ENVIRONMENT / "bin/python"
    if pathlib.Path(sys.prefix) == ENVIRONMENT:
        return
    commands = [[ROOT / "cluster/install-dependencies.sh", "dcmtk", "orthanc", "python3-venv"]]
    if not python.exists():
        commands.append([sys.executable, "-m", "venv", ENVIRONMENT])
    commands.append([python, "-m", "pip", "install", "-q", *PACKAGES])
    if any(subprocess.run(command, check=False).returncode for command in commands):
        skip("DCMTK, Orthanc or a Python package cannot be installed")
    # pynetdicom has programs with the names of DCMTK's.
    os.environ["PATH"] = "/usr/bin:/usr/sbin:" + os.environ["PATH"]
    os.execv(python, [python, *sys.argv])


def main():
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    data = pathlib.Path(sys.argv[1]).resolve() / "dicom"
    if not (data / "mr_t1_series").is_dir():
        skip(f"there is no {data}/mr_t1_series; set DATA")
    install_peers()
    import steps

    names = sys.argv[2:] or list(steps.STEPS)
    if set(names) - set(steps.STEPS):
        sys.exit(__doc__)
    os.environ.setdefault("SFMEDIR_MODEL", str(ROOT / "Models/default.safetensors"))
    programs = pathlib.Path(os.environ.get("SFMEDIR_BIN") or ROOT / ".build/release").resolve()
    hospital = Hospital(pathlib.Path(tempfile.mkdtemp(prefix="check-pacs-")), programs)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    start = time.monotonic()
    try:
        hospital.start()
        for name in names:
            step = steps.STEPS[name]
            print(f"[{time.monotonic() - start:3.0f} s] {name}: {step.__doc__}", flush=True)
            hospital.restart_gateway()
            try:
                step(hospital, data)
            except (Failure, OSError, subprocess.TimeoutExpired) as error:
                steps.show(name, error, is_good=False)
    finally:
        hospital.stop()
    print(f"check-pacs: {len(steps.missed)} missed, {time.monotonic() - start:.0f} s")
    if steps.missed:
        sys.exit(f"check-pacs: the logs are in {hospital.folder}")
    shutil.rmtree(hospital.folder)


if __name__ == "__main__":
    main()
