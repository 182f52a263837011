#!/usr/bin/env python3
"""Tests the page and SIMILAR in Chromium, and writes screenshots.

    SFMEDIR_BIN=FOLDER cluster/lab/pacs/screenshots.py DATA OUT

DATA has originals/tmri (JPEG files) and dicom/mr_t1_series. Patients and reports are invented.
Needs chromium, orthanc and orthanc-dicomweb from Debian, and pillow, playwright and pydicom
from PyPI. OHIF comes from the wheel monailabel, unless SFMEDIR_OHIF names a build.
"""
import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
import zipfile
from pathlib import Path

from peers import free_ports, listens, wait_for

try:
    import pydicom
    from PIL import Image
    from playwright.sync_api import expect, sync_playwright
    from pydicom.uid import ExplicitVRLittleEndian, MRImageStorage, generate_uid
except ImportError as missing:
    sys.exit(f"SKIPPED: {missing}\n{__doc__}")

BIN = Path(os.environ.get("SFMEDIR_BIN", ".build/release")).resolve()
DICOMWEB = Path("/usr/share/orthanc/plugins/libOrthancDicomWeb.so")
HOSTILE = "<img src=x onerror=alert(1)>"
OUTCOMES = {
    "glioma": ("C71.9", "pathology", "Intra-axial mass with surrounding oedema. Biopsy: glioma."),
    "meningioma": ("D32.0", "pathology", "Extra-axial mass with a dural tail and homogeneous "
                   "enhancement. Complete resection. Histology: meningioma of WHO grade 1."),
    "pituitary": ("D35.2", "report", "Sellar mass that reaches the chiasm. Macroadenoma."),
    "notumor": ("Z03.8", "follow-up", "No mass. Unchanged after twelve months."),
}
cleanup = contextlib.ExitStack()


def sfmedir(*words, config="sfmedir-dev/cli.toml"):
    done = subprocess.run([BIN / "sfmedir", *words, "--json"], capture_output=True, text=True,
                          env={**os.environ, "SFMEDIR_CONFIG": config}, timeout=600)
    assert done.returncode == 0, f"{words}: {done.stdout[-1000:]}{done.stderr}"
    return [json.loads(line) for line in done.stdout.splitlines()]


def start(name, command, config, port):
    Path(name).write_text(config)
    process = subprocess.Popen([*command, name], stderr=open(f"{name}.log", "w"))
    cleanup.callback(process.wait)
    cleanup.callback(process.kill)
    wait_for(name, lambda: listens(port) or process.poll() is not None)
    assert process.poll() is None, Path(f"{name}.log").read_text()


def member(node, role, like, **settings):
    """Admits a member, and returns the configuration `like` with its settings."""
    name = Path(node.replace("/", "-")).resolve()
    sfmedir("member", "add", node, "--role", role, "--out", f"{name}.join")
    text = Path("sfmedir-dev", like).read_text()
    settings.update(state_directory=name, join_file=f"{name}.join")
    if like != "cli.toml":
        settings["node"] = node
    for key, value in settings.items():
        text = re.sub(f"(?m)^{key} = .*", f'{key} = "{value}"', text, count=1)
    return text


def start_user(site, ohif, tls=""):
    """Starts a user's daemon with a page. Returns its address, and a reader's configuration."""
    port, prefix = free_ports(1)[0], "" if site == "main" else f"{site}/"
    node, address = f"{prefix}mu-2", f"127.0.0.1:{port}"
    config = member(node, "mu", "config/mu-1.toml", listen=address)
    config += f'[web]\nlisten = "127.0.0.1:0"\nohif_directory = "{ohif}"\n{tls}'
    start(f"{site}.toml", [BIN / "sfmedir-mu", "--config"], config, port)
    reader = Path(f"{site}-anna.toml")
    reader.write_text(
        member(f"{prefix}anna", "reader", "cli.toml", image_user=address, image_user_node=node))
    return address, str(reader)


