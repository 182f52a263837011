"""Erasures and objections outlast every restore that can know of them."""

import re
import shutil
import time

import pytest

from cluster.lab.dicom.objects import changed, encoded, scan
from cluster.lab.harness import wait_for


class Site:
    """A cluster with three patients, of whom one is erased and one withheld after `moment`."""

    def __init__(self, lab):
        self.lab, self.cluster = lab, lab.cluster("--masters", 1, "--slaves", 3)
        self.erased, self.withheld, self.kept = self.scans = [scan(), scan(), scan()]
        self.ids = [self.upload(one)["file_id"] for one in self.scans]
        self.receipt = lab.folder() / "receipt.txt"

    def upload(self, one):
        (path := self.lab.folder() / "scan.dcm").write_bytes(encoded(one))
        return self.cluster.command("upload", path, check=False)[0]

    def decide(self):
        self.cluster.command("admin", "study", "withhold", "--patient", self.withheld.PatientID)
        erase = ["rm", "--erase", "--patient", self.erased.PatientID, "--receipt", self.receipt]
        self.number = self.cluster.command(*erase)[-1]["number"]

    def copy(self, *patterns):
        """Copies state folders of the stopped cluster, and starts it again."""
        self.cluster.dev("down")
        self.copies = self.lab.folder()
        for node in (path for one in patterns for path in self.cluster.folder.glob(f"state/{one}")):
            shutil.copytree(node, self.copies / node.name)
        self.cluster.up()

    def lose(self, *patterns):
        for node in (path for one in patterns for path in self.cluster.folder.glob(f"state/{one}")):
            shutil.rmtree(node)

    def return_to_old_slaves(self):
        self.lose("scs-*")
        for node in self.copies.glob("scs-*"):
            shutil.copytree(node, self.cluster.folder / "state" / node.name)

    def restore(self, *options, roles="kce master", folder=None, **more):
        slaves = sorted((folder or self.cluster.folder / "state").glob("scs-*"))
        config = self.cluster.folder / "config"
        files = {"kce": config / "kce-1.toml", "master": config / "mcs-1.toml"}
        targets = [word for role in roles.split() for word in (f"--{role}", files[role])]
        key = ["--key", self.cluster.sheet, "--force"]
        return self.cluster.sfmedir("restore", *slaves, *key, *targets, *options, **more)

    def exported(self):
        """The Patient IDs and the objections in the first export that works after the start."""

        def attempt():
            folder = self.lab.folder() / "export"
            self.cluster.command("export", folder, "--all", check=False)
            return folder if (folder / "manifest.csv").exists() else None

        return self.found(wait_for("an export", attempt))

    def found(self, folder):
        files = {path.read_bytes() for path in folder.rglob("*.dcm")}
        objections = (folder / "objections.csv").read_text()
        return [encoded(one) in files for one in self.scans], self.withheld.PatientID in objections


def states(lines):
    return {line["number"]: line["state"] for line in lines if "number" in line}


@pytest.mark.short
def test_restore_before_keeps_an_erasure_unless_the_operator_names_it(lab):
    site = Site(lab)
    time.sleep(1.5)
    before = ["--before", int(1000 * time.time())]
    time.sleep(1.5)
    site.cluster.command("rm", site.ids[2])
    site.decide()
    site.cluster.dev("down")
    kept, undone = lab.folder(), lab.folder()
    assert states(site.restore("--files", kept, *before, roles="")) == {site.number: "kept"}
    assert site.found(kept / "main") == ([False, True, True], True)
    site.restore(*before, "--undo-erasure", 7, refusal="erasure 7 is unknown")
    lines = site.restore("--files", undone, *before, "--undo-erasure", site.number, roles="")
    assert states(lines) == {site.number: "undone"}
    assert site.found(undone / "main") == ([True, True, True], True)

    site.restore(*before)
    site.cluster.up(check=False)
    assert site.exported() == ([False, True, True], True)
    assert "erased" in site.upload(site.erased)["remark"]


