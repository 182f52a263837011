"""What checks, chaos tests and benchmarks share. It needs only the standard library."""

from .devcluster import (
    COMMAND_SECONDS,
    DEFAULT_MODEL,
    ENCODER,
    PROGRAMS,
    ROOT,
    DevCluster,
    json_lines,
)
from .files import certificate, noise_png
from .lab import Lab
from .ports import HOST, free_port, listens
from .processes import kill, peak_mebibytes, run
from .usage import processor_seconds
from .waiting import Failure, in_background, is_empty, join, timed, wait_for

__all__ = [
    "COMMAND_SECONDS", "DEFAULT_MODEL", "ENCODER", "HOST", "PROGRAMS", "ROOT", "DevCluster",
    "Failure", "Lab", "certificate", "free_port", "in_background", "is_empty", "join", "json_lines",
    "kill", "listens", "noise_png", "peak_mebibytes", "processor_seconds", "run", "timed",
    "wait_for",
]
