#!/usr/bin/env python3
"""Writes a software bill of materials (CycloneDX 1.6) into each package.

    sbom.py BUILD_FOLDER KIND VERSION PACKAGE_FOLDER...

KIND is release or debug. The list comes from the objects that were linked into the package's
programs, and from the libraries that they load on this machine.
"""
import datetime
import functools
import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys
import urllib.parse
import uuid

APACHE = "Apache-2.0"
SWIFT = "Apache-2.0 WITH Swift-exception"
LICENCES = {
    "hdrhistogram-swift": APACHE, "swift-argument-parser": SWIFT, "swift-asn1": APACHE,
    "swift-crypto": APACHE, "swift-log": APACHE, "swift-numerics": SWIFT, "tomlkit": "MIT",
    "encoder.safetensors": APACHE, "ch_PP-OCRv4_det_infer.onnx": APACHE,
    "ch_PP-OCRv4_rec_infer.onnx": APACHE,
}
# Code that Swift packages have copied. By module: its repository, its licence, and the file and
# pattern that give its version.
VENDORED = {
    "CCryptoBoringSSL": ("google/boringssl", APACHE, "hash.txt", r"revision (\w+)"),
    "CXKCP": ("XKCP/XKCP", "CC0-1.0", "vendored-sources.txt", r"-g(\w+)\)"),
    "CTOML": (
        "marzer/tomlplusplus", "MIT", "Sources/toml.hpp",
        r"define TOML_LIB_(?:MAJOR|MINOR|PATCH) (\d+)",
    ),
}


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def version_in(text, pattern):
    return ".".join(re.findall(pattern, text)) or sys.exit(f"sbom.py: nothing matches {pattern}")


def library(name, version, purl, licence=None, **properties):
    component = {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}
    if licence:
        component["licenses"] = [{"expression": licence}]
    component["properties"] = [
        {"name": f"sfmedir:{key}", "value": value} for key, value in properties.items()
    ]
    return component


def swift_packages(build, modules):
    """Yields the Swift packages that have one of the modules, and the code copied into them."""
    state = json.loads((build / "workspace-state.json").read_text())
    for package in state["object"]["dependencies"]:
        name, pin = package["packageRef"]["identity"], package["state"]["checkoutState"]
        sources = build / "checkouts" / package["subpath"] / "Sources"
        linked = sorted(module for module in modules if (sources / module).is_dir())
        if not linked:
            continue
        if name not in LICENCES:
            sys.exit(f"sbom.py: the licence of {name} is unknown; add it to LICENCES")
        place = package["packageRef"]["location"].split("://")[1].removesuffix(".git")
        yield library(
            name, pin["version"], f"pkg:swift/{place}@{pin['version']}", LICENCES[name],
            linkage="static", revision=pin["revision"])
        for module in filter(VENDORED.get, linked):
            origin, licence, file, pattern = VENDORED[module]
            version = version_in((sources / module / file).read_text(), pattern)
            yield library(
                origin.split("/")[1], version, f"pkg:github/{origin.lower()}@{version}", licence,
                linkage="static", vendored_in=name)


@functools.cache
def toolchain():
    """Returns the versions of Swift and of the ICU in its Foundation."""
    target = json.loads(run("swiftc", "-print-target-info", "-static-stdlib"))
    header = pathlib.Path(target["paths"]["runtimeResourcePath"], "_foundation_unicode/uvernum.h")
    return (
        version_in(target["compilerVersion"], r"Swift version ([\d.]+)"),
        version_in(header.read_text(), r'define U_ICU_VERSION "([\d.]+)"'),
    )


def runtime(programs):
    swift, icu = toolchain()
    yield library(
        "swift-runtime", swift, f"pkg:github/swiftlang/swift@swift-{swift}-RELEASE", SWIFT,
        linkage="static", parts="standard library, Dispatch, Foundation")
    if any(b"icudt" in program.read_bytes() for program in programs):
        yield library(
            "icu", icu, f"pkg:github/unicode-org/icu@release-{icu.replace('.', '-')}",
            "Unicode-3.0", linkage="static", vendored_in="swift-runtime")


@functools.cache
def owners():
    lines = run("dpkg-query", "--search", "*.so*").splitlines()
    # dpkg knows some files of /usr/lib under /lib.
    pairs = (line.split(": ", 1) for line in lines if not line.startswith("diversion"))
    return {path.removeprefix("/usr"): package for package, path in pairs}


def owner(file):
    return owners().get(file.removeprefix("/usr")) or sys.exit(f"sbom.py: no package has {file}")


def debian_package(name, version, architecture, source, **properties):
    purl = f"pkg:deb/debian/{name}@{urllib.parse.quote(version)}?arch={architecture}"
    return library(name, version, f"{purl}&upstream={source}", **properties)


def debian_libraries(programs):
    """Yields the packages of all libraries that the programs load, also indirectly."""
    files = {os.path.realpath(path) for path in re.findall(r"=> (/\S+)", run("ldd", *programs))}
    names = sorted(set(map(owner, files)))
    fields = "${Package} ${Version} ${Architecture} ${source:Package}\n"
    for line in run("dpkg-query", "--show", "--showformat", fields, *names).splitlines():
        yield debian_package(*line.split(), linkage="dynamic")


def models(root):
    for file in sorted(root.glob("usr/share/sfmedir/models/**/*.*")):
        digest = hashlib.sha256(file.read_bytes()).hexdigest()
        model = {
            "type": "machine-learning-model", "bom-ref": file.name, "name": file.name,
            "hashes": [{"alg": "SHA-256", "content": digest}],
        }
        if file.name in LICENCES:
            model["licenses"] = [{"expression": LICENCES[file.name]}]
        yield model


def document(build, kind, version, root):
    components = list(models(root))
    if programs := sorted(root.glob("usr/bin/*")):
        lists = [build / kind / f"{file.name}.product/Objects.LinkFileList" for file in programs]
        objects = "".join(file.read_text() for file in lists)
        modules = set(re.findall(rf"/{kind}/([^/]+)\.build/", objects))
        components += [
            *swift_packages(build, modules), *runtime(programs), *debian_libraries(programs)
        ]
    package = {"type": "application", "bom-ref": root.name, "name": root.name, "version": version}
    return bill(package, components, {root.name: [part["bom-ref"] for part in components]})


def bill(subject, components, dependencies):
    """Returns a document. `dependencies` has the references of the parts of each component."""
    time = datetime.datetime.fromtimestamp(int(os.environ["SOURCE_DATE_EPOCH"]), datetime.UTC)
    # Equal builds have equal documents.
    serial = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps([subject, components]))
    return {
        "bomFormat": "CycloneDX", "specVersion": "1.6", "serialNumber": serial.urn, "version": 1,
        "metadata": {"timestamp": time.isoformat(), "component": subject},
        "components": components,
        "dependencies": [{"ref": ref, "dependsOn": parts} for ref, parts in dependencies.items()],
    }


def main(build, kind, version, *roots):
    for root in map(pathlib.Path, roots):
        file = root / "usr/share/sfmedir/sbom" / f"{root.name}.cdx.json"
        file.parent.mkdir(parents=True, exist_ok=True)
        content = document(pathlib.Path(build), kind, version, root)
        file.write_text(json.dumps(content, indent=2) + "\n")


if __name__ == "__main__":
    if len(sys.argv) < 5:
        sys.exit(__doc__)
    main(*sys.argv[1:])
