"""A researcher learns no name, id or true date by any interface (docs/use/research.md)."""

import json
import warnings

import pytest
import sfmedir

from cluster.lab.dicom import web
from cluster.lab.dicom.objects import encoded, scan
from cluster.lab.dicom.planted import PEOPLE, dicom_files, picture_files, written_forms
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import PROGRAMS, run


class Researcher:
    """A person at the command line, and a service account. `seen` has all their answers."""

    def __init__(self, sites):
        self._sites = sites
        self._config = sites.cluster.admit("rita", "researcher")
        [account] = sites.cluster.command("admin", "web", "account", "lab", "--role", "researcher")
        self.db = sfmedir.connect(account["url"], account["token"])
        self._client = web.http(account["url"], account["token"])
        self.seen = []

    def run(self, *words):
        code, lines, messages = self._sites.run(*words, config=self._config)
        self.seen.append((json.dumps(lines) + messages).encode())
        return code

    def ask(self, path, method="GET", **more):
        answer = self._client.request(method, path, **more)
        self.seen.append(str(answer.headers).encode() + answer.content)
        return answer

    def read_everything(self, ids, folder):
        cases = self.ask("api/cases", params={"within": ids, "limit": 500}).json()["cases"]
        for one in ids:
            for path in [f"cases/{one}", f"files/{one}", f"files/{one}?uncompressed=true"]:
                self.ask(f"api/{path}")
        for case in cases:
            self.ask("api/search", "POST", json={"queries": [{"id": case["id"]}]})
            for end in ["", "/metadata", "/series", "/instances?includefield=all"]:
                self.ask(f"dicomweb/studies/{case['study_uid']}{end}")
        assert self.ask("dicomweb/studies?includefield=all").json()
        series = [case["id"] for case in cases]
        self.db.export(series, folder / "python")
        for words in [("ls", "--all", "--files"), ("export", folder / "all", *series),
                      ("get", series[0], "-o", f"{folder}/one/"), ("query", series[0])]:
            assert self.run(*words) == 0, self.seen[-1]
        return cases


@pytest.fixture(scope="module")
def rita(sites):
    return Researcher(sites)


def contents(folder):
    return [str(path.relative_to(folder)).encode() + path.read_bytes()
            for path in sorted(folder.rglob("*")) if path.is_file()]


@pytest.mark.parametrize("charset, codec, name, number", PEOPLE, ids=[one[1] for one in PEOPLE])
def test_planted_names_pass_no_interface(sites, rita, lab, charset, codec, name, number):
    clean, borderline = dicom_files(charset, codec, name, number)
    pictures, staying = picture_files(f"{name} {number}".encode(codec))
    files = {f"{name} {number}.{ending}": file for ending, file in (pictures | staying).items()}
    files |= {f"{name} {number} {n}.dcm": file for n, file in enumerate(clean + borderline)}
    ids = sites.share(files, "--label", f"note={name}", "--label", f"report={name} {number}")
    folder = lab.folder()
    rita.seen.clear()
    cases = rita.read_everything(ids, folder)
    assert len(cases) >= len(clean) + len(pictures)
    *lines, summary = sites.cluster.command("export", folder / "reader", *ids, "--pseudonymised")
    with warnings.catch_warnings(action="ignore"):
        manifest = sites.python.export(ids, folder / "page", pseudonymised=True)
    assert summary["not_pseudonymised"] == manifest.attrs["left_out"] == len(ids) - len(cases)
    left_out = sorted(line["file_id"] for line in lines if line["type"] == "not_pseudonymised")
    assert left_out == manifest.attrs["left_out_ids"] == sorted(set(ids) - set(manifest["id"]))
    causes = {line["file_id"]: line["cause"] for line in lines if "cause" in line}
    assert causes == manifest.attrs["left_out_causes"] and all(causes.values())
    assert contents(folder / "reader") == contents(folder / "page")
    forms = written_forms(codec, name, number) | {b"20260301", b"2026-03-01"}
    answers = rita.seen + contents(folder)
    assert not [(form, answer[:300]) for answer in answers for form in forms if form in answer]
    print(f"  {len(cases)} of {len(ids)} files are open; no leak in {len(answers)} answers")