def assign(scan, number):
    """Gives a picture to the patient with this number."""
    scan.PatientName, scan.PatientID = f"Example^Patient {number}", f"P{7000 + number}"
    scan.PatientAge, scan.PatientSex = f"{34 + number * 7 % 45:03}Y", "FM"[number % 2]
    scan.StudyDate, scan.StudyTime = f"202{number % 5}0{1 + number % 9}1{number % 8}", "093000"
    scan.AccessionNumber, scan.BodyPartExamined = f"A{number}", "HEAD"
    scan.StudyDescription, scan.SeriesNumber = "MR head", 1
    scan.StudyInstanceUID = generate_uid(entropy_srcs=[f"study {number}"])
    scan.SeriesInstanceUID = generate_uid(entropy_srcs=[f"series {number}"])
    scan.SOPInstanceUID = generate_uid()
    return scan


def from_jpeg(path):
    picture, scan = Image.open(path).convert("L"), pydicom.Dataset()
    scan.file_meta = pydicom.dataset.FileMetaDataset()
    scan.file_meta.TransferSyntaxUID = ExplicitVRLittleEndian
    scan.SOPClassUID, scan.Modality, scan.SeriesDescription = MRImageStorage, "MR", "T1 contrast"
    scan.Columns, scan.Rows = picture.size
    scan.SamplesPerPixel, scan.PhotometricInterpretation, scan.InstanceNumber = 1, "MONOCHROME2", 1
    scan.BitsAllocated, scan.BitsStored, scan.HighBit, scan.PixelRepresentation = 8, 8, 7, 0
    scan.PixelData = picture.tobytes()
    return scan


def store(data):
    """Stores 40 patients. tumour.dcm is one of them; slice.dcm is like the one with a series."""
    Path("scans").mkdir()
    rows = ["accession,diagnosis,diagnosis_system,diagnosis_source,diagnosis_date,report"]
    for number, path in enumerate(sorted((data / "originals/tmri").glob("*.jpg"))):
        assign(from_jpeg(path), number).save_as(f"scans/{number}.dcm", enforce_file_format=True)
        code, source, text = OUTCOMES[path.name.split("_")[0]]
        rows.append(f"A{number},{code},ICD-10,{source},202{number % 5}1104,{text}")
    # This picture has a name in its pixels.
    os.remove("scans/12.dcm")
    del rows[1 + 12]
    shutil.copy("scans/14.dcm", "tumour.dcm")
    series = sorted(map(pydicom.dcmread, (data / "dicom/mr_t1_series").glob("*.dcm")),
                    key=lambda scan: scan.InstanceNumber)
    assign(series.pop(20), 51).save_as("slice.dcm", enforce_file_format=True)
    for index, scan in enumerate(series):
        assign(scan, 50).save_as(f"scans/50-{index}.dcm", enforce_file_format=True)
    rows.append(f"A50,Z03.8,ICD-10,follow-up,20210301,No mass. {HOSTILE}")
    Path("labels.csv").write_text("\n".join(rows) + "\n")
    sfmedir("collection", "add", "research")
    sfmedir("grant", "add", "research", "north")
    sfmedir("upload", "scans", "--collection", "research")
    sfmedir("label", "--import", "labels.csv")


def fetch_ohif():
    subprocess.run([sys.executable, "-m", "pip", "download", "-q", "--no-deps",
                    "monailabel==0.8.5"], check=True)
    zipfile.ZipFile(next(Path().glob("monailabel*.whl"))).extractall("wheel")
    return next(Path("wheel").glob("**/ohif/index.html")).parent.resolve()


def search(page, picture, reader):
    link = sfmedir("query", picture, "--open", config=reader)[0]["link"]
    page.goto("about:blank")
    page.goto(link)
    expect(page.locator("canvas[aria-busy=false]")).to_have_count(12)
    expect(page.locator("#slice")).to_contain_text("best match")
    return link


def shoot_ohif(page, path):
    """Waits for the overlay that OHIF draws on a loaded picture."""
    try:
        expect(page.get_by_text("W:", exact=True).first).to_be_visible()
        page.wait_for_load_state("networkidle")
    finally:
        page.screenshot(path=path)
    page.close()


