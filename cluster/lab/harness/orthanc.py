"""Orthanc, the PACS of most checks."""

import json
import subprocess
from pathlib import Path
from typing import Any

from cluster.lab.harness.lab import Lab
from cluster.lab.harness.ports import HOST, free_port, listens

# Without it, DCMTK waits 40 ms for an acknowledgement in most messages.
NO_DELAY = {"TCP_NODELAY": "1"}


def start_orthanc(
    lab: Lab, folder: Path, settings: dict[str, Any]
) -> tuple[subprocess.Popen[bytes], str]:
    """Returns the process, and the URL of its REST API. Without a `DicomPort` it has only that."""
    usual = {
        "HttpPort": free_port(),
        "DicomServerEnabled": "DicomPort" in settings,
        # The default of 10 s is too short for a busy machine.
        "DicomScuTimeout": 120,
    }
    settings = usual | settings
    (folder / "orthanc.json").write_text(json.dumps(settings))
    ports = [settings[key] for key in ("HttpPort", "DicomPort") if key in settings]
    process = lab.start(
        "/usr/sbin/Orthanc",
        "orthanc.json",
        cwd=folder,
        environment=NO_DELAY | {"no_proxy": HOST},
        ready=lambda: all(map(listens, ports)),
    )
    return process, f"http://{HOST}:{settings['HttpPort']}"
