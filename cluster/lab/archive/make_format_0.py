"""Makes the test data of archive format 0 with the programs of 1199bec9 (Tests/Golden/README.md).

    SFMEDIR_BIN=OLD_PROGRAMS python -m cluster.lab.archive.make_format_0 NEW_FOLDER

Keys and ids are random, so each run gives other bytes.
"""

import os
import re
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from cluster.lab.archive.make_golden import dicom, noise, slices
from cluster.lab.dicom.objects import encoded
from cluster.lab.harness import PROGRAMS, ROOT, Lab, run
from cluster.lab.harness.devcluster import DevCluster

GUIDE = ROOT / "docs/operate/upgrade-from-format-0.md"
NODES = ["kce-1", "mcs-1", "witness-1", "scs-1", "mo-1", "mu-1", "web-1", "gateway-1"]
# Above 1,000 bytes, the manifest of that version can lose the labels of a series.
LONG_VALUE = "long " * 200 + "value"


class Site:
    def __init__(self, lab: Lab, cluster: DevCluster, config: Path | None = None) -> None:
        self._lab = lab
        self._cluster = cluster
        self._config = config
        self.ids: dict[str, str] = {}

    def command(self, *words: object) -> Any:
        return self._cluster.command(*words, config=self._config)

    def upload(self, files: dict[str, Any], *options: str) -> None:
        folder = self._lab.folder()
        for name, content in files.items():
            (folder / name).write_bytes(encoded(content))
        for line in self.command("upload", folder, *options)[:-1]:
            self.ids[Path(line["path"]).name] = line["image_id"]


def fill(main: Site) -> None:
    main.command("admin", "collection", "add", "research")
    main.upload(slices("liver", 1, 1, 3), "--collection", "research")
    main.upload(slices("long", 1, 2, 2))
    main.command("label", "2.25.1", "diagnosis=C22.0", "diagnosis_source=pathology")
    main.command("label", "2.25.1.1", "report=A lesion of 5 mm.\nNo effusion.")
    main.command("label", "2.25.1.2", f"remark={LONG_VALUE}")
    main.command("label", main.ids["liver-2.dcm"], "--file", "finding=cyst")
    labels = ["--label", "patient=GOLD-4", "--label", "diagnosis==1+1"]
    main.upload({"Übersicht 1.png": noise("PNG", 32)}, *labels, "--label", 'size=Größe "5", links')
    main.upload(slices("withheld", 2, 1, 2), "--collection", "research", "--label", "grade=2")
    main.upload({"withheld.png": noise("PNG", 32)}, "--label", "patient=GOLD-3")
    main.upload({"removed.dcm": dicom(5, 1)})
    for patient in ("GOLD-2", "GOLD-3", "GOLD-5"):
        main.command("admin", "study", "withhold", "--patient", patient)
    main.command("rm", main.ids["removed.dcm"])


def share_from_another_site(lab: Lab, cluster: DevCluster, main: Site) -> None:
    owner, _ = lab.add_node(cluster, "north/mo-2", "mo")
    config = cluster.admit(
        "north/nora", "uploader,officer", image_owner=owner, image_owner_node="north/mo-2"
    )
    north = Site(lab, cluster, config)
    north.command("admin", "collection", "add", "teaching")
    north.upload({"foreign.dcm": dicom(6, 1)}, "--collection", "teaching")
    north.command("admin", "grant", "add", "teaching", "main")
    main.command("admin", "grant", "accept", "north/mo-2:teaching")


def make(target: Path, lab: Lab) -> None:
    cluster = lab.cluster("--slaves", 3, "--pacs")
    main = Site(lab, cluster)
    fill(main)
    share_from_another_site(lab, cluster, main)
    [step, _] = re.findall(r"```sh\n(.*?)```", GUIDE.read_text(), re.S)
    path = f"{PROGRAMS}:{os.environ['PATH']}"
    target.mkdir()
    run("sh", "-c", step, cwd=target, environment={"PATH": path, "SFMEDIR_CONFIG": cluster.config})
    (target / "old").rename(target / "export")
    (target / "owner.toml").unlink()
    cluster.dev("down")
    with tarfile.open(target / "state.tar.gz", "w:gz") as archive:
        for node in NODES:
            config = cluster.folder / f"config/{node}.toml"
            text = config.read_text().replace(str(cluster.folder), "/format-0")
            config.write_text(text.replace(str(ROOT), "/repository"))
            for name in (f"config/{node}.toml", f"state/{node}"):
                archive.add(cluster.folder / name, name)
        archive.add(cluster.folder / "secrets", "secrets")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as root, Lab(Path(root)) as laboratory:
        make(Path(sys.argv[1]).resolve(), laboratory)
