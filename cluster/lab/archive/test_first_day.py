"""The defaults that make a new installation safe (docs/start/install.md)."""

import os
import pty
import re
import select
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from cluster.lab.harness import PROGRAMS, ROOT, kill, noise_png, run, wait_for

ALL_ROLES = "reader,uploader,admin,operator,officer,auditor"


@pytest.fixture
def cluster(lab):
    return lab.cluster("--masters", 1, "--slaves", 3, "--no-web")


def kce(cluster, *words, **options):
    config = cluster.folder / "config/kce-1.toml"
    return run(PROGRAMS / "sfmedir-kce", *words, "--config", config, **options)


def log_in(cluster, name):
    """Uses the join file NAME.join. Returns the person's configuration."""
    config, state = cluster.folder / f"{name}.toml", cluster.folder / f"person-{name}"
    text = re.sub("(?m)^(join_file|state_directory) .*\n", "", cluster.config.read_text())
    config.write_text(f'state_directory = "{state}"\n{text}')
    cluster.command("login", cluster.folder / f"{name}.join", "--no-passphrase", config=config)
    return config


def admit_with_seal_key(cluster, name, roles):
    kce(cluster, "token", "--node", name, "--role", roles, "--out", cluster.folder / f"{name}.join")
    return log_in(cluster, name)


def adding(cluster, name, roles):
    return "admin", "member", "add", name, "--role", roles, "--out", cluster.folder / f"{name}.join"


def states(cluster, config=None):
    members = cluster.command("admin", "member", "list", config=config)
    return {one["name"]: one["state"] for one in members}


def test_the_second_officer_ends_the_powers_of_the_first_person_and_locks_nobody_out(lab, cluster):
    admin = admit_with_seal_key(cluster, "admin", ALL_ROLES)
    # This leaves the register as 'sfmedir init' makes it.
    cluster.command("admin", "member", "revoke", "operator-1", config=admin)
    for name in "eva", "omar", "ida":
        cluster.command(*adding(cluster, name, "officer"), config=admin)
    eva = log_in(cluster, "eva")
    cluster.command("ls", config=admin)

    omar = log_in(cluster, "omar")
    assert states(cluster, eva)["admin"] == "revoked"
    wait_for("the refusal", lambda: cluster.attempt("ls", config=admin)[0] == 77)
    wait_for("the advice", lambda: "--node admin" in cluster.attempt("status", config=admin)[2])
    log_in(cluster, "ida")
    admin = admit_with_seal_key(cluster, "admin", "operator,admin")
    assert cluster.command("status", "--wait", 60, config=admin, check=False)[-1]["works"]
    assert cluster.attempt("ls", config=admin)[0] == 77

    cluster.dev("down", "--kill", "kce-1")
    lab.daemon("sfmedir-kce", cluster.folder / "config/kce-1.toml")
    code, _, messages = cluster.attempt(*adding(cluster, "otto", "operator"), config=eva)
    assert code == 75
    cluster.command(
        "admin", "decision", "--sign", re.search(r"--sign (\w+)", messages)[1], config=omar
    )
    cluster.command(*adding(cluster, "otto", "operator"), config=eva)


def confirm_at_terminal(cluster, text, pastes=False):
    keyboard, terminal = pty.openpty()
    try:
        with ThreadPoolExecutor(1) as pool:
            ended = pool.submit(kce, cluster, "confirm-sheet", stdin=terminal, check=False)
            for part in [text] if pastes else text.splitlines(keepends=True):
                os.write(keyboard, part.encode())
                wait_for(
                    "the program to read the line",
                    lambda: ended.done() or not select.select([terminal], [], [], 0.1)[0],
                )
            return ended.result().returncode
    finally:
        os.close(keyboard)
        os.close(terminal)


@pytest.mark.short
def test_only_a_typed_key_deletes_the_sheet_and_makes_the_cluster_healthy(cluster):
    cluster.command("status", "--wait", 60)
    sheet = Path(shutil.copy(cluster.sheet, cluster.folder / "state/kce-1"))
    status = run(PROGRAMS / "sfmedir", "status", "--config", cluster.config, check=False)
    assert status.returncode == 1 and "sfmedir-kce confirm-sheet" in status.stdout
    lines = "".join(re.findall(r"\d: .*\n", sheet.read_text()))

    cluster.sfmedir(
        "check",
        *cluster.folder.glob("state/scs-*"),
        "--key",
        sheet,
        "--work",
        cluster.folder / "work",
    )
    assert kce(cluster, "confirm-sheet", input=lines, check=False).returncode == 64
    assert confirm_at_terminal(cluster, sheet.read_text(), pastes=True) == 64
    assert confirm_at_terminal(cluster, lines, pastes=True) == 64
    assert confirm_at_terminal(cluster, lines.replace("3: ", "3: 0")) == 65
    assert cluster.command("status", check=False)[-1]["sheet_on"] == ["kce-1"]

    assert confirm_at_terminal(cluster, lines) == 0
    assert not sheet.exists()
    cluster.command("status")


