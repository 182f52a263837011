"""Links to one study: what they open, how they end, and what the recipient sees."""

import concurrent.futures
import io
import re
import shutil
import zipfile

import httpx
import pytest
import yaml
from playwright.sync_api import expect
from pydicom import uid

import sfmedir
from cluster.lab.dicom.objects import attributes, document
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.test_reports import LONG, result
from cluster.lab.harness import HOST, free_port, wait_for
from cluster.lab.priors.test_media import (
    MARKUP,
    person,
    referenced,
    series_of,
    slices,
    store,
    unpacked,
)

PICTURE = re.compile(r'src="([^"]*/pictures/)(\w+)(/[^"]*)"')


@pytest.fixture(scope="module")
def clinic(shared_lab):
    sites = Sites(shared_lab)
    study = store(sites, slices(person(), 1))
    with pytest.raises(sfmedir.Error, match="Links are off"):
        sites.python.handover.link(study, "Dr. Roth")
    sites.cluster.command("admin", "web", "admit", "--links")
    return sites


class Visitor:
    """A browser that has entered the code of a link."""

    def __init__(self, link):
        self.url = link["url"]
        self.http = httpx.Client(trust_env=False, timeout=120, follow_redirects=True)
        self.page = self.http.post(self.url, data={"code": link["code"]}).raise_for_status().text
        self._start, self.file, self._end = PICTURE.search(self.page).groups()

    def picture(self, file=None):
        path = self._start + (file or self.file) + self._end
        return self.http.get(httpx.URL(self.url).join(path)).status_code

    def statuses(self):
        download = self.http.get(f"{self.url}/download")
        return {self.http.get(self.url).status_code, self.picture(), download.status_code}


def another_study(who):
    return person() | {key: who[key] for key in ("PatientID", "PatientName")}


def test_a_reader_makes_a_link_and_a_patient_opens_it(lab, clinic, chromium, options):
    who = person("Albers^Anna") | {"StudyDescription": "CT abdomen", "PatientBirthDate": "19580714"}
    study = store(clinic, slices(who, 12, SeriesDescription="Portal venous phase"))
    clinic.cluster.command("label", study, f"report=No free fluid.\n{MARKUP}")
    browser = chromium()
    reader = browser.new_context().new_page()
    reader.goto(clinic.cluster.command("login", "--browser")[0]["link"])
    expect(reader.locator("#logout")).to_be_visible()
    reader.evaluate("id => location.hash = `study/${id}`", study)
    reader.get_by_role("button", name="Hand over").click()
    with reader.expect_download() as saved:
        reader.get_by_role("button", name="Download").click()
    assert len(referenced(unpacked(lab, saved.value.path()))) == 12
    for name in ["Hand over", "Make a link", "Make the link"]:
        reader.get_by_role("button", name=name).click()
    url, code = (reader.locator("dialog pre").nth(at).inner_text() for at in (0, 1))
    reader.get_by_role("button", name="Done").click()

    page = browser.new_context().new_page()
    page.goto(url)
    assert "Albers" not in page.content()
    for typed in ["0000 0000" if code != "0000 0000" else "1111 1111", code]:
        page.get_by_label("Your code").fill(typed)
        page.keyboard.press("Enter")
        expect(page.locator("main")).to_contain_text("Albers" if typed == code else "9 more times")
    expect(page.locator(".text")).to_have_text(f"No free fluid.\n{MARKUP}")
    page.get_by_role("button", name="Back").click()
    expect(page.locator("output")).to_have_text("Picture 6 of 12")
    assert page.locator("img").evaluate("image => image.naturalWidth") == 128
    with page.expect_download() as saved:
        page.get_by_role("link", name="Download").click()
    assert len(referenced(unpacked(lab, saved.value.path()))) == 12
    page.get_by_role("button", name="Close").click()
    expect(page.get_by_label("Your code")).to_be_visible()

    reader.evaluate("location.hash = 'links'")
    expect(reader.locator(".line").first).to_contain_text("Wrong codes: 1")
    reader.get_by_role("button", name="Revoke").first.click()
    reader.locator("dialog").get_by_role("button", name="Revoke").click()
    expect(reader.locator("dialog")).to_have_count(0)
    page.goto(url)
    expect(page.locator("h1")).to_have_text("This link does not work")
    browser.close()

    def actions():
        entries = clinic.cluster.command("admin", "audit", check=False)
        assert not re.search(f"Albers|{url[-64:]}|\\b{code.replace(' ', '')}\\b", str(entries))
        return [one["action"] for one in entries if f"study {study}" in one.get("detail", "")]

    verbs = ["made", "refused", "accepted", "opened", "downloaded", "revoked"]
    wait_for("the audit", lambda: [action.split()[0] for action in actions()] == verbs)


