"""Freezes the state folders of a cluster with every role (Tests/Golden/README.md).

    SFMEDIR_BIN=PROGRAMS python -m cluster.lab.archive.freeze_state NEW_FOLDER

Keys and ids are random, so each run gives other bytes. A committed state is never made again.
"""

import itertools
import json
import shutil
import sys
import tarfile
import tempfile
import time
from pathlib import Path
from typing import Any

from cluster.lab.archive.make_golden import (
    WARNING,
    Site,
    dicom,
    noise,
    other_formats,
    slices,
    write_typed_rows,
)
from cluster.lab.dicom.objects import encoded
from cluster.lab.harness import HOST, Lab, kill, wait_for
from cluster.lab.harness.devcluster import DEFAULT_MODEL
from cluster.lab.pacs.gateway import dcmtk

# No practice cluster and no check chooses these ports, so the addresses in the state stay valid.
PORTS = itertools.count(17400)
DICOM_PORT = 17399
PAGE_PORT = 17398
NODES = {
    "kce": 1, "scs": 4, "witness": 1, "mcs": 2, "mo": 3, "mu": 1, "web": 1, "coordinator": 1,
    "participant": 3,
}  # fmt: skip
ENCODER = Path.home() / ".cache/sfmedir/encoder.safetensors"
TERMS = {
    "name": "frozen", "purpose": "a test", "contact": "nobody", "ends": "2099-12-31",
    "participants": ["participant-1", "participant-2", "participant-3"],
    "classes": ["c0", "c1"], "network": {"depths": [1, 1, 1, 1], "dims": [4, 4, 8, 8]},
    "input_side": 32, "bits": 16, "begins_with": 1, "aggregation": "secure", "veto_loss": 1,
    "stages": [{"name": "clean", "rounds": 2, "local_epochs": 1, "batch": 8}],
    "weight_cap": 100, "model_goes_to": "consortium", "hours": 1,
}  # fmt: skip
# The answers that a later version must still give. The key is the name of the recorded file.
QUESTIONS = {
    "files": "sfmedir ls --all --files",
    "lists": "sfmedir lists teaching",
    "history": "sfmedir history --all",
    "members": "sfmedir admin member list",
    "grants": "sfmedir admin grant list",
    "quotas": "sfmedir admin quota",
    "campaign": "sfmedir-learn campaign status frozen",
    "audit": "sfmedir admin audit",
    "patients": "sfmedir patient show GOLD-9",
    "datasets": "sfmedir dataset cases phantoms",
    "holds": "sfmedir admin hold",
    "rules": "sfmedir admin retention",
}


def start_cluster(lab: Lab) -> Any:
    """Starts the daemons of `dev up` on fixed ports."""
    folder = lab.root / "dev"
    for number in range(64):
        picture = folder / f"training/c{number % 2}/{number}.png"
        picture.parent.mkdir(parents=True, exist_ok=True)
        picture.write_bytes(noise("PNG", 32))
    nodes = [
        {"node": f"{role}-{number}", "role": role, "port": next(PORTS)}
        for role, count in NODES.items()
        for number in range(1, count + 1)
    ]
    plan = {"format": 1, "model": str(DEFAULT_MODEL), "threshold": 0, "shadows": 0}
    plan |= {"initialised": False, "synthetic": True, "page_port": PAGE_PORT, "nodes": nodes}
    (folder / "cluster.json").write_text(json.dumps(plan))
    training = f'training.pictures = "{folder}/training"\n'
    return lab.cluster("--encoder", ENCODER, folder=folder, participant=training)


def add_node(lab: Lab, cluster: Any, node: str, role: str, **settings: str) -> tuple[str, Any]:
    address = f"{HOST}:{next(PORTS)}"
    like = f"config/{role}-1.toml"
    config = cluster.admit(node, role, like=like, node=node, listen=address, **settings)
    return address, lab.daemon(f"sfmedir-{role}", config)


def add_gateway(lab: Lab, cluster: Any, key_control: str) -> Any:
    """Starts a gateway whose PACS has used its right to read."""
    state = cluster.folder / "members/gateway-1"
    add = ("admin", "member", "add")
    cluster.command(*add, "gateway-1", "--role", "gateway", "--out", f"{state}.join")
    state.with_suffix(".toml").write_text(f"""
        cluster = "dev"
        node = "gateway-1"
        listen = "{HOST}:{next(PORTS)}"
        key_control = "{key_control}"
        state_directory = "{state}"
        join_file = "{state}.join"
        dicom_listen = "{HOST}:{DICOM_PORT}"
        reserve_free_mib = 0
        [[senders]]
        title = "PACS"
        from = ["{HOST}"]
        [[pacs]]
        title = "PACS"
        from = ["{HOST}"]
        address = "{HOST}:{next(PORTS)}"
        """)
    gateway = lab.daemon("sfmedir-pacs", state.with_suffix(".toml"))
    cluster.command(*add, "room-4", "--role", "reader", "--out", state / "readers/PACS.join")
    dcmtk("findscu", DICOM_PORT, "-aet", "PACS", "-S", "-k", "QueryRetrieveLevel=STUDY")
    return gateway


def train_one_round(cluster: Any) -> None:
    def learn(*words: object, site: int = 1) -> Any:
        config = cluster.folder / ("cli.toml" if site == 1 else f"cli-{site}.toml")
        return cluster.command(*words, config=config, program="sfmedir-learn")

    terms = cluster.folder.with_name("terms.json")
    terms.write_text(json.dumps(TERMS))
    learn("campaign", "start", terms)
    learn("campaign", "pause", "frozen")
    for site in (1, 2, 3):
        code = learn("federation", "show", "frozen", site=site)[0]["code"]
        learn("federation", "accept", "frozen", "--code", code, site=site)
    learn("campaign", "resume", "frozen")
    learn("campaign", "pause", "frozen")
    log = cluster.folder / "logs/coordinator-1.log"
    wait_for("the first round", lambda: "round=1 step=done" in log.read_text(), seconds=60)