@pytest.mark.short
def test_init_refuses_stores_that_one_failure_takes_together(lab):
    folders = [lab.folder() for _ in range(3)]
    buckets = [f"https://{name}.s3.provider.invalid" for name in "abc"]
    for stores, carrier in (folders, "one disk"), (buckets, "one provider"):
        done = run(PROGRAMS / "sfmedir", "init", *stores, check=False)
        assert done.returncode == 64 and carrier in done.stderr and "--trial" in done.stderr
    assert not any(list(folder.iterdir()) for folder in folders)


def test_a_revocation_that_has_succeeded_outlasts_the_loss_of_the_key_store(lab, cluster):
    people = {name: cluster.admit(name, "officer") for name in ("thief", "eva", "omar")}
    for config in people.values():
        cluster.command("login", config=config)
    cluster.command("admin", "member", "revoke", "eva", config=people["eva"])
    cluster.dev("down", "--kill", "mcs-1")
    assert cluster.attempt("admin", "member", "revoke", "thief")[0] == 75
    assert cluster.attempt("admin", "member", "revoke", "omar", config=people["omar"])[0] == 75
    assert cluster.attempt("admin", "member", "list", config=people["omar"])[0] == 77

    master = lab.daemon("sfmedir-mcs", cluster.folder / "config/mcs-1.toml")
    wait_for("the slaves", lambda: cluster.attempt("admin", "member", "revoke", "thief")[0] == 0)
    # No daemon is left that could return the revocations.
    cluster.dev("down")
    kill(master)
    shutil.rmtree(cluster.folder / "state/kce-1")
    config = cluster.folder / "config/kce-1.toml"
    cluster.sfmedir(
        "restore", *cluster.folder.glob("state/scs-*"), "--key", cluster.sheet, "--kce", config
    )
    lab.daemon("sfmedir-kce", config)
    found = states(cluster)
    assert [found[name] for name in people] == ["revoked"] * 3


def remove_seal_key_setting(config):
    """Only a practice cluster has this setting; `init` writes none."""
    lines = config.read_text().splitlines(keepends=True)
    config.write_text("".join(line for line in lines if not line.startswith("seal_key_file")))


def test_daemons_that_get_no_seal_key_keep_no_keys_on_their_disks(lab, cluster):
    def stored():
        files = cluster.folder.glob("state/m*/*")
        return {path for path in files if path.name in ("seal.key", "keys.sealed")}

    nodes = {path.parent.name for path in stored()}
    assert {node.split("-")[0] for node in nodes} == {"mcs", "mo", "mu"}
    file = cluster.command("upload", noise_png(lab.root / "before.png"))[0]["file_id"]
    for _ in range(2):
        for node in sorted(nodes):
            remove_seal_key_setting(cluster.folder / f"config/{node}.toml")
            cluster.dev("up", "--restart", node)
        wait_for("state folders without keys", lambda: not stored())
    cluster.command("get", file, "-o", lab.root / "copy.png")
    assert (lab.root / "copy.png").read_bytes() == (lab.root / "before.png").read_bytes()


@pytest.mark.skipif(
    os.geteuid() or not shutil.which("systemd-creds"), reason="needs root and systemd-creds"
)
def test_the_seal_key_becomes_a_credential_that_opens_the_stored_keys(lab, cluster, monkeypatch):
    state, config = cluster.folder / "state/mo-1", cluster.folder / "config/mo-1.toml"
    credential, delivered = lab.folder() / "encrypted", lab.folder() / "seal-key"

    def start(machine):
        """Does what systemd does before the daemon starts. Returns the key."""
        monkeypatch.setenv("SYSTEMD_CREDENTIAL_SECRET", str(lab.root / machine))
        run(ROOT / "cluster/packaging/seal-key.sh", config, state, credential)
        run("systemd-creds", "decrypt", "--name=seal-key", credential, delivered)
        monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(delivered.parent))
        return delivered.read_bytes()

    key = (state / "seal.key").read_bytes()
    remove_seal_key_setting(config)
    for node in "kce-1", "mo-1":
        cluster.dev("down", "--kill", node)
    assert start("first") == start("first") == key
    owner = lab.daemon("sfmedir-mo", config)
    cluster.command("upload", noise_png(lab.root / "without-kce.png"))
    kill(owner)

    monkeypatch.delenv("CREDENTIALS_DIRECTORY")
    lab.daemon("sfmedir-kce", cluster.folder / "config/kce-1.toml")
    assert start("another") != key
    lab.daemon("sfmedir-mo", config)
    cluster.command("upload", noise_png(lab.root / "with-new-key.png"))
    assert not list(state.glob("seal.key*"))
