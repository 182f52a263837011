#!/usr/bin/env python3
"""Writes one software bill of materials (CycloneDX 1.6) for the files of a release.

    release_sbom.py FOLDER VERSION

The result is FOLDER/sfmedir-VERSION.cdx.json. It joins the bills that sbom.py has put into the
Debian packages, and adds the packages of the container image and the requirements of the wheel.
"""
import email
import hashlib
import io
import json
import pathlib
import re
import subprocess
import sys
import tarfile
import zipfile

import sbom


class Graph:
    """Components and what each contains or needs, both by the component's reference."""

    def __init__(self):
        self.components = {}
        self.dependencies = {}

    def add(self, component, parts=()):
        for part in (component, *parts):
            self.components[part["bom-ref"]] = part
        self.dependencies[component["bom-ref"]] = [part["bom-ref"] for part in parts]
        return component


def bill_in_package(content):
    command = ["dpkg-deb", "--fsys-tarfile", "-"]
    files = subprocess.run(command, input=content, stdout=subprocess.PIPE, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(files)) as archive:
        [name] = [name for name in archive.getnames() if name.endswith(".cdx.json")]
        return json.load(archive.extractfile(name))


def packages_in_repository(graph, file):
    packages = []
    with tarfile.open(file) as archive:
        for member in archive:
            if member.name.endswith(".deb"):
                bill = bill_in_package(archive.extractfile(member).read())
                # Both Debian releases have a package of this name, so the path is its reference.
                package = bill["metadata"]["component"] | {"bom-ref": member.name}
                packages.append(graph.add(package, bill["components"]))
    return packages


def debian_packages_in_image(file):
    """Returns the packages in dpkg's database, except those of SFMedIR."""
    status = ""
    with tarfile.open(file) as archive:
        [manifest] = json.load(archive.extractfile("manifest.json"))
        # A later layer replaces the files of an earlier one.
        for name in manifest["Layers"]:
            with tarfile.open(fileobj=archive.extractfile(name)) as layer:
                for member in layer:
                    if member.name.removeprefix("./") == "var/lib/dpkg/status":
                        status = layer.extractfile(member).read().decode()
    if not status:
        sys.exit(f"release_sbom.py: {file.name} has no database of dpkg")
    return [
        sbom.debian_package(
            entry["Package"], entry["Version"], entry["Architecture"],
            entry.get("Source", entry["Package"]).split()[0])
        for entry in map(email.message_from_string, status.strip().split("\n\n"))
        if entry["Status"].endswith(" installed") and not entry["Package"].startswith("sfmedir")
    ]


def requirements_of_wheel(file):
    """Yields components without a version, because pip chooses it at the installation."""
    with zipfile.ZipFile(file) as archive:
        [path] = [name for name in archive.namelist() if name.endswith(".dist-info/METADATA")]
        metadata = email.message_from_bytes(archive.read(path))
    for requirement in metadata.get_all("Requires-Dist", []):
        name = re.match(r"[\w.-]+", requirement)[0].lower()
        purl = f"pkg:pypi/{name}"
        yield {
            "type": "library", "bom-ref": purl, "name": name, "purl": purl,
            "properties": [{"name": "sfmedir:requirement", "value": requirement}],
        }


def file_component(file):
    with file.open("rb") as stream:
        digest = hashlib.file_digest(stream, "sha256").hexdigest()
    return {
        "type": "file", "bom-ref": file.name, "name": file.name,
        "hashes": [{"alg": "SHA-256", "content": digest}],
    }


def main(folder, version):
    def only(pattern):
        files = list(pathlib.Path(folder).glob(pattern))
        if len(files) != 1:
            sys.exit(f"release_sbom.py: {folder} needs one file {pattern}, but has {len(files)}")
        return files[0]

    graph = Graph()
    debian12, debian13 = only("*-debian12-*.tar"), only("*-debian13-*.tar")
    image, chart, wheel = only("*-image-*.tar.gz"), only("*.tgz"), only("*.whl")
    contents = {file: packages_in_repository(graph, file) for file in (debian12, debian13)}
    contents[image] = contents[debian12] + debian_packages_in_image(image)
    contents[chart] = [file_component(image)]
    contents[wheel] = list(requirements_of_wheel(wheel))
    files = [graph.add(file_component(file), parts) for file, parts in contents.items()]
    release = {"type": "application", "bom-ref": "release", "name": "SFMedIR", "version": version}
    dependencies = {"release": [file["bom-ref"] for file in files]} | graph.dependencies
    bill = sbom.bill(release, list(graph.components.values()), dependencies)
    result = pathlib.Path(folder, f"sfmedir-{version}.cdx.json")
    result.write_text(json.dumps(bill, indent=2) + "\n")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
