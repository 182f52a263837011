"""A standby of the key control entity (docs/design/trust.md#the-standby)."""

import pytest

from cluster.lab.harness import HOST, PROGRAMS, ROOT, kill, noise_png, run, wait_for


class Pair:
    """A cluster with the standby kce-2."""

    def __init__(self, lab):
        self.lab = lab
        self.cluster = lab.cluster("--masters", 1, "--slaves", 3, "--no-web")
        port = self.cluster.config.read_text().split(f'key_control = "{HOST}:')[1].split('"')[0]
        self.address, self.standby = lab.add_node(
            self.cluster, "kce-2", "kce", key_control=f"{HOST}:{port}")
        self.config = self.cluster.folder / "members/kce-2.toml"
        # A revocation waits until all daemons have the bulletin, and fetches it for this person.
        self.person("first")
        self.cluster.command("admin", "member", "revoke", "first")

    def person(self, name, **settings):
        config = self.cluster.admit(name, "reader", **settings)
        self.cluster.command("login", config=config)
        return config

    def is_refused(self, words, *command, config=None):
        code, lines, messages = self.cluster.attempt(*command, config=config)
        print(f"{command}: exit {code}, {lines}{messages}"[:500])
        return code != 0 and words in f"{lines}{messages}"


@pytest.mark.short
def test_a_standby_learns_a_missed_revocation_and_its_predecessor_follows_it(lab):
    pair = Pair(lab)
    cluster, thief = pair.cluster, pair.person("thief")
    pair.person("second")
    cluster.command("admin", "member", "revoke", "second")
    kill(pair.standby)
    cluster.attempt("admin", "member", "revoke", "thief", "--timeout", 3)
    wait_for("the revocation", lambda: pair.is_refused("revoked", "ls", config=thief))
    cluster.dev("down", "--kill", "kce-1")
    lab.daemon("sfmedir-kce", pair.config)
    assert pair.is_refused("revoked", "login", config=thief)
    assert pair.is_refused("promote", "admin", "collection", "add", "early")
    assert pair.is_refused("only the standby kce-2", "status")

    run(PROGRAMS / "sfmedir-kce", "promote", "--config", pair.config)
    pair.person("anna", key_control=pair.address)
    cluster.dev("up", "--restart", "kce-1")
    first = ["--config", cluster.folder / "config/kce-1.toml"]
    done = run(PROGRAMS / "sfmedir-kce", "token", *first, "--role", "reader", "--node", "ben",
               "--out", lab.root / "ben", check=False)
    assert "is a standby" in done.stderr
    pair.person("ben", key_control=pair.address)
    run(PROGRAMS / "sfmedir-kce", "promote", *first)
    states = {one["name"]: one["state"] for one in cluster.command("admin", "member", "list")}
    assert [states[name] for name in ("anna", "ben", "thief")] == ["active", "active", "revoked"]


def test_people_work_for_thirty_days_without_the_primary(lab, monkeypatch):
    library, shift = lab.root / "clock.so", lab.root / "shift"
    run("cc", "-shared", "-fPIC", "-o", library, ROOT / "cluster/lab/alerts/past_clock.c")
    shift.write_bytes(bytes(8))
    monkeypatch.setenv("LD_PRELOAD", str(library))
    monkeypatch.setenv("CLOCK_SHIFT_FILE", str(shift))
    cluster = Pair(lab).cluster
    first = noise_png(lab.root / "first.png")
    stored = cluster.command("upload", first)[0]["file_id"]
    cluster.dev("down", "--kill", "kce-1")
    for hours in 1, 13, 88, 9 * 24, 30 * 24:
        with shift.open("r+b") as file:
            file.write((3600 * hours).to_bytes(8, "little"))
        if hours > 7 * 24:
            # This jump ends all certificates at once. Real days leave time for renewals.
            wait_for("the renewals", lambda: all(
                cluster.attempt(*words, "--timeout", 5)[0] == 0
                for words in (["ls"], ["upload", noise_png(lab.root / "probe.png")])))
        cluster.command("get", stored, "-o", copy := lab.root / f"{hours}")
        assert copy.read_bytes() == first.read_bytes()
        cluster.command("upload", noise_png(lab.root / f"{hours}.png"))
    cluster.dev("down", "--kill", "mu-1")
    (cluster.folder / "state/mu-1/keys.sealed").unlink()
    lab.daemon("sfmedir-mu", cluster.folder / "config/mu-1.toml")
    cluster.command("get", stored, "-o", lab.root / "with-delivered-keys")


def test_a_standby_that_has_missed_a_key_is_not_promoted(lab):
    pair = Pair(lab)
    kill(pair.standby)
    pair.cluster.attempt("admin", "keys", "rotate", "image", "--timeout", 3)
    pair.cluster.dev("down", "--kill", "kce-1")
    lab.daemon("sfmedir-kce", pair.config)
    pair.cluster.command("login")
    pair.cluster.command("upload", noise_png(lab.root / "new.png"))
    done = run(PROGRAMS / "sfmedir-kce", "promote", "--config", pair.config, check=False)
    assert "was not promoted" in done.stderr