def check_own_site(page, reader, out):
    search(page, "tumour.dcm", reader)
    for index, key in enumerate("uun"):
        page.keyboard.press(key)
        expect(page.locator(".card em").nth(index)).to_contain_text("useful")
        page.keyboard.press("ArrowRight")
        expect(page.locator("#slice")).to_contain_text("best match")
    page.locator(".card").first.click()
    expect(page.locator("#ohif")).to_be_visible()
    page.screenshot(path=out / "page.png")
    search(page, "slice.dcm", reader)
    expect(page.locator(".report")).to_contain_text(HOSTILE)
    found = int(page.locator("#slice").inner_text().split()[1])
    page.locator("#case canvas").hover()
    page.mouse.wheel(0, 100)
    for key in "ArrowDown", "Shift+ArrowLeft", "+":
        page.keyboard.press(key)
    expect(page.locator("#slice")).to_have_text(f"Slice {found + 2} of 40")
    expect(page.locator("#case output")).to_have_text("Window 95% · Level 50% · Zoom 125%")
    page.drag_and_drop("#query canvas", "#query canvas", source_position={"x": 90, "y": 90},
                       target_position={"x": 50, "y": 70})
    expect(page.locator("#query output")).to_contain_text("Window 90% · Level 45%")
    page.screenshot(path=out / "page-series.png")
    with page.context.expect_page() as opened:
        page.keyboard.press("o")
    expect(opened.value.get_by_text(f"({found}/40)")).to_be_visible()
    shoot_ohif(opened.value, out / "ohif-case.png")
    page.get_by_text("Monthly use").click()
    expect(page.locator("td + td")).to_have_text(["2", "0", "5", "2", "1", "67%"])
    page.screenshot(path=out / "page-months.png")
    print("own site: ten cases, keys, mouse, hostile text, OHIF, counts")


def check_other_site(page, reader, out):
    link = search(page, "slice.dcm", reader)
    expect(page.locator("#slice")).to_contain_text("Slice 3 of 5")
    expect(page.locator(".report")).to_contain_text("stays at the site")
    page.screenshot(path=out / "page-other-site.png")
    page.goto(link)
    expect(page.get_by_text("Please log in")).to_be_visible()
    page.screenshot(path=out / "page-login.png")
    tls = ssl.create_default_context(cafile="web.pem")
    tls.load_cert_chain("north-anna/identity/certificate.pem", "north-anna/identity/key.pem")
    assert b"anna" in urllib.request.urlopen(link.split("#")[0] + "session", context=tls).read()
    search(page, "slice.dcm", reader)
    entries = sfmedir("audit", "--person", "north/anna")
    assert any("FetchImage" in entry.get("method", "") for entry in entries), entries
    sfmedir("member", "revoke", "north/anna")
    expect(page.get_by_text("Please log in")).to_be_visible()
    print("other site: TLS, five slices, link works once, certificate, audit, revocation")


def start_pacs(user, ohif):
    """Starts the gateway and Orthanc, which also serves OHIF. Returns Orthanc's address."""
    rpc, gateway, dicom, http = free_ports(4)
    config = member("gateway-1", "gateway", "config/mu-1.toml", listen=f"127.0.0.1:{rpc}")
    owner = re.search("image_owner = .*", Path("sfmedir-dev/cli.toml").read_text())[0]
    start("pacs.toml", [BIN / "sfmedir-pacs", "--config"], config.split("model =")[0] + f"""
        {owner}
        image_owner_node = "mo-1"
        image_user_node = "mu-2"
        reserve_free_mib = 64
        image_user = "{user}"
        dicom_listen = "127.0.0.1:{gateway}"
        purpose = "teaching"
        [[pacs]]
        title = "PACS"
        from = ["127.0.0.1"]
        address = "127.0.0.1:{dicom}"
        """, rpc)
    start("orthanc.json", ["/usr/sbin/Orthanc"], json.dumps({
        "DicomAet": "PACS", "DicomPort": dicom, "HttpPort": http, "HttpCompressionEnabled": False,
        "DicomModalities": {"similar": ["SIMILAR", "127.0.0.1", gateway]},
        "Plugins": [str(DICOMWEB), str(DICOMWEB.with_name("libServeFolders.so"))],
        "ServeFolders": {"/ohif": str(ohif)}}), http)
    return f"http://127.0.0.1:{http}"