def fill(main: Any, cluster: Any) -> None:
    main.upload(slices("kept", 1, 1, 3))
    main.upload(slices("removed", 1, 2, 2))
    main.upload(slices("withheld", 2, 1, 1))
    main.upload(other_formats())
    main.upload(slices("erased", 5, 1, 1) | slices("erased-later", 6, 1, 1))
    main.label("kept-1.dcm", "patient", "smoker=yes")
    main.label("kept-1.dcm", "study", "diagnosis=C22.0", "diagnosis_source=pathology")
    main.label("kept-3.dcm", "file", "finding=cyst", options=["--frame", 1, "--box", "2,3,8,9"])
    main.remove("removed-2.dcm")
    main.remove("erased-1.dcm", "--erase")
    cluster.command("admin", "study", "withhold", "--patient", "GOLD-2")
    for kind in ("image", "threshold"):
        cluster.command("admin", "keys", "rotate", kind)
    cluster.command("admin", "collection", "add", "research")
    main.upload(slices("shared", 3, 1, 2), "--collection", "research")
    main.command("lists", "teaching", "--add", main.ids["kept-2.dcm"], "--note", "one\ntwo")
    cluster.command("admin", "quota", "main", "1GiB")
    cluster.command("login", config=cluster.admit("left", "reader"))
    cluster.command("admin", "member", "revoke", "left")


def change_without_one_master(main: Any, cluster: Any) -> None:
    """Leaves log entries that mcs-2 applies only after the upgrade."""
    main.remove("erased-later-1.dcm", "--erase")
    cluster.command("node", "transfer", "mcs-1")
    cluster.dev("down", "--kill", "mcs-2")
    main.upload(slices("late", 4, 1, 2))
    main.label("late-1.dcm", "series", "diagnosis=K76.0")


def record(cluster: Any, main: Any, target: Path) -> None:
    (target / "SHA256SUMS").write_text("".join(sorted(main.export(target))))
    cluster.command("query", main.ids["kept-1.dcm"])
    for name, question in QUESTIONS.items():
        program, *words = question.split()
        lines = cluster.command(*words, program=program, check=False)
        text = "".join(json.dumps(line, ensure_ascii=False) + "\n" for line in lines)
        (target / f"{name}.jsonl").write_text(f"{question}\n{text}")


def pack(folder: Path, target: Path) -> None:
    """Keeps the modes of the files, which git would lose. `dev up` writes the rest again."""
    for name in ("logs", "run"):
        shutil.rmtree(folder / name)
    for pattern in ("cli*.toml", "config/*-?.toml", "*/*.log"):
        for path in folder.glob(pattern):
            path.unlink()
    for path in [folder / "cluster.json", *folder.glob("*/*.toml")]:
        lines = path.read_text().replace(str(ENCODER), "").splitlines(keepends=True)
        text = "".join(line for line in lines if not line.startswith('encoder = ""'))
        path.write_text(
            text.replace(str(folder), "@FOLDER@").replace(str(DEFAULT_MODEL), "@MODEL@")
        )
    with (folder / "secrets/recovery-sheet.txt").open("a") as sheet:
        sheet.write(WARNING)
    with tarfile.open(target, "w:gz") as archive:
        archive.add(folder, "dev")


def freeze(lab: Lab, target: Path) -> None:
    cluster = start_cluster(lab)
    key_control = cluster.config.read_text().split('key_control = "')[1].split('"')[0]
    _, standby = add_node(lab, cluster, "kce-2", "kce", key_control=key_control)
    owner, north_owner = add_node(lab, cluster, "north/mo-9", "mo")
    user, north_user = add_node(lab, cluster, "north/mu-9", "mu")
    nora = cluster.admit(
        "north/nora", "reader,uploader,admin", image_owner=owner, image_user=user,
        image_owner_node="north/mo-9", image_user_node="north/mu-9",
    )  # fmt: skip
    main = Site(lab, cluster, "main")
    fill(main, cluster)
    write_typed_rows(main)
    Site(lab, cluster, "north", nora).upload({"north.png": noise("PNG", 16)})
    cluster.command("admin", "grant", "add", "research", "north")
    gateway = add_gateway(lab, cluster, key_control)
    train_one_round(cluster)
    token = cluster.session().post("tokens", json={"name": "t", "roles": ["reader"], "days": 90})
    change_without_one_master(main, cluster)
    record(cluster, main, target / "expected")

    # The gateway acknowledges one more object, and all machines lose their daemons at once.
    for node in ("mo-1", "mo-2", "mo-3"):
        cluster.dev("down", "--kill", node)
    waiting = target / "expected/waiting.dcm"
    waiting.write_bytes(encoded(dicom(7, 1)))
    dcmtk("storescu", DICOM_PORT, "-aet", "PACS", waiting)
    waiting.unlink()
    for process in (gateway, standby, north_owner, north_user):
        kill(process)
    for node in ("mcs-1", "scs-1", "kce-1"):
        cluster.dev("down", "--kill", node)
    cluster.dev("down")
    facts = {"seconds": int(time.time()), "token": token.raise_for_status().json()["token"]}
    (target / "expected/facts.json").write_text(json.dumps(facts) + "\n")
    pack(cluster.folder, target / "state.tar.gz")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    Path(sys.argv[1]).mkdir()
    with tempfile.TemporaryDirectory() as work, Lab(Path(work)) as started:
        freeze(started, Path(sys.argv[1]))
