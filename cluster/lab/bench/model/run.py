"""Compares the hash network with PyTorch and ONNX Runtime, in alternating rounds on the same cores.

All three use the same architecture, single precision and the same number of threads. The losses
differ slightly: ours uses the codes of 64 training pictures, and PyTorch's uses 32 codes. The first
run installs about 6 GB of Python packages.

The last line of standard output is a JSON object. Ratios above 1 mean that SFMedIR is faster:
  vs_torch_latency_1, vs_ort_latency_1   one picture
  vs_torch_infer_32, vs_ort_infer_32     batches of 32 pictures
  vs_torch_train_32                      training steps
  gflops_fraction                        the speed of training divided by that of matrix products
  others_cpu_percent                     the processor time of other work

Exits with 1 if a program could not be measured.
"""

import argparse
import datetime
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time

from cluster.lab.bench import machine

HERE = pathlib.Path(__file__).resolve().parent
# Numerator, denominator and goal of each ratio. Above 1 means that SFMedIR is faster.
RATIOS = {
    "vs_torch_latency_1": ("torch_latency_1_ms", "latency_1_ms", 2.0),
    "vs_ort_latency_1": ("ort_latency_1_ms", "latency_1_ms", 1.0),
    "vs_torch_infer_32": ("infer_images_per_s", "torch_infer_images_per_s", 1.5),
    "vs_ort_infer_32": ("infer_images_per_s", "ort_infer_images_per_s", None),
    "vs_torch_train_32": ("train_images_per_s", "torch_train_images_per_s", 1.3),
}
FRACTION_GOAL = 0.5
FIGURES = [
    "gflops_fraction",
    "latency_1_ms",
    "infer_images_per_s",
    "train_images_per_s",
    "attack_ms",
    "train_gflops",
    "sgemm_gflops",
    "torch_latency_1_ms",
    "torch_infer_images_per_s",
    "torch_train_images_per_s",
    "ort_latency_1_ms",
    "ort_infer_images_per_s",
]
# For one run of a program, which measures four figures.
TIMEOUT_SECONDS = 600


def measured(command, environment):
    done = subprocess.run(
        command,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_SECONDS,
        env={**os.environ, **environment},
    )
    if done.returncode != 0:
        lines = done.stderr.strip().splitlines()
        raise RuntimeError(
            f"{pathlib.Path(command[0]).name} exited with {done.returncode}: "
            f"{lines[-1] if lines else 'no reason given'}"
        )
    return json.loads(done.stdout.splitlines()[-1])


def rounded(value):
    return float(f"{value:.4g}")


def parse_options():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    program = str(HERE.parents[3] / ".build/release/sfmedir-lab")
    parser.add_argument("--program", default=program, help="the program sfmedir-lab")
    parser.add_argument("--net", default="atto40", choices=["atto40", "small32"])
    parser.add_argument(
        "--size", type=int, default=128, help="side of the pictures in pixels; default 128"
    )
    parser.add_argument("--threads", type=int, default=1, help="threads of each program; default 1")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--seconds", type=float, default=3, help="minimum duration of each measurement"
    )
    return parser.parse_args()


def measure(options):
    """Returns the figures of each round."""
    shape = [f"--{name}={getattr(options, name)}" for name in ("net", "size", "threads", "seconds")]
    ours = [options.program, "bench", "model", "--json", *shape]
    peers = [str(HERE / ".build-python/bin/python3"), str(HERE / "peers.py"), *shape]
    sides = [("ours", ours, {"OPENBLAS_NUM_THREADS": "1"}), ("PyTorch and ONNX Runtime", peers, {})]
    rounds = []
    for number in range(options.rounds):
        figures = {}
        # Alternate the order, because the first program finds a cooler processor.
        for name, command, environment in sides if number % 2 == 0 else reversed(sides):
            print(f"bench-model: round {number + 1} of {options.rounds}, {name}", file=sys.stderr)
            figures |= measured(command, environment)
        rounds.append(figures)
    return rounds


def summary(rounds):
    """Returns medians and ratios for the JSON object."""

    def median(key):
        return rounded(statistics.median(figures[key] for figures in rounds))

    # Compute ratios for each round, because the load of the machine changes between rounds.
    line = {
        ratio: rounded(statistics.median(figures[over] / figures[under] for figures in rounds))
        for ratio, (over, under, _) in RATIOS.items()
    }
    return line | {key: median(key) for key in FIGURES}


def print_table(line, options):
    print(
        f"{options.net}, {options.size} x {options.size}, {options.threads} thread(s), "
        f"medians of {options.rounds} rounds"
    )
    print(f"{'':24}{'ours':>10}{'PyTorch':>10}{'ONNX RT':>10}")
    for name, figure in [
        ("one picture, ms", "latency_1_ms"),
        ("batch of 32, pictures/s", "infer_images_per_s"),
        ("training, pictures/s", "train_images_per_s"),
    ]:
        values = [line.get(prefix + figure) for prefix in ("", "torch_", "ort_")]
        cells = ["-" if value is None else format(value, ".1f") for value in values]
        print(f"{name:24}" + "".join(f"{cell:>10}" for cell in cells))
    print()
    goals = {ratio: goal for ratio, (_, _, goal) in RATIOS.items()}
    for name, goal in (goals | {"gflops_fraction": FRACTION_GOAL}).items():
        print(f"{name:24}{line[name]:>10.2f}" + (f"   goal {goal}" if goal else ""))


def main():
    options = parse_options()
    cores = machine.use_cores(max(1, options.threads))
    facts = machine.facts(cores)
    busy, own, began = machine.busy_seconds(cores), machine.own_seconds(), time.monotonic()
    rounds = measure(options)
    capacity = len(cores) * (time.monotonic() - began)
    others = machine.busy_seconds(cores) - busy - (machine.own_seconds() - own)
    line = summary(rounds) | {
        "net": options.net,
        "size": options.size,
        "batch": 32,
        "threads": options.threads,
        "rounds": options.rounds,
        "torch": rounds[0]["torch"],
        "onnxruntime": rounds[0]["onnxruntime"],
        "others_cpu_percent": round(100 * max(0.0, others) / capacity, 1),
        "machine": facts,
        "date": datetime.datetime.now().astimezone().isoformat(timespec="seconds"),
    }
    print_table(line, options)
    print(json.dumps(line))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (RuntimeError, subprocess.TimeoutExpired, ValueError, KeyError) as problem:
        print(f"bench-model: {problem}", file=sys.stderr)
        sys.exit(1)
    except KeyboardInterrupt:
        sys.exit(130)