def test_restored_files_lack_the_waiting_messages_of_an_erased_patient(lab):
    site = Site(lab)
    header = "MSH|^~\\&|||||20260302||"
    results = [
        f"{header}ORU^R01|1|P|2.5\rPID|||{one.PatientID}\rOBR|1||W{text}\rOBX|1|TX|x||{text}.\r"
        for one, text in [(site.erased, "Osteoma"), (site.kept, "Lipoma")]
    ]
    (path := lab.folder() / "results.hl7").write_text("".join(results))
    site.cluster.command("label", "--import", path)
    time.sleep(1.5)
    before = int(1000 * time.time())
    time.sleep(1.5)
    site.decide()
    site.cluster.dev("down")
    site.restore("--files", out := lab.folder(), "--before", before, roles="")
    attachments = (out / "main/attachments.csv").read_text()
    assert "Lipoma" in attachments and "Osteoma" not in attachments


@pytest.mark.parametrize("roles", ["kce master", "master"])
def test_an_undone_erasure_is_not_repeated(lab, roles):
    site = Site(lab)
    time.sleep(1.5)
    before = int(1000 * time.time())
    time.sleep(1.5)
    site.decide()
    site.cluster.dev("down")
    site.restore("--before", before, "--undo-erasure", "all", roles=roles)
    site.cluster.up(check=False)
    wait_for("the end", lambda: site.cluster.command("admin", "erasure")[0]["state"] == "void")
    assert site.exported() == ([True, True, True], True)


@pytest.mark.parametrize("source", ["store", "kce", "slaves", "state", "receipt"])
def test_a_restore_from_old_copies_keeps_what_one_source_knows(lab, source):
    site = Site(lab)
    site.copy("scs-*")
    site.decide()
    site.cluster.dev("down")
    if source != "slaves":
        site.return_to_old_slaves()
    if source not in ("store", "kce"):
        site.lose("kce-*")
    if source != "state":
        for path in site.cluster.folder.glob("state/mcs-1/state.sqlite*"):
            path.unlink()
    options = ["--receipt", site.receipt.parent] if source == "receipt" else []
    lines = site.restore(
        *options, roles="master" if source == "kce" else "kce master", folder=site.copies
    )
    assert states(lines) == ({} if source in ("kce", "slaves") else {site.number: "kept"})
    site.cluster.up(check=False)
    assert site.exported() == ([False, True, True], source in ("slaves", "state"))
    unseen = scan(PatientID=site.erased.PatientID)
    assert "erased" in site.upload(unseen)["remark"]
    if source != "slaves":
        wait_for(
            "the deletion of the returned bytes",
            lambda: site.cluster.command("admin", "erasure")[0]["state"] == "waiting",
        )


def test_a_resumed_restore_applies_a_new_receipt_and_deletes_the_erased_file(lab):
    site = Site(lab)
    site.copy("scs-*")
    site.decide()
    site.cluster.dev("down")
    out = lab.folder()
    # A folder in the manifest's place stops the first run after it has written all files.
    (obstacle := out / "main/manifest.csv").mkdir(parents=True)
    (obstacle / "file").touch()
    site.restore("--files", out, roles="", folder=site.copies, refusal="manifest.csv")
    assert (out / ".restore/state/plan").exists() and site.found(out / "main")[0] == 3 * [True]
    shutil.rmtree(obstacle)
    lines = site.restore("--files", out, "--receipt", site.receipt, roles="", folder=site.copies)
    assert states(lines) == {site.number: "kept"}
    assert site.found(out / "main")[0] == [False, True, True]
    assert len([path for path in (out / "main").iterdir() if path.is_dir()]) == 2