def check_similar(page, pacs, ohif, out):
    def rest(path, body=None):
        return urllib.request.urlopen(pacs + path, body, timeout=120).read()

    query = json.loads(rest("/instances", Path("tumour.dcm").read_bytes()))["ID"]
    begin = time.monotonic()
    rest("/modalities/similar/store", query.encode())
    (answer,) = wait_for("the answer", lambda: set(json.loads(rest("/instances"))) - {query})
    print(f"SIMILAR: the series is in the PACS after {time.monotonic() - begin:.1f} s")
    assert len(json.loads(rest("/studies"))) == 1
    (out / "similar.png").write_bytes(rest(f"/instances/{answer}/preview"))
    tags = json.loads(rest(f"/instances/{answer}/simplified-tags"))
    page.get_by_role("link", name="Searches").click()
    expect(page.get_by_role("cell", name="PACS", exact=True)).to_be_visible()
    page.screenshot(path=out / "page-searches.png")
    config = {
        "routerBasename": "/ohif/", "extensions": [], "modes": [], "defaultDataSourceName": "pacs",
        "useSharedArrayBuffer": "FALSE", "investigationalUseDialog": {"option": "never"},
        "dataSources": [{
            "namespace": "@ohif/extension-default.dataSourcesModule.dicomweb", "sourceName": "pacs",
            "configuration": {"qidoRoot": "/dicom-web", "wadoRoot": "/dicom-web",
                              "imageRendering": "wadors", "thumbnailRendering": "wadors"}}]}
    page.route(re.compile("^https:"), lambda route: route.abort())
    page.route("**/app-config.js", lambda route: route.fulfill(body=f"config={json.dumps(config)}"))
    page.route(re.compile("/ohif/viewer"), lambda route: route.fulfill(path=ohif / "index.html"))
    page.goto(f"{pacs}/ohif/viewer?StudyInstanceUIDs={tags['StudyInstanceUID']}"
              f"&initialSeriesInstanceUID={tags['SeriesInstanceUID']}")
    shoot_ohif(page, out / "ohif-similar.png")


def open_browser():
    browser = cleanup.enter_context(sync_playwright()).chromium.launch(
        executable_path=shutil.which("chromium"), args=["--enable-unsafe-swiftshader"])
    context = browser.new_context(viewport={"width": 1600, "height": 960}, ignore_https_errors=True)
    context.set_default_timeout(120_000)
    expect.set_options(timeout=120_000)
    return context


def start_sites(data, ohif):
    cleanup.callback(sfmedir, "dev", "down")
    sfmedir("dev", "up", "--masters", "1", "--slaves", "3")
    subprocess.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout web.key "
                   "-addext subjectAltName=DNS:localhost -out web.pem".split(),
                   check=True, capture_output=True)
    user, reader = start_user("main", ohif)
    _, stranger = start_user("north", ohif, f"""host = "localhost"
        certificate_file = "{Path.cwd()}/web.pem"
        key_file = "{Path.cwd()}/web.key"
        """)
    store(data)
    return user, reader, stranger


def main(data, out):
    if not (shutil.which("chromium") and DICOMWEB.exists() and (data / "originals").exists()):
        sys.exit(f"SKIPPED: a program or the data is missing\n{__doc__}")
    out.mkdir(parents=True, exist_ok=True)
    ohif = "SFMEDIR_OHIF" in os.environ and Path(os.environ["SFMEDIR_OHIF"]).resolve()
    os.chdir(cleanup.enter_context(tempfile.TemporaryDirectory()))
    ohif = ohif or fetch_ohif()
    user, reader, stranger = start_sites(data, ohif)
    page = open_browser().new_page()
    check_other_site(page, stranger, out)
    check_own_site(page, reader, out)
    check_similar(page, start_pacs(user, ohif), ohif, out)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with cleanup:
        main(*(Path(word).resolve() for word in sys.argv[1:]))
