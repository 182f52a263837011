"""Runs the benchmarks of RPC and daemons with two builds in turn, and prints their ratios."""

import argparse
import collections
import json
import pathlib
import statistics
import subprocess
import tempfile

from .rpc import certificates

RPC_LOADS = [(1024, 1), (1024, 64), (1 << 20, 4)]
TIMES = ("_ms_", "_seconds")


def report(*command):
    """Returns the last line of JSON."""
    text = subprocess.check_output([*map(str, command)], text=True, timeout=900)
    return json.loads(text.splitlines()[-1])


def lab(folder, *arguments, keys):
    figures = report(folder / "sfmedir-lab", "bench", *arguments, "--json")
    return {key: figures[key] for key in keys}


def rpc(folder, _):
    program = folder / "sfmedir-rpc-bench"
    with tempfile.TemporaryDirectory() as keys:
        certificates.make(keys)
        command = [program, "serve", "--certs", keys]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
            try:
                port = int(server.stdout.readline().split()[1])
                return {
                    f"{size} bytes, {callers} at a time": report(
                        program, "load", "--certs", keys, "--port", port, "--payload", size,
                        "--concurrency", callers, "--seconds", 1, "--warmup", 0.3)["calls_per_s"]
                    for size, callers in RPC_LOADS
                }
            finally:
                server.kill()


def metadata(folder, _):
    kinds = lab(folder, "metadata", "--callers", "1,64", "--seconds", 1, keys=["puts", "reads"])
    return {
        f"{kind}, {run['callers']} at a time": run["calls_per_s"]
        for kind, runs in kinds.items() for run in runs
    }


def e2e(folder, images):
    keys = ["upload_images_per_second", "cpu_ms_per_image", "query_ms_p50"]
    return lab(folder, "e2e", "--images", images, keys=keys)


def failover(folder, _):
    return lab(folder, "failover", "--kills", 8, "--transfers", 8, "--load-seconds", 1,
               keys=["first_write_ms_p50", "transfer_ms_p50"])


def repair(folder, _):
    return lab(folder, "repair", "--images", 200, "--queries", 50, keys=["repair_seconds"])


def main():
    steps = {step.__name__: step for step in [rpc, metadata, e2e, failover, repair]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("before", type=pathlib.Path, help="the folder with the former programs")
    parser.add_argument("after", type=pathlib.Path, help="the folder with the new programs")
    parser.add_argument("--images", required=True, help="a folder with pictures")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--steps", nargs="+", choices=steps, default=list(steps))
    options = parser.parse_args()
    print("new speed / former speed: median (least, most)")
    for name in options.steps:
        ratios = collections.defaultdict(list)
        for number in range(options.rounds):
            order = [options.before, options.after][::-1 if number % 2 else 1]
            figures = {folder: steps[name](folder, options.images) for folder in order}
            for key, former in figures[options.before].items():
                ratio = figures[options.after][key] / former
                ratios[key].append(1 / ratio if any(unit in key for unit in TIMES) else ratio)
        for key, values in ratios.items():
            print(f"{name:9} {key:28} {statistics.median(values):.3f}"
                  f" ({min(values):.2f}, {max(values):.2f})", flush=True)


if __name__ == "__main__":
    main()