@pytest.mark.short
def test_no_guess_is_confirmed(sites, rita):
    one = scan(PatientName="Quendel^Ida", PatientID="77120034", AccessionNumber="ZZ9981",
               StudyDate="19910203", PatientBirthDate="19400506", SeriesDescription="Quendel")
    file, face = sites.upload(
        {"Quendel.dcm": one, "face.dcm": scan(RecognizableVisualFeatures="YES")},
        "--label", "report=There are zebroid stripes.", "--label", "note=Quendel")
    guesses = [
        "find=quen", "find=7712", "find=zz99", "text=zebroid", "text=quendel", "label=note",
        "patient=77120034", "uid=ZZ9981", f"uid={one.StudyInstanceUID}",
        "since=1991-02-03&until=1991-02-03"]
    for guess in guesses:
        assert sites.api("GET", f"cases?{guess}")["total"] > 0
        answer = rita.ask(f"api/cases?{guess}")
        assert answer.status_code == 400 and "researcher's cases have no" in answer.text, guess
    for guess in ["PatientName=Quen*", "PatientID=7712*", "AccessionNumber=ZZ9981",
                  "StudyDate=19910203", "PatientBirthDate=19400506"]:
        assert web.http(*sites.home).get(f"studies?{guess}").json()
        assert rita.ask(f"dicomweb/studies?{guess}").status_code == 400, guess
    kept = sites.api("POST", "queries", content=encoded(one))["id"]
    for path in [f"api/files/{face}", f"api/files/{face}/preview", f"api/cases/{face}",
                 f"api/queries/{kept}/preview"]:
        assert rita.ask(path).status_code == 404, path
    assert rita.ask(f"dicomweb/studies/{one.StudyInstanceUID}").status_code == 400
    assert rita.ask(f"api/cases/{file}/history").status_code == 403
    assert rita.ask("api/removals", "POST", json={"cases": [file]}).status_code == 403
    rita.seen.clear()
    made = sites.api("POST", "lists", json={"name": "Quendel"})["id"]
    sites.api("PATCH", f"lists/{made}", json={"put": [{"id": file, "note": "Quendel"}]})
    # The reader's cache now has the original.
    assert sites.get(file) == encoded(one)
    for path in [f"lists/{made}", f"cases/{file}", f"files/{file}", f"files/{file}/preview"]:
        assert rita.ask(f"api/{path}").status_code == 200, path
    assert not any(b"Quendel" in answer or b"77120034" in answer for answer in rita.seen)
    patient = sites.python.cases(within=file).patient_id[0]
    sites.cluster.command("admin", "study", "withhold", patient)
    assert rita.ask(f"api/files/{file}").status_code == 404 and rita.db.cases(within=file).empty
    # Files that are left out must not make the second index look incomplete.
    assert "does not match" not in (sites.cluster.folder / "logs/mu-1.log").read_text()


def test_a_researcher_learns_that_reports_are_not_searched(rita):
    for words in ["nodule", "no effusion"]:
        with pytest.raises(sfmedir.Error, match="cases have no reports"):
            rita.db.cases(text=words)
        assert rita.run("ls", "--text", words) != 0 and b"have no reports" in rita.seen[-1]


def check_erasure(lab, server=None):
    """Also for the index in PostgreSQL."""
    sites = Sites(lab, mu=server.settings if server else "")
    rita = Researcher(sites)
    gone, kept = sites.upload([scan(PatientName="Quendel^Ida"), scan()])
    pseudonym = rita.db.cases(within=gone).patient[0].encode()
    assert len(rita.db.cases(find=pseudonym.decode())) == len(sites.python.cases(find="quen")) == 1
    changes = sites.cluster.folder.glob("state/mu-1/index-research/*.changes")
    saved = {path: path.read_bytes() for path in changes}
    if server:
        server.sql("CHECKPOINT")
    assert server.files_with([pseudonym]) if server else saved, "the test is blind"
    sites.cluster.command("rm", "--erase", "--wait", gone)
    # The entries are sealed. An erasure deletes their file, or overwrites them in it.
    left = [path for path, old in saved.items() if path.exists() and old in path.read_bytes()]
    assert not (server.files_with([pseudonym]) if server else left)
    assert list(rita.db.cases().file_id) == [kept]
    assert rita.ask(f"api/files/{gone}").status_code == 404


def test_an_erasure_reaches_the_index_of_researchers(lab):
    check_erasure(lab)


@pytest.mark.short
def test_get_names_its_folder_after_the_id(sites, lab):
    [file] = sites.upload([one := scan()])
    folder = lab.folder()
    run(PROGRAMS / "sfmedir", "get", file[:12], "--config", sites.cluster.config, cwd=folder)
    assert [path.read_bytes() for path in (folder / file[:12]).iterdir()] == [encoded(one)]


@pytest.mark.short
def test_a_service_account_has_one_token_until_it_is_revoked(sites):
    made = [sites.cluster.command("admin", "web", "account", "job", "--role", "reader")[0]
            for _ in range(2)]
    clients = [web.http(one["url"], one["token"]) for one in made]
    assert [client.get("api/cases").status_code for client in clients] == [401, 200]
    sites.cluster.command("admin", "web", "revoke", "service-job")
    assert clients[1].get("api/cases").status_code == 401


@pytest.mark.short
def test_exported_names_are_harmless_on_windows(sites, lab):
    names = ["CON.dcm", "nul", "run.bat", "a:b.dcm", "dot.", "..\\up.dcm", "x.lnk"]
    ids = sites.upload({name: scan(PatientID="AUX") for name in names})
    for path in sites.python.export(ids, lab.folder()).path:
        assert not set(path) & set(':\\') and not path.endswith((".", ".bat", ".lnk"))
        assert not {part.split(".")[0].upper() for part in path.split("/")} & {"CON", "NUL", "AUX"}
