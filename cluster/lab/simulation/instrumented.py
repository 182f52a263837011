"""A copy of the simulator that counts the roles' lines, and can switch on each planted fault."""

import collections
import json
import os
import pathlib
import re
import shutil
import subprocess

from cluster.lab.harness import source_copy

from .planted import FAULTS, PAIR_FAULTS

ROOT = pathlib.Path(__file__).resolve().parents[3]
ROLES = sorted(
    folder.name
    for folder in ROOT.glob("Sources/Roles/*")
    if re.match(r"Image|KeyControl|Master|Owner|SlaveCloud|User", folder.name)
)
MANIFEST_ADDITION = f"""
for target in package.targets where {json.dumps(ROLES)}.contains(target.name) {{
  target.swiftSettings! += [.unsafeFlags(["-profile-generate", "-profile-coverage-mapping"])]
  target.linkerSettings = [.unsafeFlags(["-profile-generate"])]
}}
"""
COMMAND = pathlib.Path("Sources/Lab/sfmedir-simulator/SimulatorCommand.swift")
NO_FAULTS = "let plantedFaults: [String] = []"


def sources():
    """Returns the contents of the copy, by their paths in it."""
    files = source_copy.planted(FAULTS | PAIR_FAULTS)
    files[pathlib.Path("Package.swift")] += MANIFEST_ADDITION.encode()
    assert NO_FAULTS.encode() in files[COMMAND], f"{COMMAND.name} has changed"
    names = NO_FAULTS.replace("= []", f"= {json.dumps(list(FAULTS | PAIR_FAULTS))}")
    files[COMMAND] = files[COMMAND].replace(NO_FAULTS.encode(), names.encode())
    return files


def build(folder):
    """Returns the program."""
    source_copy.write(sources(), folder)
    command = ["swift", "build", "-c", "release", "--product", "sfmedir-simulator"]
    subprocess.run(command, cwd=folder, check=True)
    return folder / ".build/release/sfmedir-simulator"


def run(program, *arguments, fault="", profiles=None, echoes=False):
    """Returns the output, and the violation of each seed that has one."""
    settings = {
        "SFMEDIR_PLANTED": fault,
        "LLVM_PROFILE_FILE": os.devnull,
        # Each seed needs its own file: merging at exit corrupts the counters of inlined functions.
        "SFMEDIR_SEED_PROFILE": f"{profiles}/%p.profraw" if profiles else os.devnull,
    }
    text = ""
    command = [program, *map(str, arguments)]
    with subprocess.Popen(
        command, env=os.environ | settings, stdout=subprocess.PIPE, text=True
    ) as process:
        for line in process.stdout:
            text += line
            if echoes:
                print(line, end="", flush=True)
    found = re.findall(r"^seed (\d+): (.*)", text, re.MULTILINE)
    assert process.returncode == bool(found)
    return text, {int(seed): violation for seed, violation in found}


def reached_lines(program, profiles):
    """Returns the number of reached lines and of all lines, for each module."""
    tools = pathlib.Path(shutil.which("swift")).resolve().parent
    merged = profiles / "all.profdata"
    subprocess.run(
        [tools / "llvm-profdata", "merge", *profiles.glob("*.profraw"), "-o", merged], check=True
    )
    report = subprocess.check_output(
        [tools / "llvm-cov", "export", "-summary-only", "-instr-profile", merged, program]
    )
    modules = collections.defaultdict(collections.Counter)
    for file in json.loads(report)["data"][0]["files"]:
        module = file["filename"].split("/Sources/")[-1].split("/")[1]
        modules[module].update(file["summary"]["lines"])
    return {role: (modules[role]["covered"], modules[role]["count"]) for role in ROLES}
