#!/usr/bin/env python3
"""Links programs again from the objects of a build, with Swift's runtime inside.

    link.py MANIFEST COMMIT OUT_FOLDER PROGRAM...

Takes seconds for each program, where a second build would take many minutes. The arguments are
those that the package manager used, from a MANIFEST such as .build/release.yaml, so no library is
listed twice. The programs show COMMIT in their version.
"""
import concurrent.futures
import json
import os
import pathlib
import subprocess
import sys

# Foundation's static libraries need each other, so the linker must search them repeatedly.
RUNTIME = [
    "Foundation", "FoundationInternationalization", "FoundationEssentials", "_FoundationCShims",
    "_FoundationCollections", "_FoundationICU", "CoreFoundation", "_CFXMLInterface", "dispatch",
    "BlocksRuntime", "stdc++",
]


def commands(manifest):
    """Returns the link command of each program in the build's manifest."""
    found = {}
    for line in manifest.read_text().splitlines():
        label, _, value = line.strip().partition(": ")
        if label == "args" and '"-emit-executable"' in value:
            arguments = json.loads(value)
            found[pathlib.Path(arguments[arguments.index("-o") + 1]).name] = arguments
    return found


def static(arguments, program):
    """Changes a link command: static runtime, no symbols, no search path for Swift's libraries."""
    arguments = list(arguments)
    arguments[arguments.index("-o") + 1] = str(program)
    if "-g" in arguments:
        arguments.remove("-g")
    for index in reversed(range(len(arguments) - 1)):
        if arguments[index] == "-Xlinker" and arguments[index + 1].startswith("-rpath"):
            del arguments[index:index + 2]
    # The compiler reorders its own options, but not those for the linker.
    group = ["--start-group", *(f"-l{library}" for library in RUNTIME), "--end-group", "-s"]
    options = [word for option in group for word in ("-Xlinker", option)]
    return [*arguments, "-static-stdlib", *options]


def commit_object(commit, out):
    """Compiles a definition that overrides the weak one in CSystem."""
    file = out / "commit.o"
    source = f"const char sfm_commit[] = {json.dumps(commit)};"
    command = ["cc", "-fPIC", "-c", "-x", "c", "-o", file, "-"]
    subprocess.run(command, input=source, text=True, check=True)
    return file


def main(manifest, commit, out, *programs):
    out = pathlib.Path(out)
    out.mkdir(parents=True, exist_ok=True)
    known = commands(pathlib.Path(manifest))
    for program in programs:
        if program not in known:
            sys.exit(f"link.py: {manifest} does not build {program}; run: make build")
    definition = commit_object(commit, out)
    links = [[*static(known[program], out / program), definition] for program in programs]
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        list(pool.map(subprocess.check_call, links))


if __name__ == "__main__":
    if len(sys.argv) < 5:
        sys.exit(__doc__)
    main(*sys.argv[1:])