@pytest.mark.parametrize("source", ["slaves", "state"])
def test_a_restore_keeps_the_objection_of_a_study_that_had_no_id_or_another(lab, source):
    site = Site(lab)
    unnamed = site.upload(scan(PatientID="TRAUMA"))["study_id"]
    misfiled = site.upload(scan(PatientID=site.kept.PatientID))["study_id"]
    site.copy("scs-*")
    before = ["--before", int(1000 * time.time())]
    time.sleep(1.5)
    site.cluster.command("patient", "move", misfiled, "--to", site.withheld.PatientID)
    site.cluster.command("admin", "study", "withhold", unnamed)
    site.cluster.command("admin", "study", "withhold", "--patient", site.withheld.PatientID)
    site.cluster.dev("down")
    if source == "state":
        site.return_to_old_slaves()
        site.restore(folder=site.copies)
    else:
        for path in site.cluster.folder.glob("state/mcs-1/state.sqlite*"):
            path.unlink()
        site.restore(*before)
    site.cluster.up(check=False)
    site.exported()
    files = site.cluster.command("ls", "--files")
    withheld = {line["study_id"] for line in files if line["type"] == "file" and line["withheld"]}
    assert len(withheld) == 3 and {unnamed, misfiled} < withheld


def test_one_officer_lifts_nothing_and_two_do(lab):
    site = Site(lab)
    site.decide()
    olga, otto = (site.cluster.admit(name, "officer") for name in ("olga", "otto"))
    site.cluster.dev("down", "--kill", "kce-1")
    config = site.cluster.folder / "config/kce-1.toml"
    config.write_text(config.read_text().replace("officers_needed = 1", "officers_needed = 2"))
    site.cluster.dev("up", "--restart", "kce-1")
    lift = ["admin", "erasure", site.number, "--lift"]
    site.cluster.command(*lift, config=olga, refusal="signatures")
    assert "erased" in site.upload(site.erased)["remark"]
    assert site.cluster.command(*lift, config=otto)[-1]["lifts"] == site.number
    assert site.upload(site.erased)["status"] == "stored"


def test_officers_decide_about_an_undated_study_as_its_refusal_says(lab):
    site = Site(lab)
    site.decide()
    admitted, barred = (scan(PatientID=site.erased.PatientID, StudyDate="") for _ in range(2))
    refusals = [site.upload(one) for one in (admitted, barred)]
    assert [line["reason"] for line in refusals] == 2 * ["ErasureInDoubt"]
    lift, other = (re.search("'sfmedir (.*?)'", line["error"])[1].split() for line in refusals)
    site.cluster.command(*lift)
    site.cluster.command("rm", "--erase", other[-1])
    assert site.upload(admitted)["status"] == "stored"
    assert "erased" in site.upload(barred)["remark"]


def test_a_restore_to_before_a_correction_serves_no_file_with_the_erased_name(lab):
    site = Site(lab)
    site.upload(misfiled := scan(PatientID=site.erased.PatientID))
    time.sleep(1.5)
    before = int(1000 * time.time())
    time.sleep(1.5)
    corrected = changed(misfiled, PatientID="200", PatientName="Brandt^Bernd")
    site.upload(corrected)
    site.decide()
    site.cluster.dev("down")
    site.restore("--before", before)
    site.cluster.up(check=False)
    site.scans.append(misfiled)
    assert site.exported() == ([False, True, True, False], True)
    assert "erased" in site.upload(misfiled)["remark"]
    assert site.upload(corrected)["status"] == "stored"


def test_nobody_orders_or_signs_an_erasure_that_no_owner_can_show(lab):
    site = Site(lab)
    olga, otto = (site.cluster.admit(name, "officer") for name in ("olga", "otto"))
    site.cluster.dev("down", "--kill", "kce-1")
    config = site.cluster.folder / "config/kce-1.toml"
    config.write_text(config.read_text().replace("officers_needed = 1", "officers_needed = 2"))
    site.cluster.dev("up", "--restart", "kce-1")
    site.cluster.command("rm", "--erase", site.ids[0], config=olga, refusal="signatures")
    site.cluster.dev("down", "--kill", "mo-1")
    [decision] = site.cluster.command("admin", "decision", config=otto)
    for words in (["admin", "decision", "--sign", decision["id"]], ["rm", "--erase", site.ids[1]]):
        site.cluster.command(*words, config=otto, refusal="nothing was ordered or signed")
    assert site.cluster.command("admin", "decision", config=otto) == [decision]