def test_a_link_reaches_no_other_study_and_no_other_route(clinic):
    who = person()
    study = store(clinic, slices(who, 2))
    others = clinic.upload(slices(another_study(who), 1) + slices(person(), 1))
    link = clinic.python.handover.link(study, "Dr. Roth")
    visitor = Visitor(link)
    assert visitor.statuses() == {200}
    assert {visitor.picture(one) for one in [*others, study]} == {404}
    archive = zipfile.ZipFile(io.BytesIO(visitor.http.get(f"{visitor.url}/download").content))
    assert sum(name.startswith("DICOM/") for name in archive.namelist()) == 2

    origin, secret = link["url"].split("/study/")
    described = yaml.safe_load(visitor.http.get(f"{origin}/api/openapi.yaml").text)["paths"]
    routes = [
        (method, path.replace("{id}", visitor.file))
        for path, methods in described.items()
        for method in methods
        if method != "parameters" and path != "/api/server"
    ]
    series = f"/dicomweb/studies/{who['StudyInstanceUID']}/series/{who['SeriesInstanceUID']}"
    paths = ["/dicomweb/studies", "/dicomweb/instances", series, f"{series}/metadata"]
    routes += [("get", path) for path in paths] + [("post", "/dicomweb/studies")]
    cookie = "; ".join(f"{name}={value}" for name, value in visitor.http.cookies.items())
    for method, path in routes:
        for bearer in [secret, f"sfmedir_{secret}", link["code"]]:
            fields = {"Authorization": f"Bearer {bearer}", "Cookie": cookie}
            answer = visitor.http.request(method, origin + path, headers=fields)
            assert answer.status_code == (404 if "/downloads/" in path else 401), path


def test_two_servers_and_a_restart_allow_ten_wrong_codes_in_all(lab, clinic):
    address = f"{HOST}:{free_port()}"
    lab.add_node(clinic.cluster, "web-2", "web", http_listen=address, url=f"http://{address}")
    lab.callback(clinic.cluster.command, "member", "revoke", "web-2")
    link = clinic.python.handover.link(store(clinic, slices(person(), 1)), "Dr. Roth")
    urls = [link["url"], f"http://{address}/study/{link['url'][-64:]}"]
    assert Visitor(link | {"url": urls[1]}).statuses() == {200}

    def guess(number):
        code = f"{(int(link['code']) + 1 + number) % 10**8:08}"
        return httpx.post(urls[number % 2], data={"code": code}, trust_env=False, timeout=120).text

    answers = [guess(0), guess(1), guess(2)]
    clinic.cluster.dev("up", "--restart", "web-1")
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        answers += pool.map(guess, range(3, 40))
    # Two tries that meet at the limit may both be refused without counting.
    clinic.python.handover.links()
    answers += [guess(40), guess(42)]
    # The tenth wrong code locks the link.
    assert sum("This code is wrong" in one for one in answers) <= 9
    assert "can try 7 more" in answers[2]
    for url in urls:
        answer = httpx.post(url, data={"code": link["code"]}, trust_env=False, timeout=120)
        assert answer.status_code == 403 and "locked" in answer.text
    [row] = clinic.python.handover.links().query(f"id == '{link['id']}'").itertuples()
    assert row.locked and row.wrong_codes == 10


def test_a_link_follows_a_merge_and_ends_with_a_move_an_objection_or_an_erasure(clinic):
    people = [person(name) for name in ("Lang^Eva", "Berg^Berta", "Roth^Ida", "Kern^Uta")]
    people += [another_study(people[2]), person("Stein^Ria")]
    studies = [store(clinic, slices(who, 1)) for who in people]
    eva, berta, ida, uta, _, ria = (
        Visitor(clinic.python.handover.link(study, "the patient")) for study in studies
    )
    ids = [who["PatientID"] for who in people]
    clinic.cluster.command("patient", "merge", ids[1], ids[0], "--yes")
    for visitor, own, other, stranger in [
        (eva, "Lang", "Berg", berta),
        (berta, "Berg", "Lang", eva),
    ]:
        assert visitor.statuses() == {200} and visitor.picture(stranger.file) == 404
        page = visitor.http.get(visitor.url).text
        assert own in page and other not in page and page.count("<figure>") == 1
    clinic.cluster.command("patient", "move", studies[2], "--to", ids[3], "--yes")
    assert ida.statuses() == {404}
    clinic.cluster.command("admin", "study", "withhold", "--patient", ids[3])
    assert uta.statuses() == {404}
    clinic.cluster.command("rm", "--erase", "--patient", ids[5])
    assert ria.statuses() == {404}
    assert "Stein" not in str(clinic.api("GET", "links"))


def test_a_link_has_only_the_final_reports_of_its_own_study(clinic):
    who = person() | {"AccessionNumber": "HAND-1"}
    study = store(clinic, slices(who, 1))
    visitor = Visitor(clinic.python.handover.link(study, "the patient"))

    def pages():
        archive = zipfile.ZipFile(io.BytesIO(visitor.http.get(f"{visitor.url}/download").content))
        return [visitor.http.get(visitor.url).text, archive.read("index.html").decode()]

    def report(text, status):
        [path] = clinic.write({"result.hl7": result("HAND-1", text, status=status)})
        clinic.cluster.command("label", "--import", path)

    patient = clinic.api("GET", f"cases/{study}")["case"]["patient_id"]
    clinic.cluster.command("label", patient, "report=Psychiatric history.")
    report("Perhaps a tumour.", "P")
    joined = clinic.api("GET", f"cases/{study}")["case"]["report"]
    assert "Psychiatric" in joined and "tumour" in joined
    for page in pages():
        assert "not final yet" in page and not re.search("Psychiatric|tumour", page)
    report(f"{LONG}A harmless cyst.", "F")
    for page in pages():
        assert "A harmless cyst.</p>" in page and not re.search("Psychiatric|not final", page)


@pytest.mark.parametrize(
    "old", [f"{LONG}Wrong, and far longer than the next.", LONG[:9000]], ids=["longer", "shorter"]
)
def test_a_link_has_nothing_of_a_long_report_that_was_replaced(clinic, old):
    who = person()
    study = store(clinic, slices(who, 1))

    def report(number, text, **values):
        content = [attributes(ValueType="TEXT", TextValue=text)]
        values |= series_of(who, number) | {"Modality": "SR", "ContentSequence": content}
        return document(uid.BasicTextSRStorage, **values)

    first = report(2, old)
    instance = attributes(ReferencedSOPInstanceUID=first.SOPInstanceUID)
    former = attributes(ReferencedSeriesSequence=[attributes(ReferencedSOPSequence=[instance])])
    clinic.upload([first, report(3, f"{LONG}Right.", PredecessorDocumentsSequence=[former])])
    patient = clinic.api("GET", f"cases/{study}")["case"]["patient_id"]
    clinic.cluster.command("label", patient, "report=Psychiatric history. " + "Secret. " * 9)
    page = Visitor(clinic.python.handover.link(study, "the patient")).page
    assert re.findall(r'(?s)<p class="text">(.*?)</p>', page) == [f"{LONG}Right."]


def test_a_link_ends_with_its_makers_right_and_when_officers_say_so(clinic):
    study = store(clinic, slices(person(), 1))
    maker = clinic.cluster.session(
        clinic.cluster.command("login", "--browser", config=clinic.cluster.admit("rita", "reader"))[
            0
        ]["link"]
    )
    ritas = Visitor(maker.post("links", json={"id": study, "recipient": "Dr. Roth"}).json())
    links = [clinic.python.handover.link(study, "Dr. Roth") for _ in range(2)]
    first, second = map(Visitor, links)
    assert maker.delete(f"links/{links[0]['id']}").status_code == 404
    clinic.cluster.command("member", "revoke", "rita")
    wait_for("the end of rita's link", lambda: ritas.statuses() == {404})
    listed = clinic.lines("link", "admin", "web", "status")
    assert {link["id"] for link in links} <= {one["link_id"] for one in listed}
    clinic.cluster.command("admin", "web", "revoke", "--link", links[0]["id"])
    assert first.statuses() == {404} and second.statuses() == {200}
    clinic.cluster.command("admin", "web", "revoke", "--links")
    assert second.statuses() == {404}
    clinic.cluster.command("admin", "web", "admit", "--links")
    assert second.statuses() == {404} and clinic.lines("link", "admin", "web", "status") == []


def test_a_restore_brings_no_revoked_link_back(lab):
    sites = Sites(lab)
    cluster = sites.cluster
    cluster.command("admin", "web", "admit", "--links")
    study = store(sites, slices(person(), 1))
    link = sites.python.handover.link(study, "Dr. Roth")
    visitor = Visitor(link)
    cluster.dev("down")
    copies = lab.folder()
    for slave in cluster.folder.glob("state/scs-*"):
        shutil.copytree(slave, copies / slave.name)
    cluster.up()
    sites.python.handover.revoke(link["id"])
    cluster.dev("down")
    for slave in copies.iterdir():
        shutil.rmtree(cluster.folder / "state" / slave.name)
        shutil.copytree(slave, cluster.folder / "state" / slave.name)
    # The web server's own note of the revocation is lost too.
    (cluster.folder / "state/web-1/logins").unlink()
    slaves = cluster.folder.glob("state/scs-*")
    master = ["--master", cluster.folder / "config/mcs-1.toml", "--force"]
    cluster.sfmedir("restore", *slaves, "--key", cluster.sheet, *master)
    cluster.up(check=False)
    wait_for("the restored study", lambda: sites.run("ls", study)[0] == 0)
    assert visitor.statuses() == {404}
    assert cluster.command("admin", "web", "status")[-1]["links"] is False
    cluster.command("admin", "web", "admit", "--links")
    assert visitor.statuses() == {404}
    # The restore has ended all tokens too.
    db = sfmedir.connect(*sites.login())
    assert Visitor(db.handover.link(study, "Dr. Roth")).statuses() == {200}
